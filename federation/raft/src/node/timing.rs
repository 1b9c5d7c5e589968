//! Raft's timeouts and snapshot intervals.

use openraft::{Config, SnapshotPolicy};

/// Log entries between snapshots.
const SNAPSHOT_EVERY: u64 = 5_000;
/// Log entries kept after a snapshot, for followers that lag a little.
const KEEP: u64 = 1_000;
/// Bytes of a snapshot per message.
const CHUNK_BYTES: u64 = 1024 * 1024;

/// Raft's timeouts on a LAN. A follower asks for an election if it receives nothing for
/// `election_max` plus a random time between `election_min` and `election_max`. On a long link, it
/// waits several round trips longer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Milliseconds between heartbeats.
    pub heartbeat_millis: u64,
    /// Shortest election timeout, in milliseconds.
    pub election_min_millis: u64,
    /// Longest election timeout, in milliseconds; also the duration of the leader's lease.
    pub election_max_millis: u64,
    /// Log entries between snapshots.
    pub snapshot_every: u64,
}

impl Default for Timing {
    /// On a LAN, a failed leader is replaced within 1.5 seconds: 500 ms of lease, and an election
    /// timeout of 300 to 500 ms. `examples/failover.rs` measures this.
    fn default() -> Self {
        Self {
            heartbeat_millis: 200,
            election_min_millis: 300,
            election_max_millis: 500,
            snapshot_every: SNAPSHOT_EVERY,
        }
    }
}

impl Timing {
    /// Maximum number of entries that stay in the log after a snapshot.
    pub(super) fn kept_entries(self) -> u64 {
        KEEP.min(self.snapshot_every)
    }

    pub(crate) fn config(self, clusterset: &str) -> Result<Config, Box<openraft::ConfigError>> {
        Config {
            cluster_name: clusterset.to_owned(),
            heartbeat_interval: self.heartbeat_millis,
            election_timeout_min: self.election_min_millis,
            election_timeout_max: self.election_max_millis,
            // `election.rs` starts the elections.
            enable_elect: false,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            replication_lag_threshold: self.snapshot_every.saturating_mul(2),
            snapshot_max_chunk_size: CHUNK_BYTES,
            // `compaction.rs` starts the purges.
            max_in_snapshot_log_to_keep: u64::MAX,
            ..Config::default()
        }
        .validate()
        .map_err(Box::new)
    }
}
