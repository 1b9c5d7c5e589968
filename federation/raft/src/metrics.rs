//! Latency of the disk and of commits.

use federation_model::UnixMillis;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

/// Metrics of one server. Clones share their values.
#[derive(Debug, Clone)]
pub struct Metrics {
    /// Seconds per flush of the log.
    pub(crate) flush: Histogram,
    /// Seconds from proposal to commit, for entries that this server proposed as leader.
    pub(crate) commit: Histogram,
    /// Commands in those entries. Divided by the number of entries, this shows how well commits are
    /// grouped.
    pub(crate) changes: Counter,
    /// Seconds to apply a group of committed entries.
    pub(crate) apply: Histogram,
    /// When the last batch in the last snapshot was proposed, in seconds since the Unix epoch.
    pub(crate) snapshot: Gauge,
}

impl Default for Metrics {
    /// Buckets from 100 microseconds to 13 seconds.
    fn default() -> Self {
        let histogram = || Histogram::new(exponential_buckets(0.000_1, 2.0, 18));
        Self {
            flush: histogram(),
            commit: histogram(),
            changes: Counter::default(),
            apply: histogram(),
            snapshot: Gauge::default(),
        }
    }
}

impl Metrics {
    /// Records that a snapshot holds batches up to `at`.
    pub(crate) fn snapshot_of(&self, at: UnixMillis) {
        self.snapshot
            .set(i64::try_from(at.0 / 1_000).unwrap_or(i64::MAX));
    }

    /// Registers all metrics under the prefix `raft`.
    pub fn register(registry: &mut Registry) -> Self {
        let this = Self::default();
        let raft = registry.sub_registry_with_prefix("raft");
        raft.register_with_unit(
            "flush",
            "Time to flush the Raft log to disk",
            Unit::Seconds,
            this.flush.clone(),
        );

        raft.register_with_unit(
            "commit",
            "Time from the proposal of an entry to its commit, measured by the leader",
            Unit::Seconds,
            this.commit.clone(),
        );

        raft.register(
            "committed_changes",
            "Changes in the entries that this server committed as leader",
            this.changes.clone(),
        );

        raft.register_with_unit(
            "apply",
            "Time to apply committed entries to the catalog",
            Unit::Seconds,
            this.apply.clone(),
        );

        raft.register_with_unit(
            "snapshot_timestamp",
            "When the last change in this server's snapshot was proposed, by the leader's clock",
            Unit::Seconds,
            this.snapshot.clone(),
        );
        this
    }
}
