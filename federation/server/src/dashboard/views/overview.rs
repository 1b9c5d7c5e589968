//! The overview: problems, clusters and recent events. Also the summary that every page shows.

use std::collections::BTreeMap;

use federation_health::{HealthState, Severity};
use federation_model::cluster::LEASE_MILLIS;
use federation_model::edge::Security;
use federation_model::graph::TimeRange;
use federation_model::traffic::{Figures, Rates, TrafficReport};
use federation_model::{Cluster, ClusterId, Lease, Traffic};
use serde::Serialize;

use super::calls::{UnavailableImport, unavailable_imports};
use super::capacity::{Coverage, Shortage};
use super::drains::{ActiveDrain, drains};
use super::problems::{HealthSummary, ProblemRow, problems, severity_of};
use super::services::count;
use super::timeline::{self, Entry, Event};
use crate::dashboard::snapshot::DashboardSnapshot;

/// Number of recent events.
const MAX_EVENTS: usize = 8;
/// Maximum number of services that the loss of one cluster names.
const MAX_NAMED_SERVICES: usize = 3;

#[derive(Debug, Serialize)]
pub(super) struct Overview {
    clusterset: String,
    /// Worst first.
    problems: Vec<ProblemRow>,
    revision: u64,
    server: u64,
    leader: Option<u64>,
    term: u64,
    servers: usize,
    servers_silent: usize,
    services: usize,
    services_down: usize,
    services_weak: usize,
    exports: u32,
    /// All edges of the service graph within the last minute.
    calls: Figures,
    /// Their calls are not counted.
    unavailable: Vec<UnavailableImport>,
    /// Their rates per minute, by the part of the path that has mTLS.
    security: BTreeMap<Security, f64>,
    clusters: Vec<ClusterRow>,
    /// The latest first.
    events: Vec<Event>,
    /// The latest incidents and operators' actions.
    entries: Vec<Entry>,
    drains: Vec<ActiveDrain>,
    losses: LossSummary,
}

/// The clusters whose loss the others could not absorb.
#[derive(Debug, Serialize)]
struct LossSummary {
    #[serde(flatten)]
    coverage: Coverage,
    clusters: Vec<LossRow>,
}

#[derive(Debug, Serialize)]
struct LossRow {
    cluster: ClusterId,
    /// Number of services whose load the other clusters could not take.
    count: usize,
    /// The first of these services.
    services: Vec<String>,
}

/// The state of a cluster, worst first. The serialized names are part of the API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ClusterState {
    /// The lease has expired: its agent sends no heartbeats.
    #[serde(rename = "lost")]
    Disconnected,
    /// An operator drains it.
    Drained,
    #[serde(rename = "well")]
    Healthy,
}

/// One cluster.
#[derive(Debug, Serialize)]
struct ClusterRow {
    id: String,
    standing: ClusterState,
    /// The highest severity of the problems that it causes.
    severity: Option<Severity>,
    region: Option<String>,
    zone: Option<String>,
    /// Time of the last heartbeat.
    heard: u64,
    exports: u32,
    ready: u32,
    total: u32,
    /// Share of its normal traffic, in percent.
    traffic: u8,
    /// The target of a drain in progress, in percent.
    traffic_to: Option<u8>,
    /// Number of addresses for other clusters.
    gateways: usize,
    /// Number of gateways that are connected to its agent, if that is known.
    running_gateways: Option<usize>,
    /// The calls of its clients within the last minute.
    calls: Figures,
    version: Option<String>,
}

/// Shown on every page.
#[derive(Debug, Serialize)]
pub(super) struct Summary {
    clusterset: String,
    server: u64,
    clusters: Vec<ClusterStatus>,
    health: HealthSummary,
    grafana: Option<String>,
}

/// The state of one cluster.
#[derive(Debug, Serialize)]
struct ClusterStatus {
    id: String,
    region: Option<String>,
    standing: ClusterState,
    /// The highest severity of the problems that it causes.
    severity: Option<Severity>,
}

impl ClusterState {
    pub(super) fn of(cluster: &Cluster) -> Self {
        match (&cluster.lease, cluster.traffic) {
            (Lease::Expired { .. }, _) => Self::Disconnected,
            (_, Traffic::ALL) => Self::Healthy,
            _ => Self::Drained,
        }
    }
}

/// Time of the last heartbeat; for a disconnected cluster, when its lease expired.
pub(super) fn last_heartbeat(cluster: &Cluster) -> u64 {
    match cluster.lease {
        Lease::Held { until, .. } => until.0.saturating_sub(LEASE_MILLIS),
        Lease::Expired { at } => at.0,
    }
}

pub(super) fn summary(snapshot: &DashboardSnapshot) -> Summary {
    let cluster_status = |cluster: &Cluster| ClusterStatus {
        id: cluster.id.to_string(),
        region: cluster.region.as_ref().map(ToString::to_string),
        standing: ClusterState::of(cluster),
        severity: severity_of(snapshot, &cluster.id),
    };

    let mut clusters: Vec<ClusterStatus> = snapshot.state.clusters().map(cluster_status).collect();
    clusters.sort_by(|a, b| (&a.region, &a.id).cmp(&(&b.region, &b.id)));

    Summary {
        clusterset: snapshot.server.clusterset.clone(),
        server: snapshot.raft.leadership.me.0,
        clusters,
        health: HealthSummary::of(snapshot),
        grafana: snapshot.server.grafana.clone(),
    }
}

pub(super) fn overview(snapshot: &DashboardSnapshot) -> Overview {
    let catalog = snapshot.catalog();
    let edges = snapshot.past.rates().edges(TimeRange::MINUTE, snapshot.now);
    let totals = Totals::new(&edges);

    let mut clusters: Vec<ClusterRow> = snapshot
        .state
        .clusters()
        .map(|cluster| cluster_row(snapshot, cluster, &totals))
        .collect();

    clusters.sort_by(|a, b| (a.standing, &a.region, &a.id).cmp(&(b.standing, &b.region, &b.id)));
    let mut events = timeline::events(&snapshot.state);
    let mut entries = timeline::entries(snapshot, &events);
    entries.truncate(MAX_EVENTS);
    events.reverse();
    events.truncate(MAX_EVENTS);

    let unreachable_servers = snapshot
        .member_answers
        .values()
        .filter(|answer| answer.is_err())
        .count();

    Overview {
        clusterset: snapshot.server.clusterset.clone(),
        problems: problems(snapshot),
        revision: snapshot.raft.revision.0,
        server: snapshot.raft.leadership.me.0,
        leader: snapshot.raft.leadership.leader.map(|leader| leader.0),
        term: snapshot.raft.leadership.term,
        servers: snapshot.raft.members.len(),
        servers_silent: unreachable_servers,
        services: catalog.services.len(),
        services_down: count(snapshot, HealthState::Down),
        services_weak: count(snapshot, HealthState::Degraded),
        exports: catalog
            .clusters_by_id
            .values()
            .fold(0, |sum, summary| sum.saturating_add(summary.exports)),
        calls: totals.all.figures(),
        unavailable: unavailable_imports(snapshot),
        security: totals
            .by_security
            .iter()
            .map(|(security, rates)| (*security, rates.figures().per_minute))
            .collect(),
        clusters,
        events,
        entries,
        drains: drains(snapshot, |_, _| true),
        losses: summarize_losses(snapshot),
    }
}

fn summarize_losses(snapshot: &DashboardSnapshot) -> LossSummary {
    let row = |(cluster, shortages): (&ClusterId, &Vec<Shortage>)| LossRow {
        cluster: cluster.clone(),
        count: shortages.len(),
        services: shortages
            .iter()
            .take(MAX_NAMED_SERVICES)
            .map(|it| it.service.clone())
            .collect(),
    };

    let losses = snapshot.losses();
    LossSummary {
        coverage: losses.coverage,
        clusters: losses.shortages.iter().map(row).collect(),
    }
}

#[derive(Default)]
struct Totals<'a> {
    all: Rates,
    by_security: BTreeMap<Security, Rates>,
    by_client: BTreeMap<Option<&'a ClusterId>, Rates>,
}

impl<'a> Totals<'a> {
    fn new(clusters: &'a [TrafficReport]) -> Self {
        let mut totals = Self::default();
        for (edge, stats, interval_ms) in federation_model::graph::all_edges(clusters) {
            totals.all.add(stats, interval_ms);

            // A client without a certificate counts for the cluster of its server.
            let client = edge
                .source
                .cluster
                .as_ref()
                .or(edge.destination.cluster.as_ref());

            totals
                .by_client
                .entry(client)
                .or_default()
                .add(stats, interval_ms);

            totals
                .by_security
                .entry(edge.security)
                .or_default()
                .add(stats, interval_ms);
        }

        totals
    }
}

fn cluster_row(snapshot: &DashboardSnapshot, cluster: &Cluster, totals: &Totals<'_>) -> ClusterRow {
    let summary = snapshot
        .catalog()
        .clusters_by_id
        .get(&cluster.id)
        .copied()
        .unwrap_or_default();

    let drain = snapshot.state.drains().get(&cluster.id);
    ClusterRow {
        id: cluster.id.to_string(),
        standing: ClusterState::of(cluster),
        severity: severity_of(snapshot, &cluster.id),
        region: cluster.region.as_ref().map(ToString::to_string),
        zone: cluster.zone.as_ref().map(ToString::to_string),
        heard: last_heartbeat(cluster),
        exports: summary.exports,
        ready: summary.ready,
        total: summary.total,
        traffic: cluster.traffic.get(),
        traffic_to: drain
            .map(|drain| drain.to.get())
            .filter(|to| *to != cluster.traffic.get()),
        gateways: cluster.gateways.len(),
        running_gateways: snapshot.live.of(&cluster.id).map(|it| {
            it.gateways
                .values()
                .filter(|gateway| gateway.connected)
                .count()
        }),
        calls: totals
            .by_client
            .get(&Some(&cluster.id))
            .map(Rates::figures)
            .unwrap_or_default(),
        version: snapshot.agent_version(&cluster.id),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dashboard::test_state::TestState;

    #[test]
    fn clusters_with_problems_come_first() {
        let mut clusterset = TestState::new(&["a", "b", "c"]);
        clusterset.drain("b", 40).disconnect("c");

        let overview = overview(&clusterset.snapshot());
        let order: Vec<(&str, ClusterState, u8)> = overview
            .clusters
            .iter()
            .map(|cluster_row| {
                (
                    cluster_row.id.as_str(),
                    cluster_row.standing,
                    cluster_row.traffic,
                )
            })
            .collect();

        assert_eq!(
            order,
            [
                ("c", ClusterState::Disconnected, 100),
                ("b", ClusterState::Drained, 40),
                ("a", ClusterState::Healthy, 100)
            ]
        );
    }
}
