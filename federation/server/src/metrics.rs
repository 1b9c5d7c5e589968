//! Metrics of the server. Label values come from fixed sets or are IDs of registered clusters.

mod clusters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use federation_kit::grpc::HandshakeMetrics;
use federation_model::Cluster;
use federation_raft::{JoinState, MemberRole, Node};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::{Registry, Unit};

pub use self::clusters::ClusterCollector;
use crate::services::{Lag, WatchLags};

/// A lease with less than this left, in milliseconds, has missed two reports of its agent.
const LATE_MILLIS: u64 = 4_000;

/// Counters of the services. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Metrics {
    refused: Family<[(&'static str, &'static str); 1], Counter>,
    fetched_bundles: Family<[(&'static str, &'static str); 1], Counter>,
    /// The refusal reasons counted so far.
    reasons: Arc<Mutex<BTreeSet<&'static str>>>,
    /// Open watch streams.
    pub watchers: Gauge,
    /// Open publish streams.
    pub publishers: Gauge,
    /// Bytes sent to watchers, including gRPC headers.
    pub watch_sent: Counter,
    /// Commands of agents and operators, committed or rejected.
    pub commands: Counter,
    /// Memory use in bytes.
    pub resident: Gauge<u64, AtomicU64>,
    /// 1 while memory use exceeds the limit.
    pub memory_pressure: Gauge,
}

/// TLS handshake metrics of each port.
#[derive(Debug, Clone, Default)]
pub struct PortMetrics {
    /// The API port.
    pub api: HandshakeMetrics,
    /// The Raft port.
    pub raft: HandshakeMetrics,
    /// The bundle endpoint.
    pub bundles: HandshakeMetrics,
    /// The dashboard's port.
    pub dashboard: HandshakeMetrics,
}

impl Metrics {
    /// Registers the metrics that need no Raft node, under `isthmus_`.
    pub fn register(registry: &mut Registry) -> (Self, PortMetrics) {
        let metrics = Self::default();
        let ours = registry.sub_registry_with_prefix("isthmus");
        ours.register(
            "refused",
            "Rejected requests and changes, by reason",
            metrics.refused.clone(),
        );

        let fetched = "Fetches of the bundles of federated trust domains, by outcome";
        ours.register(
            "foreign_bundle_fetches",
            fetched,
            metrics.fetched_bundles.clone(),
        );

        ours.register("watchers", "Open watch streams", metrics.watchers.clone());
        ours.register(
            "publishers",
            "Open publish streams",
            metrics.publishers.clone(),
        );

        let sent = "Size of the messages sent to watchers, including gRPC headers";
        ours.register_with_unit("watch_sent", sent, Unit::Bytes, metrics.watch_sent.clone());

        ours.register(
            "commands",
            "Commands of agents and operators",
            metrics.commands.clone(),
        );

        ours.register_with_unit(
            "resident_memory",
            "Resident memory",
            Unit::Bytes,
            metrics.resident.clone(),
        );

        let pressure = metrics.memory_pressure.clone();
        ours.register(
            "memory_pressure",
            "1 while memory use exceeds the limit",
            pressure,
        );

        let api = HandshakeMetrics::register(ours.sub_registry_with_prefix("api"));
        let raft = HandshakeMetrics::register(ours.sub_registry_with_prefix("raft"));
        let bundles = HandshakeMetrics::register(ours.sub_registry_with_prefix("bundle_endpoint"));
        let dashboard = HandshakeMetrics::register(ours.sub_registry_with_prefix("dashboard"));

        (
            metrics,
            PortMetrics {
                api,
                raft,
                bundles,
                dashboard,
            },
        )
    }

    /// Counts a refusal. `reason` must be from a fixed set.
    pub fn count_refusal(&self, reason: &'static str) {
        self.refused.get_or_create(&[("reason", reason)]).inc();
        self.reasons
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(reason);
    }

    /// Counts a fetch of a bundle. `outcome` is `ok` or the reason of the error.
    pub fn count_fetch(&self, outcome: &'static str) {
        self.fetched_bundles
            .get_or_create(&[("outcome", outcome)])
            .inc();
    }

    /// Number of fetches with this outcome.
    #[must_use]
    pub fn fetch_count(&self, outcome: &'static str) -> u64 {
        self.fetched_bundles
            .get_or_create(&[("outcome", outcome)])
            .get()
    }

    /// Number of refusals by reason.
    #[must_use]
    pub fn refusal_counts(&self) -> BTreeMap<&'static str, u64> {
        let reasons = self.reasons.lock().unwrap_or_else(PoisonError::into_inner);
        reasons
            .iter()
            .map(|reason| (*reason, self.refusal_count(reason)))
            .collect()
    }

    /// Number of refusals for `reason`.
    #[must_use]
    pub fn refusal_count(&self, reason: &'static str) -> u64 {
        self.refused.get_or_create(&[("reason", reason)]).get()
    }
}

/// Raft and catalog metrics, read at each scrape.
#[derive(Debug)]
pub struct NodeCollector(pub Node);

impl Collector for NodeCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let status = self.0.status();
        let gauge = |value: u64| ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
        let now = self.0.last_batch_at();

        let (clusters, alive, expiring, exports) = self.0.read(|state, _| {
            let held = |cluster: &&Cluster| cluster.lease.is_held();
            let expires_soon = |cluster: &&Cluster| cluster.lease.expires_within(LATE_MILLIS, now);
            let count =
                |filter: &dyn Fn(&&Cluster) -> bool| state.clusters().filter(filter).count();

            (
                state.clusters().count(),
                count(&held),
                count(&expires_soon),
                state.exports().count(),
            )
        });

        let count = |value: usize| u64::try_from(value).unwrap_or(u64::MAX);
        let is_member = *self.0.join_state().borrow() == JoinState::Member;

        let voters = || {
            status
                .members
                .iter()
                .filter(|member| member.role != MemberRole::Learner)
        };

        let is_voter = voters().any(|member| member.id == status.leadership.me);

        let metrics = [
            (
                "isthmus_raft_takes_part",
                "1 if this server is a member, 0 if it waits to be added or has lost its data",
                u64::from(is_member),
            ),
            (
                "isthmus_raft_voters",
                "Voters known to this server",
                count(voters().count()),
            ),
            (
                "isthmus_raft_votes",
                "1 if this server is a voter",
                u64::from(is_voter),
            ),
            ("isthmus_raft_term", "Raft term", status.leadership.term),
            (
                "isthmus_raft_is_leader",
                "1 if this server is the leader",
                u64::from(status.leadership.is_leader()),
            ),
            (
                "isthmus_raft_has_leader",
                "1 if this server knows a leader",
                u64::from(status.leadership.leader.is_some()),
            ),
            (
                "isthmus_raft_applied_revision",
                "Last applied revision",
                status.revision.0,
            ),
            (
                "isthmus_raft_last_log_index",
                "Index of the last log entry",
                status.last_log_index,
            ),
            (
                "isthmus_raft_snapshot_index",
                "Index of the last entry in the snapshot",
                status.snapshot_index,
            ),
            ("isthmus_clusters", "Registered clusters", count(clusters)),
            (
                "isthmus_clusters_alive",
                "Registered clusters with a valid lease",
                count(alive),
            ),
            (
                "isthmus_leases_ending",
                "Valid leases whose renewal is late",
                count(expiring),
            ),
            ("isthmus_exports", "Exports in the catalog", count(exports)),
        ];

        for (name, help, value) in metrics {
            let metric = gauge(value);
            metric.encode(encoder.encode_descriptor(name, help, None, metric.metric_type())?)?;
        }

        let name = "isthmus_raft_round_trip";
        let help = "Round trip to another server that answers";
        let mut family =
            encoder.encode_descriptor(name, help, Some(&Unit::Seconds), MetricType::Gauge)?;
        for (peer, round_trip) in &status.round_trips {
            ConstGauge::new(round_trip.as_secs_f64())
                .encode(family.encode_family(&[("peer", peer.0)])?)?;
        }

        let disk_status = *self.0.disk_status().borrow();
        if let Some(free) = disk_status.free {
            let name = "isthmus_raft_disk_free_bytes";
            let help = "Free space on the disk of the data directory";
            let free = gauge(free);
            free.encode(encoder.encode_descriptor(name, help, None, free.metric_type())?)?;
        }

        let disk_full = gauge(u64::from(disk_status.low));
        let name = "isthmus_raft_disk_full";
        let help = "1 if free disk space is below the minimum: the server rejects writes";

        disk_full.encode(encoder.encode_descriptor(
            name,
            help,
            None,
            disk_full.metric_type(),
        )?)?;

        let disk = gauge(status.disk_bytes);
        let name = "isthmus_raft_disk";
        let help = "Disk use of the log and the snapshot";

        disk.encode(encoder.encode_descriptor(
            name,
            help,
            Some(&Unit::Bytes),
            disk.metric_type(),
        )?)
    }
}

/// Lag of the watch streams of each registered cluster.
#[derive(Debug)]
pub struct WatchCollector(pub Node, pub Arc<WatchLags>);

impl Collector for WatchCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let now = self.0.last_batch_at();
        let lags = self
            .0
            .read(|state, changes| self.1.now(state, changes, now));
        let queue: fn(&Lag) -> f64 = |lag| lag.queue as f64;

        let metrics = [
            (
                "isthmus_watch_queue",
                "Changes not yet processed for a cluster's watch stream",
                None,
                queue,
            ),
            (
                "isthmus_watch_lag_revisions",
                "Revisions that a cluster's watch stream lags behind",
                None,
                |lag| lag.revisions as f64,
            ),
            (
                "isthmus_watch_lag",
                "Age of the oldest change not yet processed for a cluster's watch stream",
                Some(&Unit::Seconds),
                |lag| Duration::from_millis(lag.millis).as_secs_f64(),
            ),
        ];

        for (name, help, unit, value) in metrics {
            let mut family = encoder.encode_descriptor(name, help, unit, MetricType::Gauge)?;
            for (cluster, lag) in &lags {
                ConstGauge::new(value(lag))
                    .encode(family.encode_family(&[("cluster", cluster.as_str())])?)?;
            }
        }

        Ok(())
    }
}
