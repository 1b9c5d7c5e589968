//! The Raft log and the vote on disk.

use std::fmt::Debug;
use std::ops::{Bound, RangeBounds};
use std::time::Duration;

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{ErrorSubject, ErrorVerb, LogState, OptionalSend, RaftLogReader};
use tokio::sync::watch;
use tokio::time::Instant;

use federation_model::{Revision, ServerId};

use super::codec::{decode, encode};
use super::db::Db;
use super::entry_cache::EntryCache;
use super::error::StoreError;
use super::flush::WatermarkUpdate;
use super::log_sizes::LogSizes;
use crate::types::{Entry, LogId, StorageError, TypeConfig, Vote, node_id};

pub(super) const VOTE: &str = "vote";
pub(super) const COMMITTED: &str = "committed";
pub(super) const PURGED: &str = "purged";

/// Maximum number of encoded bytes that one read for a lagging follower returns, unless a single
/// entry is larger.
const READ_BYTES: usize = 1024 * 1024;
/// How often the committed log id is saved.
const COMMITTED_EVERY: Duration = Duration::from_secs(1);
/// It is also saved after an append of this many bytes. After a restart with a full disk, only the
/// entries up to it can be compacted.
const COMMITTED_AFTER_BYTES: usize = 16 * 1024;

/// The log of one server. openraft writes through one instance and reads through clones.
#[derive(Debug, Clone)]
pub(crate) struct LogStore {
    db: Db,
    me: u64,
    vote: Option<Vote>,
    /// The last entry found when the log was opened.
    last_at_open: Option<u64>,
    cache: EntryCache,
    sizes: LogSizes,
    committed_saved: Option<Instant>,
    /// The end of the snapshot on disk. `None` for openraft's test suite, which purges without
    /// snapshots.
    snapshot_end: Option<watch::Receiver<Option<LogId>>>,
}

impl LogStore {
    /// Reads the log of an open directory, and completes a purge that a crash interrupted.
    pub(crate) fn open(db: Db, me: ServerId) -> Result<Self, StoreError> {
        let vote: Option<Vote> = db.get(VOTE)?;
        let me = node_id(me);
        let mut this = Self {
            db,
            me,
            vote: vote.map(|vote| as_follower(vote, me)),
            last_at_open: None,
            cache: EntryCache::default(),
            sizes: LogSizes::default(),
            committed_saved: None,
            snapshot_end: None,
        };

        let purged = this.purged()?;
        if let Some(purged) = purged {
            this.db.remove(0, purged.index.checked_add(1))?;
        }

        let last = this.read_all(purged)?;
        this.db.check(vote, last)?;
        this.last_at_open = last;
        Ok(this)
    }

    /// Makes each purge wait for its snapshot. openraft 0.9 purges while the state machine still
    /// saves a snapshot from the leader, and a crash in between would leave neither.
    pub(super) fn purge_only_up_to(self, snapshot_end: watch::Receiver<Option<LogId>>) -> Self {
        Self {
            snapshot_end: Some(snapshot_end),
            ..self
        }
    }

    /// Index of the last entry when the log was opened; zero if it was empty.
    pub(super) fn last_at_open(&self) -> Revision {
        Revision(self.last_at_open.unwrap_or(0))
    }

    /// Follows the sizes of the entries.
    pub(crate) fn sizes(&self) -> LogSizes {
        self.sizes.clone()
    }

    /// Reads every entry, so that damage is found before an entry is needed. Returns the last
    /// index.
    fn read_all(&self, purged: Option<LogId>) -> Result<Option<u64>, StoreError> {
        let mut last = purged.map(|purged| purged.index);
        for found in self.db.entries(0, None) {
            let (key, bytes) = found?;
            let expected = last.map_or(0, |last| last.saturating_add(1));
            if key != expected {
                let last_missing = key.saturating_sub(1);
                return Err(self
                    .db
                    .damaged(format!("entries {expected} to {last_missing} of its log")));
            }

            decode_entry(key, &bytes)?;
            self.sizes.push(key, bytes.len());
            last = Some(key);
        }

        Ok(last)
    }

    pub(crate) fn purged(&self) -> Result<Option<LogId>, StoreError> {
        self.db.get(PURGED)
    }

    /// Reads entries from `start` to before `end`, at most `max_bytes` of them but at least one.
    fn read(
        &self,
        start: u64,
        end: Option<u64>,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        if let Some(entries) = self.cache.get(start, end, max_bytes) {
            return Ok(entries);
        }

        let mut entries = Vec::new();

        let mut size = 0usize;
        for found in self.db.entries(start, end) {
            let (key, bytes) = found?;
            size = size.saturating_add(bytes.len());
            if size > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push(decode_entry(key, &bytes)?);
        }

        Ok(entries)
    }

    /// Whether this server wrote the entry as leader of the current term. After a restart, its own
    /// earlier entries are replicated by another leader.
    fn leads(&self, log_id: &LogId) -> bool {
        self.vote
            .is_some_and(|vote| vote.committed && vote.leader_id == log_id.leader_id)
            && log_id.leader_id.node_id == self.me
    }

    fn state(&self) -> Result<LogState<TypeConfig>, StoreError> {
        let last_purged_log_id = self.purged()?;
        let last = self.db.last_entry()?;
        let last = last
            .map(|(key, bytes)| decode_entry(key, &bytes))
            .transpose()?;

        let last_log_id = last.map(|entry| entry.log_id).max(last_purged_log_id);
        Ok(LogState {
            last_purged_log_id,
            last_log_id,
        })
    }
}

/// The vote after a restart: a former leader starts as a follower.
///
/// openraft would continue to lead in the same term. But a crash may have removed entries from the
/// end of this log that followers already have on disk (see `durable.rs`), and the leader would
/// then write different entries with the same ids. The vote on disk stays unchanged.
fn as_follower(vote: Vote, me: u64) -> Vote {
    let led = vote.committed && vote.leader_id.node_id == me;
    if led {
        Vote {
            committed: false,
            ..vote
        }
    } else {
        vote
    }
}

fn decode_entry(key: u64, bytes: &[u8]) -> Result<Entry, StoreError> {
    let entry: Entry = decode(bytes).map_err(|source| StoreError::Corrupt {
        what: format!("log entry {key}"),
        source,
    })?;

    if entry.log_id.index == key {
        Ok(entry)
    } else {
        Err(StoreError::Misplaced {
            key,
            found: entry.log_id.index,
        })
    }
}

fn logs(verb: ErrorVerb) -> impl FnOnce(StoreError) -> StorageError {
    move |error| error.into_storage(ErrorSubject::Logs, verb)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };

        let end = match range.end_bound() {
            Bound::Included(end) => end.checked_add(1),
            Bound::Excluded(end) => Some(*end),
            Bound::Unbounded => None,
        };

        self.read(start, end, usize::MAX)
            .map_err(logs(ErrorVerb::Read))
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, StorageError> {
        self.read(start, Some(end), READ_BYTES)
            .map_err(logs(ErrorVerb::Read))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError> {
        self.state().map_err(logs(ErrorVerb::Read))
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        let failed = |error: StoreError| error.into_storage(ErrorSubject::Vote, ErrorVerb::Write);
        self.db.put(VOTE, vote).map_err(failed)?;
        self.vote = Some(*vote);
        self.db
            .flush_with(WatermarkUpdate::Vote(*vote))
            .await
            .map_err(failed)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        Ok(self.vote)
    }

    /// Not flushed, and only once a second, to save disk accesses. Raft finds the committed index
    /// again after a restart; the saved one only lets the server apply entries sooner.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        let now = Instant::now();
        if self
            .committed_saved
            .is_some_and(|saved| now < saved + COMMITTED_EVERY)
        {
            return Ok(());
        }

        self.committed_saved = Some(now);
        self.db
            .put(COMMITTED, &committed)
            .map_err(logs(ErrorVerb::Write))
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        let committed: Option<Option<LogId>> =
            self.db.get(COMMITTED).map_err(logs(ErrorVerb::Read))?;
        Ok(committed.flatten())
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<TypeConfig>,
    ) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            callback.log_io_completed(Ok(()));
            return Ok(());
        };

        let first = first.log_id.index;
        let last = last.log_id;

        let encoded: Result<Vec<_>, StoreError> = entries
            .iter()
            .map(|entry| {
                let bytes = encode(entry);
                let bytes = bytes.map_err(|source| StoreError::Encode {
                    what: "log entry",
                    source,
                })?;
                Ok((entry.log_id.index, bytes))
            })
            .collect();

        let encoded = encoded.map_err(logs(ErrorVerb::Write))?;
        let sizes: Vec<usize> = encoded.iter().map(|(_, bytes)| bytes.len()).collect();
        self.db.append(encoded).map_err(logs(ErrorVerb::Write))?;
        if sizes.iter().sum::<usize>() >= COMMITTED_AFTER_BYTES {
            self.committed_saved = None;
        }

        for (entry, bytes) in entries.into_iter().zip(sizes) {
            self.sizes.push(entry.log_id.index, bytes);
            self.cache.push(entry, bytes);
        }

        if self.leads(&last) {
            // Followers receive the entry meanwhile. It takes effect only after this flush, see
            // `durable.rs`.
            self.db
                .flush_entries(first, last.index)
                .map_err(logs(ErrorVerb::Write))?;
            callback.log_io_completed(Ok(()));
        } else {
            // The callback acknowledges the entries, so they must be on disk first.
            let flushed = self
                .db
                .flush_with(WatermarkUpdate::LastEntry(last.index))
                .await;
            callback.log_io_completed(flushed.map_err(StoreError::into_io));
        }

        Ok(())
    }

    /// Lowers the watermark first, so that the removed entries do not count as damage.
    async fn truncate(&mut self, log_id: LogId) -> Result<(), StorageError> {
        self.cache.truncate(log_id.index);
        self.sizes.retain(0..log_id.index);

        let kept = WatermarkUpdate::LastEntry(log_id.index.saturating_sub(1));
        self.db
            .flush_with(kept)
            .await
            .map_err(logs(ErrorVerb::Delete))?;
        self.db
            .remove(log_id.index, None)
            .map_err(logs(ErrorVerb::Delete))?;
        self.db.flush().await.map_err(logs(ErrorVerb::Delete))
    }

    /// Saves the purged log id before it removes entries, so that `open` can complete the purge
    /// after a crash.
    async fn purge(&mut self, log_id: LogId) -> Result<(), StorageError> {
        if let Some(snapshot_end) = &mut self.snapshot_end
            && snapshot_end
                .wait_for(|end| *end >= Some(log_id))
                .await
                .is_err()
        {
            return Err(logs(ErrorVerb::Delete)(StoreError::SnapshotNotSaved));
        }

        self.cache.purge(log_id.index);
        self.sizes.retain(log_id.index.saturating_add(1)..u64::MAX);
        self.db
            .put(PURGED, &log_id)
            .map_err(logs(ErrorVerb::Write))?;
        self.db
            .remove(0, log_id.index.checked_add(1))
            .map_err(logs(ErrorVerb::Delete))?;

        // A snapshot from the leader can end after the last entry.
        self.db
            .flush_with(WatermarkUpdate::AtLeast(log_id.index))
            .await
            .map_err(logs(ErrorVerb::Delete))
    }
}
