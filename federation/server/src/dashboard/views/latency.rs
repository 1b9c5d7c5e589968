//! Latency between the clusters: the round trips of their gateways, and the latency of calls.

mod link;
mod slowness;

use std::collections::BTreeMap;

use federation_health::HealthState;
use federation_health::measurements::LinkSample;
use federation_model::link::Percentiles;
use federation_model::traffic::Figures;
use federation_model::{Cluster, ClusterId, Connectivity, Path, Traffic};
use serde::Serialize;

use self::link::{LinkDetails, link_details};
use self::slowness::{Slowness, slowness};
use super::calls::sums;
use crate::dashboard::snapshot::DashboardSnapshot;
use crate::history::flows;
use crate::history::links::ClusterPair;

pub(super) const NO_PATH: &str = "no path";

/// The latency matrix.
#[derive(Debug, Serialize)]
pub(super) struct Latency {
    /// Sorted by region.
    clusters: Vec<ClusterRef>,
    /// For each cluster, in the same order, its links to all clusters; `None` if not measured.
    rows: Vec<Vec<Option<LinkSummary>>>,
    /// The calls within the last minute, in the same order as `rows`.
    calls: Vec<Vec<Option<Figures>>>,
    /// The number of services that are down because of each link, in the same order as `rows`.
    services_down: Vec<Vec<usize>>,
    /// The data within the last minute, in the same order as `rows`.
    flows: Vec<Vec<Option<FlowSummary>>>,
    /// The paths that are not direct, in the same order as `rows`.
    paths: Vec<Vec<Option<String>>>,
    #[serde(flatten)]
    slowness: Slowness,
    /// The requested link and its reverse.
    pair: Option<[LinkDetails; 2]>,
}

#[derive(Debug, Serialize)]
struct ClusterRef {
    id: String,
    region: Option<String>,
    connectivity: Option<Connectivity>,
}

/// Median round trip in microseconds (`None`: never measured), percentage of lost probes, whether
/// the target responds, and the time of the last round trip, if known. A tuple without names keeps
/// the JSON small: there is one per pair of clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
struct LinkSummary(Option<u32>, u8, bool, Option<u64>);

/// Bytes per second, and retransmitted segments per million.
#[derive(Debug, Serialize)]
struct FlowSummary(u64, Option<u32>);

/// A link at present: as measured, or else as replicated, which is rounded and has no age. A cluster
/// without a gateway measures none.
pub(super) fn present(
    snapshot: &DashboardSnapshot,
    from: &ClusterId,
    to: &ClusterId,
) -> Option<LinkSample> {
    let measurements = snapshot.live.of(from);
    if measurements.is_some_and(|measurements| measurements.gateways_stopped()) {
        return None;
    }

    let inputs = snapshot.inputs(from);
    let link = inputs.links.get(to)?;
    let replicated = || LinkSample {
        reachable: link.is_reachable(),
        round_trip_micros: link.round_trip.map(|Percentiles { p50, p90, p99 }| {
            [p50, p90, p99].map(|round_trip| round_trip.micros())
        }),
        loss_percent: link.loss_percent,
        ..LinkSample::default()
    };

    Some(snapshot.live.link(from, to).unwrap_or_else(replicated))
}

fn measured_at(snapshot: &DashboardSnapshot, link: &LinkSample) -> Option<u64> {
    let age_ms = link.age_ms?;
    Some(snapshot.now.0.saturating_sub(age_ms.into()))
}

/// The path between two clusters at present, regardless of failover policies: `reverse`,
/// `relay south` or `no path`. `None` if it is direct, which keeps the JSON small.
pub(super) fn indirect_path(
    snapshot: &DashboardSnapshot,
    from: &Cluster,
    to: &Cluster,
) -> Option<String> {
    if from.id == to.id || (!to.has_no_inbound() && to.named_relays().next().is_none()) {
        return None;
    }

    let inputs = snapshot.inputs(&from.id);
    let working = inputs
        .links
        .get(&to.id)
        .map_or(&[][..], |link| &link.relays);
    let paths = match working {
        [] => to.paths_from(from, &snapshot.clusters),
        relays => relays.iter().cloned().map(Path::Relay).collect(),
    };

    let is_drained = |path: &Path| {
        path.relay()
            .and_then(|relay| snapshot.clusters.get(relay))
            .is_some_and(|it| it.traffic == Traffic::NONE)
    };

    match paths.into_iter().min_by_key(is_drained) {
        None => Some(NO_PATH.to_owned()),
        Some(Path::Direct) => None,
        Some(path) => Some(path.to_string()),
    }
}

/// The latency of all pairs; `None` if a requested cluster does not exist.
pub(super) fn latency(
    snapshot: &DashboardSnapshot,
    requested: Option<&ClusterPair>,
) -> Option<Latency> {
    let mut clusters: Vec<&Cluster> = snapshot.state.clusters().collect();
    clusters.sort_by(|a, b| (&a.region, &a.id).cmp(&(&b.region, &b.id)));

    let row = |from: &&Cluster| {
        let summary = |to: &&Cluster| {
            let link = present(snapshot, &from.id, &to.id)?;
            let median = link.round_trip_micros.map(|[p50, _, _]| p50);
            let at = measured_at(snapshot, &link);
            Some(LinkSummary(median, link.loss_percent, link.reachable, at))
        };
        clusters.iter().map(summary).collect()
    };

    let pair = match requested {
        None => None,
        Some((from, to)) => {
            let exists = |id| snapshot.state.cluster(id).is_some();
            if !(exists(from) && exists(to)) {
                return None;
            }
            Some([
                link_details(snapshot, from, to),
                link_details(snapshot, to, from),
            ])
        }
    };

    let cluster_ref = |cluster: &&Cluster| ClusterRef {
        id: cluster.id.to_string(),
        region: cluster.region.as_ref().map(ToString::to_string),
        connectivity: cluster.connectivity.clone(),
    };

    let paths_of = |from: &&Cluster| {
        clusters
            .iter()
            .map(|to| indirect_path(snapshot, from, to))
            .collect()
    };

    let calls = sums(snapshot, |from, (_, to)| Some((from.clone(), to.clone()?)));
    let calls_of = |from: &&Cluster| {
        clusters
            .iter()
            .map(|to| calls.get(&(from.id.clone(), to.id.clone())).copied())
            .collect()
    };

    let ids = clusters.iter().map(|cluster| &cluster.id).collect();
    let flows = flows::between(&ids, &snapshot.live, &snapshot.past, snapshot.now);

    let flows_of = |from: &&Cluster| {
        let summary = |to: &&Cluster| {
            let flow = flows.0.get(&(from.id.clone(), to.id.clone()))?;
            Some(FlowSummary(flow.bytes_per_second(), flow.retransmitted_ppm))
        };
        clusters.iter().map(summary).collect()
    };

    let down = services_down(snapshot);
    let down_of = |from: &&Cluster| {
        let count = |to: &&Cluster| down.get(&(&from.id, &to.id)).copied().unwrap_or(0);
        clusters.iter().map(count).collect()
    };

    Some(Latency {
        paths: clusters.iter().map(paths_of).collect(),
        services_down: clusters.iter().map(down_of).collect(),
        flows: clusters.iter().map(flows_of).collect(),
        calls: clusters.iter().map(calls_of).collect(),
        rows: clusters.iter().map(row).collect(),
        clusters: clusters.iter().map(cluster_ref).collect(),
        slowness: slowness(snapshot),
        pair,
    })
}

/// Failed requests name no target cluster, so the health says on which link they fail.
fn services_down(snapshot: &DashboardSnapshot) -> BTreeMap<(&ClusterId, &ClusterId), usize> {
    let mut counts = BTreeMap::new();
    for (caller, health) in snapshot.health.calls.all_unhealthy() {
        if health.state == HealthState::Down {
            for exporter in &health.clusters {
                *counts.entry((caller, exporter)).or_default() += 1;
            }
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use federation_model::{Command, FailoverInputs, Link, Recovery, RoundTrip, UnixMillis};

    use super::*;
    use crate::dashboard::test_state::TestState;

    #[test]
    fn unmeasured_links_are_empty() {
        let mut clusterset = TestState::new(&["east", "south", "west"]);

        let link = |micros: u32, recovery| {
            let round_trip = RoundTrip::from(micros);
            Link {
                round_trip: Some(Percentiles {
                    p50: round_trip,
                    p90: round_trip,
                    p99: round_trip,
                }),
                loss_percent: 3,
                recovery,
                relays: Vec::new(),
                is_lossy: false,
            }
        };

        let lost = Recovery::Down {
            since: UnixMillis(7),
        };
        let links = [
            ("west".parse().unwrap(), link(82_000, Recovery::Stable)),
            ("south".parse().unwrap(), link(1_000, lost)),
        ];

        let inputs = Arc::new(FailoverInputs {
            links: links.into(),
            ..FailoverInputs::default()
        });
        let instance = "0".repeat(32).parse().unwrap();

        clusterset.apply(Command::PutFailoverInputs {
            cluster: "east".parse().unwrap(),
            instance,
            inputs,
        });

        let snapshot = clusterset.snapshot();
        let requested = ("east".parse().unwrap(), "south".parse().unwrap());
        let latency = latency(&snapshot, Some(&requested)).unwrap();
        assert_eq!(
            latency.rows[0],
            [
                None,
                Some(LinkSummary(Some(1_000), 3, false, None)),
                Some(LinkSummary(Some(82_000), 3, true, None))
            ]
        );
        assert_eq!(latency.rows[1], [None; 3]);

        let [there, back] = latency.pair.unwrap();
        assert_eq!(
            (there.answers, there.since, back.spread),
            (false, Some(7), None)
        );

        let absent = ("east".parse().unwrap(), "absent".parse().unwrap());
        assert!(super::latency(&snapshot, Some(&absent)).is_none());
    }
}
