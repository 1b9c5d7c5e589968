//! Copies the [identity files](super::identity_files) to a store that outlives the data directory.

use std::sync::Arc;
use std::time::Duration;

use federation_kit::backoff::Backoff;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::watch;

use super::data_dir::{DataDir, DataDirError};
use super::identity_files::{IdentityFileStore, IdentityStoreError, StoredIdentity, retain_known};

/// Timeout of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

/// Copies the identity files after every change. Failures are reported and retried; the agent continues with the
/// files on disk.
#[derive(Debug)]
pub struct IdentityMirror {
    data: Arc<DataDir>,
    store: Arc<dyn IdentityFileStore>,
    stored: StoredIdentity,
    problem: watch::Sender<Option<String>>,
    in_sync: Gauge,
}

/// The identity files were not copied.
#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    /// The files on disk cannot be read.
    #[error(transparent)]
    Disk(#[from] DataDirError),
    /// The store returned an error.
    #[error(transparent)]
    Store(#[from] IdentityStoreError),
    /// The store did not respond in time.
    #[error("no response within {} s", ATTEMPT_TIMEOUT.as_secs())]
    TimedOut,
    /// The store was unreachable at start and contains another installation. The agent does not overwrite it, because
    /// clusters may trust its CA. The process ends, and the next start restores the copy.
    #[error(
        "the stored identity files belong to another installation of this agent; the next start restores them"
    )]
    OtherInstallation,
}

impl IdentityMirror {
    /// Creates the mirror. `stored` is the copy as it was found at start.
    pub fn new(
        data: Arc<DataDir>,
        store: Arc<dyn IdentityFileStore>,
        stored: StoredIdentity,
        registry: &mut Registry,
    ) -> Self {
        let in_sync = Gauge::default();
        registry.register(
            "isthmus_agent_papers_kept",
            "1 if the copy of the agent's identity files outside its data directory is up to date",
            in_sync.clone(),
        );
        let stored = match stored {
            StoredIdentity::Known(files) => StoredIdentity::Known(files.map(retain_known)),
            StoredIdentity::Unknown => StoredIdentity::Unknown,
        };
        Self { data, store, stored, problem: watch::Sender::new(None), in_sync }
    }

    /// Why the last attempt failed; `None` if it succeeded.
    pub fn problem(&self) -> watch::Receiver<Option<String>> {
        self.problem.subscribe()
    }

    /// Updates the copy once. Writes nothing if it is up to date.
    ///
    /// # Errors
    /// See [`MirrorError`]; [`IdentityMirror::problem`] reports the error as well.
    pub async fn sync(&mut self) -> Result<(), MirrorError> {
        let attempt = tokio::time::timeout(ATTEMPT_TIMEOUT, self.try_sync()).await;
        let result = attempt.unwrap_or(Err(MirrorError::TimedOut));
        let problem = result.as_ref().err().map(|error| chain(error).to_string());
        self.in_sync.set(i64::from(result.is_ok()));
        send_if_changed(&self.problem, problem);
        result
    }

    async fn try_sync(&mut self) -> Result<(), MirrorError> {
        if let StoredIdentity::Unknown = self.stored {
            let found = self.store.load().await?.map(retain_known);
            if found.as_ref().is_some_and(|found| !self.data.is_owner_of(found)) {
                return Err(MirrorError::OtherInstallation);
            }
            self.stored = StoredIdentity::Known(found);
        }
        let data = Arc::clone(&self.data);
        // Fails only while the runtime shuts down.
        let Ok(files) = tokio::task::spawn_blocking(move || data.identity_files()).await else {
            return Ok(());
        };
        let files = files?;
        if self.stored.files() != Some(&files) {
            self.store.save(&files).await?;
            tracing::info!(files = files.len(), "copied the agent's identity files");
            self.stored = StoredIdentity::Known(Some(files));
        }
        Ok(())
    }

    /// Copies every change until the drain.
    ///
    /// # Errors
    /// [`MirrorError::OtherInstallation`]. Other errors are logged and retried.
    pub async fn run(mut self, drain: DrainWatcher) -> Result<(), MirrorError> {
        let mut changes = self.data.identity_changes();
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));
        loop {
            let result = tokio::select! {
                result = self.sync() => result,
                () = drain.wait() => return Ok(()),
            };
            let failed = match result {
                Ok(()) => {
                    backoff.reset();
                    false
                }
                Err(error @ MirrorError::OtherInstallation) => return Err(error),
                Err(error) => {
                    tracing::error!(error = %chain(&error), "identity files not copied, retrying");
                    true
                }
            };
            tokio::select! {
                () = backoff.wait(), if failed => {}
                changed = changes.changed() => if changed.is_err() { return Ok(()) },
                () = drain.wait() => return Ok(()),
            }
        }
    }
}

#[cfg(test)]
mod tests;
