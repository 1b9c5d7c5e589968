//! The last snapshot on disk: its description and its data, replaced atomically.

use std::sync::{Mutex, PoisonError};

use federation_model::state::ChangeLogTail;
use federation_model::{State, UnixMillis};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::codec::{CodecError, decode, encode};
use super::db::Db;
use super::engine::{Executor, Pair, Write};
use super::error::StoreError;
use crate::types::{LogId, SnapshotMeta};

const META: &str = "meta";
/// Snapshots are split into values of this many bytes.
const PIECE: usize = 64 * 1024;

/// The description of the stored snapshot.
#[derive(Debug, Serialize, Deserialize)]
struct Stored {
    meta: SnapshotMeta,
    pieces: u32,
    checksum: u32,
}

/// The content of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotBody {
    pub(crate) state: State,
    /// The clusterset's time of the last batch in it.
    pub(crate) at: UnixMillis,
    /// The changes before the snapshot, so that watchers can resume at a server that starts from
    /// it. `None` in snapshots that are older than this field.
    #[serde(default)]
    pub(crate) tail: Option<ChangeLogTail>,
}

impl SnapshotBody {
    pub(crate) fn encode(&self) -> Result<Vec<u8>, StoreError> {
        encode(self).map_err(|source| StoreError::Encode {
            what: "snapshot",
            source,
        })
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        decode(bytes).map_err(|source| StoreError::Corrupt {
            what: "snapshot".to_owned(),
            source,
        })
    }
}

/// The last snapshot of one server.
#[derive(Debug)]
pub(crate) struct SnapshotStore {
    db: Db,
    /// Held while the snapshot is read or replaced. openraft reads it for a follower while the
    /// builder runs.
    saving: Mutex<()>,
    /// The end of the last snapshot that is on disk.
    saved: watch::Sender<Option<LogId>>,
}

impl SnapshotStore {
    pub(crate) fn new(db: Db) -> Self {
        Self {
            db,
            saving: Mutex::new(()),
            saved: watch::Sender::default(),
        }
    }

    /// Follows the end of the last snapshot that is on disk. Call it before the first save.
    pub(super) fn subscribe(&self) -> Result<watch::Receiver<Option<LogId>>, StoreError> {
        self.saved.send_replace(self.last_log_id()?);
        Ok(self.saved.subscribe())
    }

    /// Where snapshots are encoded.
    pub(super) fn executor(&self) -> Executor {
        self.db.executor()
    }

    /// Reads the last snapshot.
    pub(crate) fn load(&self) -> Result<Option<(SnapshotMeta, Vec<u8>)>, StoreError> {
        let _saving = self.saving.lock().unwrap_or_else(PoisonError::into_inner);
        join(|key| self.db.snapshot_value(key))
    }

    /// Whether `data` fits on the disk beside the last snapshot.
    pub(super) fn has_room(&self, data: &[u8]) -> bool {
        self.db.has_room(data.len())
    }

    /// Saves a snapshot, unless a later one exists: while the builder runs, the state machine may
    /// install a snapshot from the leader and purge the log up to it.
    pub(crate) async fn save(&self, meta: &SnapshotMeta, data: &[u8]) -> Result<(), StoreError> {
        self.write(meta, data)?;
        self.db.flush().await?;
        self.saved
            .send_modify(|saved| *saved = meta.last_log_id.max(*saved));
        Ok(())
    }

    /// As [`Self::save`], without flushing.
    pub(super) fn write(&self, meta: &SnapshotMeta, data: &[u8]) -> Result<(), StoreError> {
        let _saving = self.saving.lock().unwrap_or_else(PoisonError::into_inner);
        let before = self.stored()?;
        if before
            .as_ref()
            .is_some_and(|before| before.meta.last_log_id > meta.last_log_id)
        {
            return Ok(());
        }

        let mut writes: Vec<Write> = split(meta, data)?
            .into_iter()
            .map(|(key, value)| (key, Some(value)))
            .collect();
        let unused = (0..before.map_or(0, |before| before.pieces)).skip(data.len().div_ceil(PIECE));
        writes.extend(unused.map(|piece| (key(piece), None)));
        self.db.put_snapshot(writes)
    }

    /// The last log id in the last snapshot.
    pub(super) fn last_log_id(&self) -> Result<Option<LogId>, StoreError> {
        Ok(self.stored()?.and_then(|stored| stored.meta.last_log_id))
    }

    fn stored(&self) -> Result<Option<Stored>, StoreError> {
        self.db
            .snapshot_value(META.as_bytes())?
            .as_deref()
            .map(decode_description)
            .transpose()
    }
}

/// The keys and values that store a snapshot.
pub(super) fn split(meta: &SnapshotMeta, data: &[u8]) -> Result<Vec<Pair>, StoreError> {
    let mut values = Vec::new();
    let mut pieces = 0;
    for piece in data.chunks(PIECE) {
        values.push((key(pieces), piece.to_vec()));
        pieces += 1;
    }

    let stored = Stored {
        meta: meta.clone(),
        pieces,
        checksum: crc32fast::hash(data),
    };
    let stored = encode(&stored).map_err(|source| StoreError::Encode {
        what: "snapshot",
        source,
    })?;
    values.push((META.into(), stored));
    Ok(values)
}

/// Reverses [`split`]. `read` returns the value of a key.
pub(super) fn join(
    read: impl Fn(&[u8]) -> Result<Option<Vec<u8>>, StoreError>,
) -> Result<Option<(SnapshotMeta, Vec<u8>)>, StoreError> {
    let Some(description) = read(META.as_bytes())? else {
        return Ok(None);
    };
    let Stored {
        meta,
        pieces,
        checksum,
    } = decode_description(&description)?;

    let mut data = Vec::new();
    for piece in 0..pieces {
        data.extend(read(&key(piece))?.unwrap_or_default());
    }
    if crc32fast::hash(&data) != checksum {
        return Err(StoreError::Corrupt {
            what: "snapshot".to_owned(),
            source: CodecError::Checksum,
        });
    }
    Ok(Some((meta, data)))
}

fn decode_description(bytes: &[u8]) -> Result<Stored, StoreError> {
    decode(bytes).map_err(|source| StoreError::Corrupt {
        what: "snapshot description".to_owned(),
        source,
    })
}

fn key(piece: u32) -> Vec<u8> {
    [b"piece".as_slice(), &piece.to_be_bytes()].concat()
}
