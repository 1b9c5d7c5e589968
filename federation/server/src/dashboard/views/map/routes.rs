//! The lines of the map: planned routes, present calls, and cut links.

use federation_model::ClusterId;
use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;
use crate::dashboard::views::calls::sums;
use crate::dashboard::views::latency::{NO_PATH, indirect_path, present};
use crate::history::flows;

/// A planned route.
#[derive(Debug, Default, Serialize, PartialEq, Eq)]
pub(super) struct PlannedFlow {
    from: String,
    to: String,
    /// Number of services.
    services: u32,
    /// Median round trip between the gateways in microseconds, if measured.
    micros: Option<u32>,
    /// Whether the gateways respond; true if not measured. Between regions: on all links.
    pub(super) answers: bool,
    is_slow: bool,
    /// The path between two clusters, unless it is direct.
    path: Option<String>,
    /// The data between two clusters within the last minute, in both directions, if measured.
    bytes_per_second: Option<u64>,
    /// Calls per minute at present, and the failed ones.
    calls: u64,
    failed: u64,
}

pub(super) fn new_route(from: &str, to: &str, services: u32) -> PlannedFlow {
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
pub(super) fn cluster_routes(
    snapshot: &DashboardSnapshot,
    only: Option<&ClusterId>,
) -> Vec<PlannedFlow> {
    let is_shown = |route: &PlannedFlow| {
        only.is_none_or(|id| route.from == id.as_str() || route.to == id.as_str())
    };
    let planned = snapshot.routing().cluster_pairs();
    let planned =
        planned.map(|(from, to, services)| new_route(from.as_str(), to.as_str(), services));
    let mut routes: Vec<PlannedFlow> = planned.filter(is_shown).collect();
    let node = |cluster: &str| Some(cluster.to_owned());
    add_traffic(snapshot, &mut routes, node);
    add_cut_links(snapshot, &mut routes, node);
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

        let link = present(snapshot, &from.id, &to.id);
        route.micros = link
            .as_ref()
            .and_then(|link| link.round_trip_micros)
            .map(|[p50, ..]| p50);
        route.answers = link.is_none_or(|link| link.reachable);
        route.is_slow = snapshot
            .health
            .slow_links
            .iter()
            .any(|link| link.clusters.contains(&from.id) && link.clusters.contains(&to.id));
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

/// Adds the present calls to the planned routes. Calls on other routes, for example during a
/// failover, get a route without planned services. `node` maps a cluster to its node on the map;
/// calls within a region are a route from it to itself.
pub(super) fn add_traffic(
    snapshot: &DashboardSnapshot,
    routes: &mut Vec<PlannedFlow>,
    node: impl Fn(&str) -> Option<String>,
) {
    let sums = sums(snapshot, |from, (_, to)| {
        node(from.as_str()).zip(node(to.as_ref().filter(|to| *to != from)?.as_str()))
    });

    for ((from, to), figures) in sums {
        if let Some(route) = find_or_add(routes, &from, &to) {
            route.calls = figures.whole_per_minute();
            route.failed = route.calls.saturating_mul(figures.failed_share.into()) / 1_000;
        }
    }
}

/// Marks the links that do not respond. The plan avoids them, so most have no route yet.
pub(super) fn add_cut_links(
    snapshot: &DashboardSnapshot,
    routes: &mut Vec<PlannedFlow>,
    node: impl Fn(&str) -> Option<String>,
) {
    for from in snapshot.state.clusters() {
        let inputs = snapshot.inputs(&from.id);
        let down = inputs.links.iter().filter(|(_, link)| !link.is_reachable());

        for to in down.filter_map(|(to, _)| snapshot.state.cluster(to)) {
            let is_cut = present(snapshot, &from.id, &to.id).is_some_and(|link| !link.reachable)
                && indirect_path(snapshot, from, to).as_deref() != Some(NO_PATH);

            if is_cut
                && let Some((from, to)) = node(from.id.as_str()).zip(node(to.id.as_str()))
                && let Some(route) = find_or_add(routes, &from, &to)
            {
                route.answers = false;
            }
        }
    }
}

fn find_or_add<'a>(
    routes: &'a mut Vec<PlannedFlow>,
    from: &str,
    to: &str,
) -> Option<&'a mut PlannedFlow> {
    match routes.iter().position(|it| it.from == from && it.to == to) {
        Some(index) => routes.get_mut(index),
        None => Some(routes.push_mut(new_route(from, to, 0))),
    }
}
