//! The cluster's objects on disk, for a start without an API server.
//!
//! The first line of the file is a JSON object with type, version, time and the SHA-256 of the
//! second line, which is [`LocalObjects`] as JSON. The file contains no Secrets.

use std::borrow::Cow;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_objects::LocalObjects;
use agent_objects::source_state::SourceState;
use agent_translate::RootNamespaces;
use agent_translate::cluster::{EndpointFilter, MeshObjects};
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_kit::files::{self, FileError};
use federation_model::SharedMap;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::sync::watch;

/// The type of the file.
const WHAT: &str = "isthmus kubernetes objects";
/// The only version so far.
const VERSION: u32 = 1;
/// Largest file that is read.
const MAX_BYTES: u64 = 512 * 1024 * 1024;
/// Least time between two writes.
const PAUSE: Duration = Duration::from_secs(1);

/// A snapshot of an earlier run.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Snapshot {
    pub(super) objects: LocalObjects,
    /// Its age when it was read; zero if it is from the future.
    pub(super) age_at_start: Duration,
}

/// Keeps the endpoints of other namespaces out of the snapshot. The snapshot has no pods, so an
/// agent that starts from it cannot check the endpoints itself.
#[derive(Debug)]
pub(super) struct EndpointOwners {
    filter: EndpointFilter,
    mesh: watch::Receiver<Option<Arc<MeshObjects>>>,
}

impl EndpointOwners {
    pub(super) fn new(
        root: RootNamespaces,
        mesh: watch::Receiver<Option<Arc<MeshObjects>>>,
    ) -> Self {
        Self {
            filter: EndpointFilter::new(root),
            mesh,
        }
    }

    fn filter<'a>(&mut self, objects: &'a LocalObjects) -> Cow<'a, LocalObjects> {
        let mesh = self.mesh.borrow().clone();
        if let Some(mesh) = mesh {
            let grants = &objects.reference_grants;
            self.filter.update(&mesh, &SharedMap::new(), grants);
        }
        self.filter.filter_slices(objects)
    }
}

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum SnapshotError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("the file is damaged, or is not a snapshot of Kubernetes objects")]
    Damaged,
    #[error("this agent does not support version {0} of the snapshot")]
    Version(u32),
    #[error("the snapshot has an unknown schema")]
    Contents(#[source] serde_json::Error),
}

#[derive(Debug, Serialize, Deserialize)]
struct Head {
    what: String,
    version: u32,
    written_unix_millis: u64,
    sha256: String,
}

/// Reads a snapshot; `None` if there is no file.
///
/// # Errors
/// When the file cannot be read, or is damaged.
pub(super) fn read(path: &Path) -> Result<Option<Snapshot>, SnapshotError> {
    let bytes = match files::read_bounded(path, MAX_BYTES) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.into()),
    };

    let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
    let (Some(head), Some(body)) = (parts.next(), parts.next()) else {
        return Err(SnapshotError::Damaged);
    };

    let head: Head = serde_json::from_slice(head).map_err(|_| SnapshotError::Damaged)?;
    if head.what != WHAT {
        return Err(SnapshotError::Damaged);
    }

    if head.version != VERSION {
        return Err(SnapshotError::Version(head.version));
    }
    if head.sha256 != digest(body) {
        return Err(SnapshotError::Damaged);
    }

    let objects = serde_json::from_slice(body).map_err(SnapshotError::Contents)?;
    let written = UNIX_EPOCH + Duration::from_millis(head.written_unix_millis);
    Ok(Some(Snapshot {
        objects,
        age_at_start: written.elapsed().unwrap_or_default(),
    }))
}

/// Writes a snapshot atomically.
///
/// # Errors
/// When the file cannot be written.
pub(super) fn write(path: &Path, objects: &LocalObjects) -> Result<(), FileError> {
    let body = serde_json::to_vec(objects).unwrap_or_default();
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();

    let head = Head {
        what: WHAT.to_owned(),
        version: VERSION,
        written_unix_millis: u64::try_from(now.as_millis()).unwrap_or(u64::MAX),
        sha256: digest(&body),
    };

    let mut bytes = serde_json::to_vec(&head).unwrap_or_default();
    bytes.push(b'\n');
    bytes.extend_from_slice(&body);
    files::write_atomic(path, &bytes, 0o600)
}

/// Writes every new state, at most one a second, and the last one at the drain.
pub(super) async fn keep(
    path: PathBuf,
    mut live: watch::Receiver<Option<Arc<SourceState>>>,
    mut owners: EndpointOwners,
    drain: DrainWatcher,
) {
    let mut written: Option<Arc<SourceState>> = None;
    loop {
        let draining = tokio::select! {
            changed = live.changed() => changed.is_err(),
            () = drain.wait() => true,
        };

        let state = live.borrow_and_update().clone();
        if let Some(state) = state
            && written
                .as_ref()
                .is_none_or(|last| !Arc::ptr_eq(last, &state))
        {
            written = Some(Arc::clone(&state));

            let path = path.clone();
            let writing = tokio::task::spawn_blocking(move || {
                if let Err(error) = write(&path, &owners.filter(&state.objects)) {
                    tracing::error!(error = %chain(&error), "cannot write the snapshot of objects");
                }
                owners
            });
            match writing.await {
                Ok(returned) => owners = returned,
                Err(failed) if failed.is_panic() => std::panic::resume_unwind(failed.into_panic()),
                Err(_) => return,
            }
        }

        if draining {
            return;
        }

        tokio::select! {
            () = tokio::time::sleep(PAUSE) => {}
            () = drain.wait() => {}
        }
    }
}

fn digest(bytes: &[u8]) -> String {
    Sha256::digest(bytes)
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

#[cfg(test)]
mod tests;
