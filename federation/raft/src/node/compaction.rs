//! Limits the log in bytes. openraft counts only entries.
//!
//! Each server compacts its own log, and needs neither a leader nor a new entry for that. All
//! purges start here, because openraft's own policy can move a requested purge backwards.

use std::convert::Infallible;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::DiskStatus;
use crate::store::log_sizes::LogSizes;
use crate::types::Raft;

/// Bytes of entries after which a server takes a snapshot. A quarter of that stays in the log, for
/// followers that lag.
const MAX_LOG_BYTES: u64 = 32 * 1024 * 1024;
/// The same on a full disk.
const MIN_LOG_BYTES: u64 = 1024 * 1024;
/// Minimum number of entries in a purge, unless their size requires it.
const PURGE_BATCH: u64 = 256;
/// Interval between two checks.
const INTERVAL: Duration = Duration::from_millis(250);
/// Pause after a snapshot that did not fit on the disk.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Decides when to take a snapshot, and what to purge.
pub(super) struct Compaction {
    pub(super) sizes: LogSizes,
    /// Maximum number of entries that stay after a snapshot.
    pub(super) kept_entries: u64,
    /// The free bytes below which the server rejects writes.
    pub(super) min_free: u64,
}

/// The last index of each stage, and the free bytes of the disk.
#[derive(Debug, Clone, Copy)]
struct Progress {
    applied: Option<u64>,
    snapshot: Option<u64>,
    purged: Option<u64>,
    free: Option<u64>,
}

impl Compaction {
    /// Runs until Raft stops.
    pub(super) async fn run(
        self,
        raft: Raft,
        disk: watch::Receiver<DiskStatus>,
    ) -> Option<Infallible> {
        let mut snapshot_at_request = None;

        let mut retry_at = Instant::now();
        loop {
            let progress = Progress::read(&raft, *disk.borrow());
            if let Some(index) = self.purge_up_to(progress) {
                raft.trigger().purge_log(index).await.ok()?;
            }

            let may_request =
                progress.snapshot != snapshot_at_request || Instant::now() >= retry_at;
            if may_request && self.needs_snapshot(progress) {
                raft.trigger().snapshot().await.ok()?;
                snapshot_at_request = progress.snapshot;
                retry_at = Instant::now() + RETRY_PAUSE;
            }
            sleep(INTERVAL).await;
        }
    }

    /// The limit falls with the free space, so that the log takes at most half of the room above
    /// `min_free`.
    fn max_bytes(&self, progress: Progress) -> u64 {
        let room = progress
            .free
            .map_or(u64::MAX, |free| free.saturating_sub(self.min_free));
        room.clamp(MIN_LOG_BYTES, MAX_LOG_BYTES)
    }

    fn needs_snapshot(&self, progress: Progress) -> bool {
        let Some(applied) = progress.applied else {
            return false;
        };
        self.sizes.newest_beyond(applied, self.max_bytes(progress)) > progress.snapshot
    }

    fn purge_up_to(&self, progress: Progress) -> Option<u64> {
        let snapshot = progress.snapshot?;
        let by_bytes = self
            .sizes
            .newest_beyond(snapshot, self.max_bytes(progress) / 4);

        let batch_end = progress
            .purged
            .map_or(PURGE_BATCH - 1, |purged| purged + PURGE_BATCH);
        let by_count = snapshot
            .checked_sub(self.kept_entries)
            .filter(|index| *index >= batch_end);
        by_bytes.max(by_count)
    }
}

impl Progress {
    fn read(raft: &Raft, disk: DiskStatus) -> Self {
        let metrics = raft.metrics();
        let metrics = metrics.borrow();
        Self {
            applied: metrics.last_applied.map(|id| id.index),
            snapshot: metrics.snapshot.map(|id| id.index),
            purged: metrics.purged.map(|id| id.index),
            free: disk.free,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_is_limited_by_entries_bytes_and_free_space() {
        for (entry_bytes, snapshot, free_mib, needs_snapshot, purge) in [
            (100, None, 900, false, None),
            (100, Some(1_100), 900, false, None),
            (100, Some(1_900), 900, false, Some(900)),
            (1 << 20, None, 900, true, None),
            (1 << 20, Some(1_968), 900, false, Some(1_960)),
            (1 << 20, Some(1_967), 900, true, Some(1_959)),
            (1 << 20, Some(1_990), 72, true, Some(1_988)),
            (1 << 20, Some(2_000), 0, false, Some(2_000)),
        ] {
            let sizes = LogSizes::default();
            (0..=2_005).for_each(|index| sizes.push(index, entry_bytes));
            let compaction = Compaction {
                sizes,
                kept_entries: 1_000,
                min_free: 64 << 20,
            };
            let progress = Progress {
                applied: Some(2_000),
                snapshot,
                purged: None,
                free: Some(free_mib << 20),
            };

            assert_eq!(
                compaction.needs_snapshot(progress),
                needs_snapshot,
                "{progress:?}"
            );
            assert_eq!(compaction.purge_up_to(progress), purge, "{progress:?}");
        }
    }
}
