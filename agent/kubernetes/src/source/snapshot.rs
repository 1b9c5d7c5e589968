//! The cluster's objects on disk, for a start without an API server.
//!
//! The first line of the file is a JSON object with type, version, time and the SHA-256 of the
//! second line, which is [`LocalObjects`] as JSON. The file contains no Secrets.

use std::borrow::Cow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_objects::LocalObjects;
use agent_objects::source_state::SourceState;
use agent_translate::RootNamespaces;
use agent_translate::cluster::{EndpointFilter, MeshObjects};
use federation_kit::drain::DrainWatcher;
use federation_kit::state_file::{Format, FormatError, StateFile, json_version};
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

/// The content of the file.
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

#[derive(Debug, Serialize, Deserialize)]
struct Head {
    what: String,
    version: u32,
    written_unix_millis: u64,
    sha256: String,
}

pub(super) fn file(path: PathBuf) -> StateFile<Snapshot> {
    let format = Format {
        version: VERSION,
        read_version: |bytes| json_version(bytes.split(|byte| *byte == b'\n').next()?),
        encode,
        decode,
    };
    StateFile::new(path, MAX_BYTES, format)
}

fn decode(bytes: &[u8]) -> Result<Snapshot, FormatError> {
    let mut lines = bytes.splitn(2, |byte| *byte == b'\n');
    let head: Head = serde_json::from_slice(lines.next().unwrap_or_default())?;
    let body = lines.next().unwrap_or_default();
    if head.what != WHAT || head.sha256 != digest(body) {
        return Err("its type or its checksum does not match".into());
    }

    let objects = serde_json::from_slice(body)?;
    let written = UNIX_EPOCH + Duration::from_millis(head.written_unix_millis);
    Ok(Snapshot {
        objects,
        age_at_start: written.elapsed().unwrap_or_default(),
    })
}

fn encode(snapshot: &Snapshot) -> Result<Vec<u8>, FormatError> {
    let body = serde_json::to_vec(&snapshot.objects)?;
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();

    let head = Head {
        what: WHAT.to_owned(),
        version: VERSION,
        written_unix_millis: u64::try_from(now.as_millis()).unwrap_or(u64::MAX),
        sha256: digest(&body),
    };

    let mut bytes = serde_json::to_vec(&head)?;
    bytes.push(b'\n');
    bytes.extend_from_slice(&body);
    Ok(bytes)
}

/// Writes every new state, at most one a second, and the last one at the drain.
pub(super) async fn keep(
    path: PathBuf,
    live: watch::Receiver<Option<Arc<SourceState>>>,
    mut owners: EndpointOwners,
    drain: DrainWatcher,
) {
    let content = move |state: Option<Arc<SourceState>>| {
        let state = state?;
        Some(Snapshot {
            objects: owners.filter(&state.objects).into_owned(),
            age_at_start: Duration::ZERO,
        })
    };
    file(path).save_changes(live, content, PAUSE, drain).await;
}

fn digest(bytes: &[u8]) -> String {
    Sha256::digest(bytes)
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

#[cfg(test)]
mod tests;
