//! The map: live traffic and planned routing between clusters, or of one cluster with its details.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use federation_health::Severity;
use federation_model::{Cluster, ClusterId, Connectivity, Region};
use serde::Serialize;

use super::calls::sums;
use super::latency::{indirect_path, present};
use super::overview::{ClusterState, last_heartbeat};
use super::problems::severity_of;
use crate::dashboard::snapshot::DashboardSnapshot;
use crate::history::flows;

/// With more clusters than this, the map shows routes between regions.
const MAX_CLUSTERS: usize = 6;

#[derive(Debug, Serialize)]
pub(super) struct Map {
    clusters: Vec<ClusterNode>,
    /// What the routes connect.
    between: RouteLevel,
    flows: Vec<PlannedFlow>,
    /// The requested cluster.
    chosen: Option<ClusterDetails>,
}

/// What the routes connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum RouteLevel {
    Clusters,
    Regions,
}

/// One cluster.
#[derive(Debug, Serialize)]
struct ClusterNode {
    id: String,
    region: Option<String>,
    standing: ClusterState,
    severity: Option<Severity>,
    exports: u32,
    traffic: u8,
    connectivity: Option<Connectivity>,
}

/// A planned route.
#[derive(Debug, Default, Serialize, PartialEq, Eq)]
struct PlannedFlow {
    from: String,
    to: String,
    /// Number of services.
    services: u32,
    /// Median round trip between the gateways in microseconds, if measured.
    micros: Option<u32>,
    /// Whether the gateways respond; true if not measured.
    answers: bool,
    /// The path between two clusters, unless it is direct.
    path: Option<String>,
    /// The data between two clusters within the last minute, in both directions, if measured.
    bytes_per_second: Option<u64>,
    /// Calls per minute at present, and the failed ones.
    calls: u64,
    failed: u64,
}

/// Details of one cluster.
#[derive(Debug, Serialize)]
struct ClusterDetails {
    id: String,
    network: String,
    zone: Option<String>,
    trust_domain: String,
    heard: u64,
    gateways: Vec<String>,
    version: Option<String>,
    ready: u32,
    total: u32,
}

/// Adds the present calls to the planned routes. Calls on other routes, for example during a
/// failover, get a route without planned services. `node` maps a cluster to its node on the map;
/// calls within a region are a route from it to itself.
fn add_traffic(
    snapshot: &DashboardSnapshot,
    routes: &mut Vec<PlannedFlow>,
    node: impl Fn(&str) -> Option<String>,
) {
    let sums = sums(snapshot, |from, (_, to)| {
        node(from.as_str()).zip(node(to.as_ref().filter(|to| *to != from)?.as_str()))
    });

    for ((from, to), figures) in sums {
        let index = routes
            .iter()
            .position(|route| route.from == from && route.to == to);
        let index = index.unwrap_or_else(|| {
            routes.push(new_route(&from, &to, 0));
            routes.len() - 1
        });

        if let Some(route) = routes.get_mut(index) {
            route.calls = figures.whole_per_minute();
            route.failed = route.calls.saturating_mul(figures.failed_share.into()) / 1_000;
        }
    }
}

/// The map of all clusters.
pub(super) fn map(snapshot: &DashboardSnapshot) -> Map {
    let routing = snapshot.routing();

    let clusters: Vec<ClusterNode> = snapshot
        .state
        .clusters()
        .map(|cluster| cluster_node(snapshot, cluster))
        .collect();
    if clusters.len() <= MAX_CLUSTERS {
        let flows = cluster_routes(snapshot, None);
        return Map {
            between: RouteLevel::Clusters,
            flows,
            clusters,
            chosen: None,
        };
    }

    let name = |region: Option<&Region>| region.map(ToString::to_string).unwrap_or_default();
    let mut flows: Vec<PlannedFlow> = routing
        .by_region()
        .map(|(from, to, services)| new_route(&name(from), &name(to), services))
        .collect();

    let regions: BTreeMap<&str, String> = clusters
        .iter()
        .map(|node| (node.id.as_str(), node.region.clone().unwrap_or_default()))
        .collect();
    add_traffic(snapshot, &mut flows, |cluster| {
        regions.get(cluster).cloned()
    });

    Map {
        between: RouteLevel::Regions,
        flows,
        clusters,
        chosen: None,
    }
}

/// The map of one cluster and its routes; `None` if it does not exist.
pub(super) fn cluster_map(snapshot: &DashboardSnapshot, id: &ClusterId) -> Option<Map> {
    let cluster = snapshot.state.cluster(id)?;
    let summary = snapshot
        .catalog()
        .clusters_by_id
        .get(id)
        .copied()
        .unwrap_or_default();

    let chosen = ClusterDetails {
        id: id.to_string(),
        network: cluster.network.to_string(),
        zone: cluster.zone.as_ref().map(ToString::to_string),
        trust_domain: cluster.trust_domain.to_string(),
        heard: last_heartbeat(cluster),
        gateways: cluster
            .all_gateways()
            .map(|gateway| gateway_text(cluster, &gateway.address))
            .collect(),
        version: snapshot.agent_version(id),
        ready: summary.ready,
        total: summary.total,
    };

    Some(Map {
        clusters: snapshot
            .state
            .clusters()
            .map(|cluster| cluster_node(snapshot, cluster))
            .collect(),
        between: RouteLevel::Clusters,
        flows: cluster_routes(snapshot, Some(id)),
        chosen: Some(chosen),
    })
}

/// A gateway address, with its share of the normal traffic while it is drained.
fn gateway_text(cluster: &Cluster, gateway: &SocketAddr) -> String {
    match cluster.gateway_traffic.get(gateway) {
        None => gateway.to_string(),
        Some(traffic) => format!("{gateway} ({traffic})"),
    }
}

fn new_route(from: &str, to: &str, services: u32) -> PlannedFlow {
    let from = from.to_owned();
    let to = to.to_owned();
    PlannedFlow {
        from,
        to,
        services,
        answers: true,
        ..PlannedFlow::default()
    }
}

/// The routes from and to one cluster, or between all clusters, with their links.
fn cluster_routes(snapshot: &DashboardSnapshot, only: Option<&ClusterId>) -> Vec<PlannedFlow> {
    let is_shown = |route: &PlannedFlow| {
        only.is_none_or(|id| route.from == id.as_str() || route.to == id.as_str())
    };
    let planned = snapshot.routing().cluster_pairs();
    let planned =
        planned.map(|(from, to, services)| new_route(from.as_str(), to.as_str(), services));
    let mut routes: Vec<PlannedFlow> = planned.filter(is_shown).collect();
    add_traffic(snapshot, &mut routes, |cluster| Some(cluster.to_owned()));
    routes.retain(is_shown);

    let flows = flows::between(
        &snapshot.clusters.keys().collect(),
        &snapshot.live,
        &snapshot.past,
        snapshot.now,
    );

    let cluster = |name: &str| snapshot.state.cluster(&name.parse().ok()?);

    for route in &mut routes {
        let Some((from, to)) = cluster(&route.from).zip(cluster(&route.to)) else {
            continue;
        };

        let link = present(snapshot, &from.id, &to.id).map(|(sample, _)| sample);
        route.micros = link
            .as_ref()
            .and_then(|link| link.round_trip_micros)
            .map(|[p50, ..]| p50);
        route.answers = link.is_none_or(|link| link.reachable);
        route.path = indirect_path(snapshot, from, to);

        let directions = [(from, to), (to, from)]
            .map(|(from, to)| flows.0.get(&(from.id.clone(), to.id.clone())));
        let rates = directions
            .into_iter()
            .flatten()
            .map(|flow| flow.bytes_per_second());
        route.bytes_per_second = rates.reduce(u64::saturating_add);
    }

    routes
}

fn cluster_node(snapshot: &DashboardSnapshot, cluster: &Cluster) -> ClusterNode {
    ClusterNode {
        id: cluster.id.to_string(),
        region: cluster.region.as_ref().map(ToString::to_string),
        standing: ClusterState::of(cluster),
        severity: severity_of(snapshot, &cluster.id),
        exports: snapshot
            .catalog()
            .clusters_by_id
            .get(&cluster.id)
            .map_or(0, |summary| summary.exports),
        traffic: cluster.traffic.get(),
        connectivity: cluster.connectivity.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dashboard::test_state::TestState;

    #[test]
    fn large_clustersets_show_routes_between_regions() {
        let names: Vec<String> = (0..=MAX_CLUSTERS).map(|n| format!("c{n:02}")).collect();
        let mut clusterset = TestState::new(&names.iter().map(String::as_str).collect::<Vec<_>>());
        for (n, name) in names.iter().enumerate() {
            clusterset.region(name, if n < 2 { "eu" } else { "us" });
        }

        clusterset.export("c00", "demo/a", 1, 1);
        let snapshot = clusterset.snapshot();
        let all = map(&snapshot);
        assert_eq!(
            (all.between, all.flows),
            (RouteLevel::Regions, vec![new_route("us", "eu", 1)])
        );

        let one = cluster_map(&snapshot, &"c05".parse().unwrap()).unwrap();
        assert_eq!(
            (one.between, one.flows),
            (RouteLevel::Clusters, vec![new_route("c05", "c00", 1)])
        );
        assert!(cluster_map(&snapshot, &"absent".parse().unwrap()).is_none());
    }
}
