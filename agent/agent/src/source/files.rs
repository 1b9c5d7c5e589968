//! The `files` source: watches a directory of Kubernetes YAML.
//!
//! Reads `*.yaml`, `*.yml` and `*.json` of one directory (symbolic links are followed,
//! subdirectories are not): the kinds of `agent_objects`, and Lists of them. A change is read when
//! its writer has closed the file or renamed it into place. If a file is invalid, its last valid
//! version stays in use, also after a restart (`last_valid`). A deleted file takes its objects with
//! it; a missing directory does not, because it may only be unmounted.
//!
//! Reading order: [`limits`] → `watcher` and `marks` (when to read) → `reader` (what to read) →
//! `agent_manifests` (bytes to objects). Tests: beside each module, and with a real directory and
//! inotify in `tests`.

mod last_valid;
pub mod limits;
mod marks;
mod reader;
mod watcher;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_policy::ClusterDomain;
use federation_kit::drain::DrainWatcher;
use tokio::sync::{Notify, watch};

use self::last_valid::LastValid;
use self::marks::Marks;
use self::reader::{Reader, Scan};
use self::watcher::Watcher;
use super::{Severity, SourceState};

/// The source, before [`run`](Self::run).
#[derive(Debug)]
pub struct FilesSource {
    reader: Reader,
    wake: Arc<Notify>,
    state: watch::Sender<Arc<SourceState>>,
}

impl FilesSource {
    /// A source for `directory`, which need not exist yet. The directory `copies` gets a copy of
    /// the last valid version of each file.
    ///
    /// # Errors
    /// When `directory` is relative and the current directory is unknown.
    pub fn open(
        directory: &Path,
        copies: Option<PathBuf>,
    ) -> std::io::Result<(Self, watch::Receiver<Arc<SourceState>>)> {
        // Events carry absolute paths. Links are not resolved: the link itself may be replaced.
        let directory = std::path::absolute(directory)?;
        let marks = Arc::new(Marks::new(directory.clone()));
        let wake = Arc::new(Notify::new());
        let watcher = Watcher::new(&directory, Arc::clone(&marks), Arc::clone(&wake));
        let (state, states) = watch::channel(Arc::default());

        Ok((
            Self {
                reader: Reader::new(directory, marks, watcher, LastValid::new(copies)),
                wake,
                state,
            },
            states,
        ))
    }

    /// Sets the domain with which the files are decoded.
    #[must_use]
    pub fn with_cluster_domain(mut self, cluster_domain: &ClusterDomain) -> Self {
        self.reader.cluster_domain = cluster_domain.clone();
        self
    }

    /// Reads the directory at once and after every change, until the drain. Events during a scan
    /// cause one more scan.
    pub async fn run(mut self, drain: DrainWatcher) {
        loop {
            let Some((reader, scan)) = scan(self.reader).await else {
                return;
            };

            self.reader = reader;
            publish(&self.state, scan.state);

            tokio::select! {
                () = self.wake.notified() => {}
                () = tokio::time::sleep(scan.next_scan_in) => {}
                () = drain.wait() => return,
            }
        }
    }
}

/// Scans on a thread for blocking work. `None` if the runtime is shutting down.
async fn scan(mut reader: Reader) -> Option<(Reader, Scan)> {
    let scanning = tokio::task::spawn_blocking(move || {
        let scan = reader.scan();
        (reader, scan)
    });

    match scanning.await {
        Ok(done) => Some(done),
        Err(failed) if failed.is_panic() => std::panic::resume_unwind(failed.into_panic()),
        Err(_) => None,
    }
}

fn publish(states: &watch::Sender<Arc<SourceState>>, state: SourceState) {
    states.send_if_modified(|last| {
        if **last == state {
            return false;
        }

        for problem in state
            .problems
            .iter()
            .filter(|problem| !last.problems.contains(problem))
        {
            match problem.severity {
                Severity::Error => {
                    tracing::error!(%problem, "invalid file: using its last valid version")
                }
                Severity::Warning => tracing::warn!(%problem, "ignored"),
            }
        }

        *last = Arc::new(state);
        true
    });
}

#[cfg(test)]
mod tests;
