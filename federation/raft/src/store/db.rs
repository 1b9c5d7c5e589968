//! The open data directory: safe opening, and the storage operations of the log and the snapshots.
//!
//! The engine keeps all writes in order, and a crash keeps a prefix of them. So a flush makes
//! everything before it durable, and a lost write takes all later ones with it.

use std::cmp::Ordering;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use prometheus_client::metrics::histogram::Histogram;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::codec::{decode, encode};
use super::durable::DurabilityWatch;
use super::engine::{Disk, Engine, Executor, OpenError, Tree, Write};
use super::error::StoreError;
use super::flush::{Flusher, WatermarkUpdate};
use super::identity::{FORMAT, Marker, StoreIdentity};
use super::watermark::{Watermark, WatermarkFile};
use crate::types::{StoreId, Vote};

const META_IDENTITY: &str = "identity";
const META_STORE: &str = "store";

/// An open data directory. Cheap to clone; the last clone releases the engine's lock.
#[derive(Debug, Clone)]
pub(crate) struct Db {
    engine: Arc<dyn Engine>,
    flusher: Arc<Flusher>,
    executor: Executor,
    /// As read when the directory was opened.
    watermark: Watermark,
    dir: Arc<Path>,
}

impl Db {
    /// Opens or creates the data on `disk` for `identity`. `flushes` records the duration of each
    /// flush.
    pub(crate) fn open(
        disk: &dyn Disk,
        identity: &StoreIdentity,
        flushes: Histogram,
    ) -> Result<Self, StoreError> {
        let dir = disk.path();
        let file_error = |doing| {
            let path = dir.to_owned();
            move |source| StoreError::File {
                path,
                doing,
                source,
            }
        };
        let owner = disk.marker().map_err(file_error("read"))?;
        if let Some(text) = &owner {
            check_marker(dir, text, identity)?;
            if !disk.has_engine() {
                return Err(StoreError::Lost {
                    path: dir.to_owned(),
                });
            }
        }

        let engine = open_engine(disk)?;
        let file = disk.watermark_file(owner.is_none());
        let watermark_file = file
            .and_then(|file| WatermarkFile::open(file, owner.is_none()))
            .map_err(|source| {
                StoreError::damaged(dir, format!("the watermark of its log ({source})"))
            })?;
        let watermark = watermark_file.watermark();

        let executor = disk.executor();
        let flusher = Arc::new(Flusher::start(
            Arc::clone(&engine),
            executor,
            dir,
            watermark_file,
            flushes,
        )?);
        let this = Self {
            engine,
            flusher,
            executor,
            watermark,
            dir: dir.into(),
        };

        this.check_or_write_identity(identity, owner.is_some())?;
        if owner
            .as_deref()
            .and_then(Marker::parse)
            .is_none_or(|marker| marker.format < FORMAT)
        {
            disk.write_marker(&Marker::text(identity))
                .map_err(file_error("written"))?;
        }
        Ok(this)
    }

    /// Compares the identity in the engine with `identity`. A new engine gets `identity`.
    fn check_or_write_identity(
        &self,
        identity: &StoreIdentity,
        has_marker: bool,
    ) -> Result<(), StoreError> {
        let found = self.engine.get(Tree::Meta, META_IDENTITY.as_bytes());
        match found.map_err(StoreError::engine("reading the identity"))? {
            Some(text) => check_marker(&self.dir, &String::from_utf8_lossy(&text), identity),
            // The marker is written last. An engine without an identity beside a marker is
            // therefore not the original one.
            None if has_marker => Err(StoreError::Lost {
                path: self.dir.to_path_buf(),
            }),
            None => {
                let failed = StoreError::engine("writing the identity");
                let text = Marker::text(identity).into_bytes();
                let written = self
                    .engine
                    .apply(Tree::Meta, vec![(META_IDENTITY.into(), Some(text))]);
                written
                    .and_then(|()| self.engine.flush_now())
                    .map_err(failed)
            }
        }
    }

    /// The id of this data directory. A new directory gets `new_id`, which is durable when this
    /// returns.
    pub(super) fn store_id(&self, new_id: StoreId) -> Result<StoreId, StoreError> {
        if let Some(id) = self.get(META_STORE)? {
            return Ok(id);
        }
        self.put(META_STORE, &new_id)?;
        self.flush_now("writing the id of the data directory")?;
        Ok(new_id)
    }

    /// Size on disk, in bytes.
    pub(crate) fn size_on_disk(&self) -> u64 {
        self.engine.size_on_disk()
    }

    /// Whether a value of this many bytes fits on the disk.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.engine.has_room(bytes as u64)
    }

    /// Where slow work runs.
    pub(super) fn executor(&self) -> Executor {
        self.executor
    }

    /// Makes all earlier writes durable.
    pub(crate) async fn flush(&self) -> Result<(), StoreError> {
        self.flusher.flush(WatermarkUpdate::Unchanged).await
    }

    /// Makes all earlier writes durable, then updates the watermark. From then on a log or vote
    /// below it counts as damage.
    pub(super) async fn flush_with(&self, update: WatermarkUpdate) -> Result<(), StoreError> {
        self.flusher.flush(update).await
    }

    /// Compares the vote and the last log entry with the watermark, as read when the directory was
    /// opened.
    pub(super) fn check(&self, vote: Option<Vote>, last: Option<u64>) -> Result<(), StoreError> {
        let Watermark {
            vote: expected_vote,
            last: expected_last,
        } = self.watermark;
        let vote = vote.unwrap_or_default();

        // Two votes of the same term for different candidates have no order.
        if vote.partial_cmp(&expected_vote).is_none_or(Ordering::is_lt) {
            return Err(self.damaged(format!("its vote {expected_vote} and has {vote}")));
        }

        let found = last.unwrap_or_default();
        if found < expected_last {
            return Err(self.damaged(format!(
                "entries {} to {expected_last} of its log",
                found + 1
            )));
        }

        Ok(())
    }

    /// An error for lost data in this directory.
    pub(super) fn damaged(&self, lost: String) -> StoreError {
        StoreError::damaged(&self.dir, lost)
    }

    /// Starts to flush entries that were just written.
    pub(super) fn flush_entries(&self, first: u64, last: u64) -> Result<(), StoreError> {
        self.flusher.flush_entries(first, last)
    }

    /// Tracks which entries are not yet on disk.
    pub(crate) fn durability(&self) -> DurabilityWatch {
        self.flusher.durability()
    }

    /// Makes all earlier writes durable. Blocks.
    pub(super) fn flush_now(&self, doing: &'static str) -> Result<(), StoreError> {
        self.engine.flush_now().map_err(StoreError::engine(doing))
    }

    /// Reads a metadata value.
    pub(super) fn get<T: DeserializeOwned>(
        &self,
        key: &'static str,
    ) -> Result<Option<T>, StoreError> {
        let found = self
            .engine
            .get(Tree::Meta, key.as_bytes())
            .map_err(StoreError::engine("reading a value"))?;
        let value = found.map(|bytes| decode(&bytes));
        value.transpose().map_err(|source| StoreError::Corrupt {
            what: key.to_owned(),
            source,
        })
    }

    /// Writes a metadata value, without flushing.
    pub(super) fn put<T: Serialize>(&self, key: &'static str, value: &T) -> Result<(), StoreError> {
        let bytes = encode(value).map_err(|source| StoreError::Encode { what: key, source })?;
        let write = (key.into(), Some(bytes));
        self.engine
            .apply(Tree::Meta, vec![write])
            .map_err(StoreError::engine("writing a value"))
    }

    /// Writes encoded entries atomically, without flushing.
    pub(super) fn append(
        &self,
        entries: impl IntoIterator<Item = (u64, Vec<u8>)>,
    ) -> Result<(), StoreError> {
        let writes = entries
            .into_iter()
            .map(|(index, bytes)| (index.to_be_bytes().into(), Some(bytes)));
        self.engine
            .apply(Tree::Log, writes.collect())
            .map_err(StoreError::engine("appending to the log"))
    }

    /// Reads the encoded entries in `[start, end)`, in order.
    pub(super) fn entries(
        &self,
        start: u64,
        end: Option<u64>,
    ) -> impl Iterator<Item = Result<(u64, Vec<u8>), StoreError>> + use<> {
        let end = end.map(u64::to_be_bytes);
        let range = self.engine.range(
            Tree::Log,
            &start.to_be_bytes(),
            end.as_ref().map(<[u8; 8]>::as_slice),
        );

        range.map(|found| {
            let (key, bytes) = found.map_err(StoreError::engine("reading the log"))?;
            Ok((index_of(&key), bytes))
        })
    }

    /// Reads the last encoded entry.
    pub(super) fn last_entry(&self) -> Result<Option<(u64, Vec<u8>)>, StoreError> {
        let last = self
            .engine
            .last(Tree::Log)
            .map_err(StoreError::engine("reading the log"))?;
        Ok(last.map(|(key, bytes)| (index_of(&key), bytes)))
    }

    /// Removes the entries in `[start, end)` atomically, without flushing.
    pub(super) fn remove(&self, start: u64, end: Option<u64>) -> Result<(), StoreError> {
        let end = end.map(u64::to_be_bytes);
        let keys = self.engine.keys(
            Tree::Log,
            &start.to_be_bytes(),
            end.as_ref().map(<[u8; 8]>::as_slice),
        );

        let writes = keys
            .map_err(StoreError::engine("reading the log"))?
            .into_iter()
            .map(|key| (key, None));
        self.engine
            .apply(Tree::Log, writes.collect())
            .map_err(StoreError::engine("removing from the log"))
    }

    /// Reads a value of the snapshot.
    pub(super) fn snapshot_value(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.engine
            .get(Tree::Snapshot, key)
            .map_err(StoreError::engine("reading the snapshot"))
    }

    /// Writes values of the snapshot atomically, without flushing.
    pub(super) fn put_snapshot(&self, writes: Vec<Write>) -> Result<(), StoreError> {
        self.engine
            .apply(Tree::Snapshot, writes)
            .map_err(StoreError::engine("writing the snapshot"))
    }
}

fn open_engine(disk: &dyn Disk) -> Result<Arc<dyn Engine>, StoreError> {
    let dir = disk.path();
    let engine = disk.engine().map_err(|error| match error {
        OpenError::InUse => StoreError::InUse {
            path: dir.to_owned(),
        },
        OpenError::Damaged => StoreError::damaged(
            dir,
            "data that the storage engine needs to read its file".to_owned(),
        ),
        OpenError::Engine(error) => StoreError::engine("opening the log")(error),
    })?;
    Ok(engine.into())
}

/// Converts a log key to its index. Keys have eight bytes; only a damaged one is shorter, and
/// reading its entry fails.
fn index_of(key: &[u8]) -> u64 {
    key.iter()
        .take(8)
        .fold(0, |index, byte| (index << 8) | u64::from(*byte))
}

fn check_marker(dir: &Path, text: &str, expected: &StoreIdentity) -> Result<(), StoreError> {
    let path: PathBuf = dir.to_owned();

    match Marker::parse(text) {
        Some(Marker {
            format,
            identity: None,
        }) => Err(StoreError::NewerFormat {
            path,
            found: format,
            supported: FORMAT,
        }),
        Some(Marker {
            identity: Some(found),
            ..
        }) if &found != expected => Err(StoreError::WrongOwner {
            path,
            found,
            expected: expected.clone(),
        }),
        Some(_) => Ok(()),
        None => Err(StoreError::Corrupt {
            what: "identity of the data directory".to_owned(),
            source: super::codec::CodecError::Empty,
        }),
    }
}
