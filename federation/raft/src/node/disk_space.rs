//! Watches the free disk space. A failed write stops the server for good, so it stops writing
//! before the disk is full.

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::membership::MembershipManager;
use super::{Leadership, MembershipError};
use crate::peer::wire::{MembershipRefusal, MembershipRequest};
use crate::store::engine::free_bytes;
use crate::types::Raft;

/// Interval between two measurements.
const INTERVAL: Duration = Duration::from_millis(500);

type Measure = dyn Fn() -> io::Result<u64> + Send + Sync;

/// Measures the free space of a server's disk, and knows how much it must have. Cheap to clone.
#[derive(Clone)]
pub struct DiskSpace {
    measure: Arc<Measure>,
    pub(super) min_free: u64,
}

impl DiskSpace {
    /// Measures the file system of `dir`. The server stops writing when less than `min_free` bytes
    /// are free.
    #[must_use]
    pub fn of(dir: &Path, min_free: u64) -> Self {
        let dir = dir.to_owned();
        Self::measured_by(min_free, move || free_bytes(&dir))
    }

    /// Measures with `measure`, which returns the free bytes and must not block.
    pub fn measured_by(
        min_free: u64,
        measure: impl Fn() -> io::Result<u64> + Send + Sync + 'static,
    ) -> Self {
        Self {
            measure: Arc::new(measure),
            min_free,
        }
    }

    fn free(&self) -> io::Result<u64> {
        (self.measure)()
    }
}

impl fmt::Debug for DiskSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiskSpace").finish_non_exhaustive()
    }
}

/// The result of the last measurement.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskStatus {
    /// Free bytes; `None` before the first measurement.
    pub free: Option<u64>,
    /// Whether the disk is nearly full. The server then does not lead and takes no entries, but
    /// still serves reads.
    pub low: bool,
}

impl DiskStatus {
    /// The status after a measurement. It becomes low below `min_free`, and recovers only at 5/4 of
    /// it, so that it does not change with every entry.
    fn measured(self, free: u64, min_free: u64) -> Self {
        let enough = if self.low {
            min_free.saturating_add(min_free / 4)
        } else {
            min_free
        };

        Self {
            free: Some(free),
            low: free < enough,
        }
    }
}

/// Measures the disk space until the server stops. A leader with a nearly full disk transfers
/// leadership.
pub(super) async fn run(
    disk_space: DiskSpace,
    raft: Raft,
    status: watch::Sender<DiskStatus>,
    manager: MembershipManager,
    mut leadership: watch::Receiver<Leadership>,
) {
    let mut last_failure = None;
    let mut unmeasured = false;
    let min_free = disk_space.min_free;
    let mut last_purged = None;

    loop {
        let before = *status.borrow();
        // After a purge, `min_free` is enough: the log has no more space to return.
        let purged = raft.metrics().borrow().purged;
        let baseline = if purged == last_purged {
            before
        } else {
            DiskStatus::default()
        };
        last_purged = purged;

        let measured = disk_space.free();
        if let Err(error) = &measured
            && !unmeasured
        {
            tracing::warn!(%error, "free disk space cannot be measured; a full disk will stop this server");
        }
        unmeasured = measured.is_err();
        let now = measured.map_or(before, |free| baseline.measured(free, min_free));
        if now.low != before.low {
            let free = now.free.unwrap_or(0);

            if now.low {
                tracing::error!(
                    free,
                    min_free,
                    "disk is nearly full; this server rejects writes"
                );
            } else {
                tracing::info!(free, "disk has enough free space again");
            }
        }
        status.send_if_modified(|present| std::mem::replace(present, now) != now);
        if now.low && leadership.borrow().is_leader() {
            let transferred = manager
                .handle(MembershipRequest::Transfer { to: None })
                .await;
            log_failure(&mut last_failure, transferred.err());
        }
        let raft_stopped = leadership.wait_for(|_| false);
        if tokio::time::timeout(INTERVAL, raft_stopped).await.is_ok() {
            return;
        }
    }
}

/// Logs why the leadership was not transferred, but only when the reason changes.
fn log_failure(last: &mut Option<MembershipError>, refusal: Option<MembershipRefusal>) {
    let failure = match refusal {
        Some(MembershipRefusal::Refused(error)) => Some(error),
        Some(MembershipRefusal::NotLeader) | None => None,
    };

    if *last != failure {
        if let Some(error) = &failure {
            tracing::warn!(%error, "disk of the leader is nearly full, and no other server can lead; writes fail");
        }
        *last = failure;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_disk_recovers_with_a_quarter_more_space() {
        let mut status = DiskStatus::default();
        for (free, low) in [
            (100, false),
            (99, true),
            (100, true),
            (124, true),
            (125, false),
            (100, false),
            (0, true),
        ] {
            status = status.measured(free, 100);
            assert_eq!(
                status,
                DiskStatus {
                    free: Some(free),
                    low
                }
            );
        }
    }

    #[test]
    fn free_space_of_a_directory_is_measured() {
        let dir = tempfile::tempdir().unwrap();
        assert!(DiskSpace::of(dir.path(), 0).free().unwrap() > 0);
        assert!(DiskSpace::of(&dir.path().join("absent"), 0).free().is_err());
    }
}
