//! Reads a database of format 1, which release 0.3 and earlier releases wrote.
//!
//! Their log has no limit in bytes, and may have filled the disk. A copy of it would not fit, so a
//! long log becomes a snapshot while it is read.

use std::collections::BTreeMap;

use federation_model::{Revision, State, UnixMillis};
use openraft::EntryPayload;
use serde::de::DeserializeOwned;

use super::codec::{decode, encode};
use super::engine::{EngineError, OpenError, Pair, Tree};
use super::log::{COMMITTED, PURGED};
use super::snapshot::{self, SnapshotBody};
use crate::types::{Entry, LogId, SnapshotMeta, StoredMembership};

/// The end of the log that is copied, in bytes. Entries that are not known to be committed are
/// always copied.
const KEPT_BYTES: usize = 4 * 1024 * 1024;

type Values = BTreeMap<Vec<u8>, Vec<u8>>;

/// Returns what the new database must contain. `records` reads a tree of the old database in order.
pub(super) fn read<I: Iterator<Item = Result<Pair, EngineError>>>(
    records: impl Fn(Tree) -> Result<I, EngineError>,
) -> Result<[(Tree, Values); 3], OpenError> {
    let mut meta: Values = records(Tree::Meta)?.collect::<Result<_, _>>()?;
    let mut pieces: Values = records(Tree::Snapshot)?.collect::<Result<_, _>>()?;
    let mut replay = Replay::start(&pieces)?;
    let snapshot_end = replay.meta.last_log_id;
    let committed = value::<Option<LogId>>(&meta, COMMITTED)?
        .flatten()
        .max(snapshot_end);
    let mut purged: Option<LogId> = value(&meta, PURGED)?;

    let mut log = Values::new();
    let mut log_bytes = 0;
    for found in records(Tree::Log)? {
        let (key, bytes) = found?;
        log_bytes += bytes.len();
        log.insert(key, bytes);

        while log_bytes > KEPT_BYTES
            && let Some(first) = log.first_entry()
            && committed
                .is_some_and(|id| first.key().as_slice() <= id.index.to_be_bytes().as_slice())
        {
            let bytes = first.remove();
            log_bytes -= bytes.len();
            let entry: Entry = decode(&bytes).map_err(damaged)?;
            purged = purged.max(Some(entry.log_id));
            replay.apply(entry)?;
        }
    }

    if let Some(purged) = purged {
        meta.insert(PURGED.into(), encode(&purged).map_err(damaged)?);
    }
    if replay.meta.last_log_id != snapshot_end {
        let data = replay.body.encode().map_err(damaged)?;
        pieces = snapshot::split(&replay.meta, &data)
            .map_err(damaged)?
            .into_iter()
            .collect();
    }
    Ok([
        (Tree::Meta, meta),
        (Tree::Log, log),
        (Tree::Snapshot, pieces),
    ])
}

/// The stored snapshot, with the entries that were applied to it.
struct Replay {
    meta: SnapshotMeta,
    body: SnapshotBody,
}

impl Replay {
    fn start(pieces: &Values) -> Result<Self, OpenError> {
        let Some((meta, data)) =
            snapshot::join(|key| Ok(pieces.get(key).cloned())).map_err(damaged)?
        else {
            let body = SnapshotBody {
                state: State::default(),
                at: UnixMillis(0),
                tail: None,
            };

            return Ok(Self {
                meta: SnapshotMeta::default(),
                body,
            });
        };

        Ok(Self {
            meta,
            body: SnapshotBody {
                tail: None,
                ..SnapshotBody::decode(&data).map_err(damaged)?
            },
        })
    }

    fn apply(&mut self, Entry { log_id, payload }: Entry) -> Result<(), OpenError> {
        let next = self
            .meta
            .last_log_id
            .map_or(0, |last| last.index.saturating_add(1));
        if log_id.index < next {
            return Ok(());
        }
        if log_id.index > next {
            tracing::error!(entry = next, "an entry is missing from the log");
            return Err(OpenError::Damaged);
        }

        let revision = Revision(log_id.index);
        match payload {
            EntryPayload::Normal(batch) => {
                self.body.state.apply(revision, &batch);
                self.body.at = self.body.state.now();
            }
            EntryPayload::Membership(members) => {
                self.body.state.skip_to(revision);
                self.meta.last_membership = StoredMembership::new(Some(log_id), members);
            }
            EntryPayload::Blank => self.body.state.skip_to(revision),
        }
        self.meta.last_log_id = Some(log_id);
        self.meta.snapshot_id = format!("converted-{}", log_id.index);
        Ok(())
    }
}

fn value<T: DeserializeOwned>(values: &Values, key: &str) -> Result<Option<T>, OpenError> {
    values
        .get(key.as_bytes())
        .map(|bytes| decode(bytes))
        .transpose()
        .map_err(damaged)
}

fn damaged(error: impl std::error::Error + 'static) -> OpenError {
    tracing::error!(error = %federation_kit::exit::chain(&error), "the data directory cannot be converted");
    OpenError::Damaged
}
