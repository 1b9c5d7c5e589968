//! Keeps the [identity files](super::identity_files) equal to their copy in a store that outlives
//! the data directory.
//!
//! All replicas share the copy. If a file has changed on both sides, the copy wins.

use std::sync::Arc;
use std::time::Duration;

use agent_kubernetes::changes::Changes;
use agent_kubernetes::secrets::Versioned;
use federation_kit::backoff::Backoff;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use futures::future::OptionFuture;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::{Mutex, watch};

use super::data_dir::{DataDir, DataDirError};
use super::identity_files::{
    IdentityFileStore, IdentityFiles, IdentityStoreError, StoredIdentity, retain_known,
};

/// Timeout of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

/// Copies the identity files after every change. Failures are reported and retried; the agent
/// continues with the files on disk. Clones share the state.
#[derive(Debug, Clone)]
pub struct IdentityMirror {
    data: Arc<DataDir>,
    store: Arc<dyn IdentityFileStore>,
    base: Arc<Mutex<Base>>,
    problem: watch::Sender<Option<String>>,
    in_sync: Gauge,
}

/// The last version that both sides had.
struct Base {
    files: IdentityFiles,
    /// The store did not respond at the start, and these were the local files then.
    is_assumed: bool,
}

impl std::fmt::Debug for Base {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.files.keys()).finish()
    }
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
    /// The store contains another installation. The agent does not overwrite it, because clusters
    /// may trust its CA. The process ends, and the next start restores the copy.
    #[error(
        "the stored identity files belong to another installation of this agent; the next start restores them"
    )]
    OtherInstallation,
}

impl IdentityMirror {
    /// Creates the mirror. `stored` is the copy as it was found at start.
    ///
    /// # Errors
    /// If the files on disk cannot be read.
    pub fn new(
        data: Arc<DataDir>,
        store: Arc<dyn IdentityFileStore>,
        stored: StoredIdentity,
    ) -> Result<Self, DataDirError> {
        let base = match stored {
            StoredIdentity::Known(files) => Base {
                files: retain_known(files.unwrap_or_default()),
                is_assumed: false,
            },
            StoredIdentity::Unknown => Base {
                files: data.identity_files()?,
                is_assumed: true,
            },
        };

        let base = Arc::new(Mutex::new(base));
        Ok(Self {
            data,
            store,
            base,
            problem: watch::Sender::new(None),
            in_sync: Gauge::default(),
        })
    }

    /// Registers the metric `papers_kept`.
    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "isthmus_agent_papers_kept",
            "1 if the copy of the agent's identity files outside its data directory is up to date",
            self.in_sync.clone(),
        );
    }

    /// Why the last attempt failed; `None` if it succeeded.
    pub fn problem(&self) -> watch::Receiver<Option<String>> {
        self.problem.subscribe()
    }

    /// Updates both sides once. Writes nothing if they are equal.
    ///
    /// # Errors
    /// See [`MirrorError`]; [`IdentityMirror::problem`] reports the error as well.
    pub async fn sync(&self) -> Result<(), MirrorError> {
        let attempt = tokio::time::timeout(ATTEMPT_TIMEOUT, self.try_sync()).await;
        let result = attempt.unwrap_or(Err(MirrorError::TimedOut));
        let problem = result.as_ref().err().map(|error| chain(error).to_string());
        self.in_sync.set(i64::from(result.is_ok()));
        send_if_changed(&self.problem, problem);
        result
    }

    async fn try_sync(&self) -> Result<(), MirrorError> {
        let mut base = self.base.lock().await;
        loop {
            let Versioned { entries, version } = self.store.load().await?;
            let copy = Versioned {
                entries: retain_known(entries),
                version,
            };
            if !self.data.is_owner_of(&copy.entries) {
                return Err(MirrorError::OtherInstallation);
            }

            // Neither a file that was never copied nor a deleted copy removes a local file.
            if base.is_assumed || copy.entries.is_empty() {
                base.files.retain(|name, _| copy.entries.contains_key(name));
            }

            // The files are small and rarely written.
            let files = self.data.merge_identity(&base.files, &copy.entries)?;
            *base = Base {
                files: copy.entries.clone(),
                is_assumed: false,
            };

            if files == copy.entries {
                return Ok(());
            }

            match self.store.replace(&copy, &files).await {
                Err(IdentityStoreError::Conflict) => continue,
                result => result?,
            }

            tracing::info!(files = files.len(), "copied the agent's identity files");
            base.files = files;
            return Ok(());
        }
    }

    /// Copies every change until the drain. `of_copy` signals the changes of other replicas.
    ///
    /// # Errors
    /// [`MirrorError::OtherInstallation`]. Other errors are logged and retried.
    pub async fn run(
        self,
        mut of_copy: Option<Changes>,
        drain: DrainWatcher,
    ) -> Result<(), MirrorError> {
        let mut changes = self.data.identity_changes();

        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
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
                Some(()) = OptionFuture::from(of_copy.as_mut().map(Changes::next)) => {}
                changed = changes.changed() => if changed.is_err() { return Ok(()) },
                () = drain.wait() => return Ok(()),
            }
        }
    }
}

#[cfg(test)]
mod tests;
