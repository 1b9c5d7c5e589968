//! The state behind [`LiveMeasurements`](super::LiveMeasurements), without locks and connections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use federation_health::measurements::{ClusterSignals, Measurements};
use federation_kit::long_link::stall_time;
use federation_model::traffic::TrafficStats;
use federation_model::{
    Cluster, ClusterId, FailoverInputs, Lease, Rate, ServerId, ServiceId, State, UnixMillis,
};
use tokio::time::Instant;

/// Measurements are ignored after this time. Agents report at least every 5 seconds.
const MEASUREMENT_LIFETIME: Duration = Duration::from_secs(20);
/// The demand in a report is ignored after this time, so that a lost cluster frees its room.
const DEMAND_LIFETIME: Duration = Duration::from_secs(15);
/// A target that accepts connections again within this time is not reported: its endpoints were
/// replaced.
const TARGET_GRACE: Duration = Duration::from_secs(1);
/// On a LAN, an agent may be disconnected for this time without being reported, because it changes
/// to another server.
pub(super) const RECONNECT_GRACE: Duration = Duration::from_secs(1);
/// A server that has sent no update for this time has no connected agents.
pub(super) const SERVER_LIFETIME: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(super) struct Live {
    pub(super) clusters: BTreeMap<ClusterId, LiveCluster>,
    /// Number of streams of the agents that are connected to this server.
    pub(super) connected: BTreeMap<ClusterId, u32>,
    /// The agents that are connected to other servers, as of their last update.
    pub(super) servers: BTreeMap<ServerId, (Instant, BTreeSet<ClusterId>)>,
    /// When each agent was connected last.
    pub(super) last_connected: BTreeMap<ClusterId, Instant>,
    /// Reports that the other servers do not have yet.
    pub(super) unshared: BTreeMap<ClusterId, Vec<Arc<Measurements>>>,
}

#[derive(Debug)]
pub(super) struct LiveCluster {
    pub(super) measurements: Arc<Measurements>,
    pub(super) received_at: Instant,
    /// The last calls to each service, if they had failures.
    pub(super) failing_calls: BTreeMap<ServiceId, (TrafficStats, Instant)>,
}

impl LiveCluster {
    /// `None` if it is outdated.
    pub(super) fn demand(&self) -> Option<&BTreeMap<ServiceId, Rate>> {
        if self.received_at.elapsed() < DEMAND_LIFETIME {
            Some(&self.measurements.demand)
        } else {
            None
        }
    }
}

impl Live {
    pub(super) fn record(&mut self, cluster: &ClusterId, measurements: &Arc<Measurements>) {
        let now = Instant::now();
        let has_recovered = |before: &LiveCluster| {
            measurements
                .inputs
                .recovered(&before.measurements.inputs)
                .next()
                .is_some()
        };

        // After the recovery of a link, the next calls show whether they succeed.
        let before = self
            .clusters
            .remove(cluster)
            .filter(|before| !has_recovered(before));
        let mut failing_calls = before
            .map(|before| before.failing_calls)
            .unwrap_or_default();
        failing_calls.retain(|_, (calls, at)| now.duration_since(*at) < calls.failure_lifetime());

        for (service, calls) in measurements.traffic.by_service() {
            if calls.failure().is_some() {
                failing_calls.insert(service.clone(), (calls, now));
            } else if calls.calls() > 0 {
                failing_calls.remove(service);
            }
        }

        let live = LiveCluster {
            measurements: Arc::clone(measurements),
            received_at: now,
            failing_calls,
        };
        self.clusters.insert(cluster.clone(), live);
    }

    pub(super) fn current(&self, cluster: &ClusterId) -> Option<&LiveCluster> {
        self.clusters
            .get(cluster)
            .filter(|live| live.received_at.elapsed() < MEASUREMENT_LIFETIME)
    }

    /// Whether the agent has a stream to any server.
    pub(super) fn is_connected(&self, cluster: &ClusterId) -> bool {
        let has_it = |(at, clusters): &(Instant, BTreeSet<ClusterId>)| {
            at.elapsed() < SERVER_LIFETIME && clusters.contains(cluster)
        };
        self.connected.contains_key(cluster) || self.servers.values().any(has_it)
    }

    /// Recent measurements stay, because they can arrive before the registration is applied.
    pub(super) fn forget_removed_clusters(&mut self, state: &State) {
        self.clusters.retain(|id, it| {
            state.cluster(id).is_some() || it.received_at.elapsed() < MEASUREMENT_LIFETIME
        });
        self.last_connected
            .retain(|id, _| state.cluster(id).is_some());
        self.servers
            .retain(|_, (at, _)| at.elapsed() < SERVER_LIFETIME);
    }

    pub(super) fn update_connections(&mut self) {
        let now = Instant::now();
        let others = self
            .servers
            .values()
            .filter(|(at, _)| at.elapsed() < SERVER_LIFETIME);

        let connected = self
            .connected
            .keys()
            .chain(others.flat_map(|(_, clusters)| clusters));
        self.last_connected
            .extend(connected.map(|cluster| (cluster.clone(), now)));
    }

    pub(super) fn signals(
        &self,
        state: &State,
        cluster: &Cluster,
        now: UnixMillis,
        connections_known: bool,
    ) -> ClusterSignals {
        let live = self.current(&cluster.id);
        let ago = |time: Duration| {
            UnixMillis(
                now.0
                    .saturating_sub(u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
            )
        };

        let replicated = || state.failover_inputs().get(&cluster.id).cloned();
        let inputs = live
            .map(|live| Arc::clone(&live.measurements.inputs))
            .or_else(replicated)
            .unwrap_or_default();

        let disconnected = || {
            let since = self.last_connected.get(&cluster.id)?;
            if connections_known && since.elapsed() > reconnect_grace(&inputs) {
                Some(ago(since.elapsed()))
            } else {
                None
            }
        };

        let mut failing_targets: BTreeMap<ServiceId, BTreeMap<ClusterId, UnixMillis>> =
            BTreeMap::new();

        if let Some(live) = live {
            for ((service, target), millis) in &live.measurements.failing_targets {
                let failing = live.received_at.elapsed() + Duration::from_millis(*millis);
                if failing >= TARGET_GRACE {
                    failing_targets
                        .entry(service.clone())
                        .or_default()
                        .insert(target.clone(), ago(failing));
                }
            }
        }

        ClusterSignals {
            disconnected_since: match cluster.lease {
                Lease::Expired { at } => Some(at),
                Lease::Held { .. } => disconnected(),
            },
            inputs,
            gateways_stopped: live.is_some_and(|live| live.measurements.gateways_stopped()),
            failing_calls: live
                .into_iter()
                .flat_map(|live| &live.failing_calls)
                .filter(|(_, (calls, at))| at.elapsed() < calls.failure_lifetime())
                .map(|(service, (calls, _))| (service.clone(), calls.clone()))
                .collect(),
            failing_targets,
            withdrawn: BTreeSet::new(),
            denials: live
                .map(|live| live.measurements.diagnostics.denials.clone())
                .unwrap_or_default(),
            rejecting_proxies: live
                .into_iter()
                .flat_map(|live| &live.measurements.proxies)
                .filter_map(|(name, proxy)| Some((name.clone(), proxy.problem.clone()?)))
                .collect(),
            failures: live
                .map(|live| live.measurements.failures.clone())
                .unwrap_or_default(),
            ignored: live
                .map(|live| live.measurements.diagnostics.ignored.clone())
                .unwrap_or_default(),
            policy_problems: live
                .map(|live| live.measurements.policy_problems.clone())
                .unwrap_or_default(),
            pods_without_sidecar: live
                .map(|live| live.measurements.pods_without_sidecar.clone())
                .unwrap_or_default(),
        }
    }
}

/// The agent's next server can be as distant as the most distant cluster.
fn reconnect_grace(inputs: &FailoverInputs) -> Duration {
    let micros = inputs
        .links
        .values()
        .filter_map(|link| Some(link.round_trip?.p50.micros()))
        .max();
    RECONNECT_GRACE + stall_time(Duration::from_micros(micros.unwrap_or(0).into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn measurements_of_a_removed_cluster_are_forgotten() {
        let cluster: ClusterId = "ci".parse().unwrap();
        let mut live = Live::default();
        live.record(&cluster, &Arc::default());
        live.last_connected.insert(cluster, Instant::now());

        tokio::time::advance(MEASUREMENT_LIFETIME).await;
        live.forget_removed_clusters(&State::default());
        assert!(live.clusters.is_empty() && live.last_connected.is_empty());
    }
}
