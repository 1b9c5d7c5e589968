//! The map: live traffic and planned routing between clusters, or of one cluster with its details.

mod routes;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use federation_health::Severity;
use federation_model::{Cluster, ClusterId, Connectivity, Region};
use serde::Serialize;

use self::routes::{PlannedFlow, add_cut_links, add_traffic, cluster_routes, new_route};
use super::overview::{ClusterState, last_heartbeat};
use super::problems::severity_of;
use crate::dashboard::snapshot::DashboardSnapshot;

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
    let region_of = |cluster: &str| regions.get(cluster).cloned();
    add_traffic(snapshot, &mut flows, region_of);
    add_cut_links(snapshot, &mut flows, region_of);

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
    use std::sync::Arc;

    use federation_model::{Command, FailoverInputs, Link, Recovery, UnixMillis};

    use super::*;
    use crate::dashboard::test_state::TestState;

    #[test]
    fn cut_link_is_shown_without_a_planned_route() {
        let mut clusterset = TestState::new(&["east", "west"]);
        let link = Link {
            recovery: Recovery::Down {
                since: UnixMillis(1),
            },
            round_trip: None,
            loss_percent: 100,
            relays: Vec::new(),
            is_lossy: false,
        };
        clusterset.apply(Command::PutFailoverInputs {
            cluster: "east".parse().unwrap(),
            instance: "0".repeat(32).parse().unwrap(),
            inputs: Arc::new(FailoverInputs {
                links: [("west".parse().unwrap(), link)].into(),
                ..FailoverInputs::default()
            }),
        });

        let mut cut = new_route("east", "west", 0);
        cut.answers = false;
        assert_eq!(map(&clusterset.snapshot()).flows, [cut]);
    }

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
