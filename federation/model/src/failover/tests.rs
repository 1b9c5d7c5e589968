use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::capacity::NO_LOADS;
use crate::cluster::Lease;
use crate::export::ServicePort;
use crate::link::{Link, LinkMeasurement, Percentiles};
use crate::policy::{FailoverPolicy, Order};
use crate::recovery::{RampUp, Recovery};
use crate::testing;

mod excluded;
mod guard;
mod hosts;
mod manual;
mod paths;
mod spill;

const PORT: NonZeroU16 = NonZeroU16::new(80).unwrap();

fn service() -> ServiceId {
    "demo/echo".parse().unwrap()
}

/// A cluster of a test case.
struct Given {
    id: &'static str,
    region: Option<&'static str>,
    connected: bool,
    /// Ready endpoints out of 5; `None` without an export.
    ready: Option<u32>,
}

/// A cluster without a region.
fn given(id: &'static str, connected: bool, ready: Option<u32>) -> Given {
    Given {
        id,
        region: None,
        connected,
        ready,
    }
}

fn export(id: &str, ready: u32, (name, protocol, port): (&str, Protocol, u16)) -> Arc<Export> {
    let port = ServicePort {
        name: Some(name.parse().unwrap()),
        protocol,
        ..testing::port(port)
    };

    let localities = vec![testing::locality(ready, 5)];
    Arc::new(Export {
        ports: vec![port],
        localities,
        ..testing::export(id, "demo/echo")
    })
}

fn view(given: &[Given]) -> FederationView {
    let mut view = FederationView::default();
    for given in given {
        let mut cluster = testing::cluster(given.id);
        cluster.region = given.region.map(|region| region.parse().unwrap());
        if !given.connected {
            cluster.lease = Lease::Expired { at: UnixMillis(7) };
        }

        if let Some(ready) = given.ready {
            let exporters = view.exports.get_or_insert_with(&service(), Arc::default);
            Arc::make_mut(exporters).insert(
                cluster.id.clone(),
                export(given.id, ready, ("http", Protocol::Tcp, 80)),
            );
        }

        view.clusters.insert(cluster.id.clone(), cluster);
    }

    view
}

fn set_export(view: &mut FederationView, id: &str, port: (&str, Protocol, u16)) {
    let exporters = Arc::make_mut(view.exports.get_mut(&service()).unwrap());
    exporters.insert(id.parse().unwrap(), export(id, 1, port));
}

fn remove_export(view: &mut FederationView, id: &str) {
    Arc::make_mut(view.exports.get_mut(&service()).unwrap()).remove(&id.parse().unwrap());
}

fn ranking(from: &str, view: &FederationView, inputs: &FailoverInputs, now: u64) -> Ranking {
    let cluster = &from.parse().unwrap();
    let now = UnixMillis(now);
    Caller {
        cluster,
        clusters: &view.clusters,
        inputs,
        loads: &NO_LOADS,
        now,
    }
    .rank(view, &service(), PORT)
}

/// Tier, cluster and reason of each exporter.
fn order(from: &str, view: &FederationView) -> Vec<(u8, String, String)> {
    let line = |exporter: RankedExporter| {
        (
            exporter.tier,
            exporter.cluster.to_string(),
            exporter.reason.describe(UnixMillis(100)),
        )
    };

    let ranking = ranking(from, view, &FailoverInputs::default(), 100);
    ranking.exporters.into_iter().map(line).collect()
}

fn line(tier: u8, cluster: &str, reason: &str) -> (u8, String, String) {
    (tier, cluster.to_owned(), reason.to_owned())
}

/// The exporters that get traffic, with their shares.
fn shares_of(ranking: &Ranking) -> Vec<(&str, u32)> {
    let exporters = ranking
        .exporters
        .iter()
        .filter(|exporter| exporter.share > 0);
    exporters
        .map(|exporter| (exporter.cluster.as_str(), exporter.share))
        .collect()
}

/// Links with these round trips in milliseconds.
fn links(round_trips: &[(&str, u64)]) -> FailoverInputs {
    let link = |&(cluster, millis): &(&str, u64)| {
        let time = Duration::from_millis(millis);
        let round_trip = Some(Percentiles {
            p50: time,
            p90: time,
            p99: time,
        });

        let measured = LinkMeasurement {
            reachable: true,
            round_trip,
            ..LinkMeasurement::default()
        };

        (
            cluster.parse().unwrap(),
            Link::update(None, &measured, UnixMillis(1)),
        )
    };

    FailoverInputs {
        links: round_trips.iter().map(link).collect(),
        ..FailoverInputs::default()
    }
}

fn with(mut inputs: FailoverInputs, scope: &str, policy: FailoverPolicy) -> FailoverInputs {
    inputs.policies.insert(scope.parse().unwrap(), policy);
    inputs
}

#[test]
fn exporters_are_sorted_into_tiers() {
    let in_region = |region, given| Given {
        region: Some(region),
        ..given
    };

    let view = view(&[
        in_region("eu", given("east", true, Some(2))),
        in_region("us", given("a-far", true, Some(3))),
        given("b-no-region", true, Some(1)),
        in_region("eu", given("near", true, Some(1))),
        in_region("eu", given("expired", false, Some(4))),
        in_region("eu", given("empty", true, Some(0))),
        in_region("eu", given("importer", true, None)),
    ]);

    assert_eq!(
        order("east", &view),
        [
            line(0, "east", "local, 2 ready"),
            line(1, "near", "same region eu, 1 ready"),
            line(2, "a-far", "region us, 3 ready"),
            line(2, "b-no-region", "no region set, 1 ready"),
            line(
                3,
                "expired",
                "lease expired 93 ms ago, 4 ready at the last heartbeat"
            ),
            line(4, "empty", "none of 5 ready"),
        ]
    );
}

#[test]
fn tiers_have_no_gaps() {
    let view = view(&[
        given("east", true, Some(0)),
        given("far", true, Some(3)),
        given("expired", false, Some(3)),
    ]);

    let tiers: Vec<_> = order("east", &view)
        .into_iter()
        .map(|(tier, cluster, _)| (tier, cluster))
        .collect();

    assert_eq!(
        tiers,
        [
            (0, "far".to_owned()),
            (1, "expired".to_owned()),
            (2, "east".to_owned())
        ]
    );
}

#[test]
fn clusters_without_region_are_not_in_the_same_region() {
    let view = view(&[given("east", true, None), given("far", true, Some(3))]);
    assert_eq!(
        order("east", &view),
        [line(0, "far", "no region set, 3 ready")]
    );
}

#[test]
fn cluster_uses_its_own_endpoints_without_a_lease() {
    let view = view(&[given("east", false, Some(1)), given("west", true, Some(3))]);
    let first = order("east", &view).into_iter().next();
    assert_eq!(first, Some(line(0, "east", "local, 1 ready")));
}

#[test]
fn exporter_of_unknown_cluster_comes_last() {
    let mut view = view(&[given("east", true, Some(0)), given("west", true, Some(3))]);
    view.clusters.remove(&"west".parse().unwrap());
    assert_eq!(
        order("east", &view),
        [
            line(0, "east", "none of 5 ready"),
            line(1, "west", "unknown cluster")
        ]
    );
}

#[test]
fn exporter_with_conflicting_port_is_left_out() {
    let mut view = view(&[
        given("east", true, Some(1)),
        given("south", true, Some(1)),
        given("west", true, Some(1)),
    ]);

    // The name of a port may differ, but not its number.
    set_export(&mut view, "south", ("web", Protocol::Tcp, 80));
    set_export(&mut view, "west", ("other", Protocol::Tcp, 81));
    let expected = ["east", "south"].map(|cluster| line(0, cluster, "no region set, 1 ready"));
    assert_eq!(order("north", &view), expected);

    let absent = NonZeroU16::new(443).unwrap();
    let inputs = FailoverInputs::default();
    let north = "north".parse().unwrap();

    let caller = Caller {
        cluster: &north,
        clusters: &view.clusters,
        inputs: &inputs,
        loads: &NO_LOADS,
        now: UnixMillis(9),
    };

    assert_eq!(caller.rank(&view, &service(), absent), Ranking::default());
    assert_eq!(
        caller.rank(&view, &"demo/none".parse().unwrap(), PORT),
        Ranking::default()
    );
}

#[test]
fn tcp_port_is_preferred_to_udp_port_of_the_same_number() {
    let mut view = view(&[given("east", true, Some(1)), given("west", true, Some(1))]);
    set_export(&mut view, "east", ("dns", Protocol::Udp, 80));
    set_export(&mut view, "west", ("dns-tcp", Protocol::Tcp, 80));
    assert_eq!(
        order("north", &view),
        [line(0, "west", "no region set, 1 ready")]
    );
}

#[test]
fn drained_cluster_loses_its_share() {
    let mut view = view(&[given("east", true, Some(5)), given("west", true, Some(5))]);
    for (traffic, expected) in [(100, [1000, 0]), (40, [400, 600]), (0, [0, 1000])] {
        view.clusters
            .get_mut(&"east".parse().unwrap())
            .unwrap()
            .traffic = Traffic::percent(traffic);

        let exporters = ranking("east", &view, &FailoverInputs::default(), 9).exporters;
        let share = |id: &str| {
            exporters
                .iter()
                .find(|it| it.cluster.as_str() == id)
                .unwrap()
                .share
        };

        assert_eq!([share("east"), share("west")], expected, "{traffic}");
        assert_eq!(
            exporters.iter().any(|it| it.reason == RankReason::Drained),
            traffic == 0
        );
    }
}

/// The client cluster `east` imports the service from four others.
fn remote_exporters() -> FederationView {
    let exporter = |id, region| Given {
        region: Some(region),
        ..given(id, true, Some(5))
    };
    let east = Given {
        region: Some("eu"),
        ..given("east", true, None)
    };

    view(&[
        east,
        exporter("a-us", "us"),
        exporter("b-us", "us"),
        exporter("c-ap", "ap"),
        exporter("d-eu", "eu"),
    ])
}

#[test]
fn nearest_clusters_of_other_regions_share_traffic() {
    let mut view = remote_exporters();
    let inputs = links(&[("a-us", 82), ("b-us", 100), ("c-ap", 220), ("d-eu", 12)]);
    assert_eq!(
        shares_of(&ranking("east", &view, &inputs, 9)),
        [("d-eu", 1000)]
    );

    remove_export(&mut view, "d-eu");
    assert_eq!(
        shares_of(&ranking("east", &view, &inputs, 9)),
        [("a-us", 500), ("b-us", 500)]
    );

    // A cluster without a measurement counts as far.
    let some = links(&[("a-us", 82), ("c-ap", 220)]);
    assert_eq!(
        shares_of(&ranking("east", &view, &some, 9)),
        [("a-us", 1000)]
    );

    // Without any measurement, all other regions are in one tier.
    assert_eq!(
        shares_of(&ranking("east", &view, &FailoverInputs::default(), 9)).len(),
        3
    );
}

#[test]
fn policy_sets_the_order() {
    let view = remote_exporters();
    let links = links(&[("a-us", 82), ("b-us", 180), ("c-ap", 10), ("d-eu", 120)]);

    let clusters = |names: &[&str]| {
        names
            .iter()
            .map(|name| name.parse().unwrap())
            .collect::<Vec<ClusterId>>()
    };

    let weights = [("a-us", 3), ("c-ap", 1)].map(|(name, weight)| (name.parse().unwrap(), weight));

    for (order, expected) in [
        (Order::Region, vec![("d-eu", 1000)]),
        (Order::Latency, vec![("c-ap", 1000)]),
        (
            Order::Clusters(clusters(&["b-us", "c-ap"])),
            vec![("b-us", 1000)],
        ),
        (Order::Clusters(clusters(&["gone"])), vec![("d-eu", 1000)]),
        (
            Order::Weights(weights.into()),
            vec![("a-us", 750), ("c-ap", 250)],
        ),
        (
            Order::Weights(
                [("a-us", 100), ("d-eu", 0)]
                    .map(|(name, weight)| (name.parse().unwrap(), weight))
                    .into(),
            ),
            vec![("a-us", 1000)],
        ),
    ] {
        let policy = FailoverPolicy {
            order: order.clone(),
            ..FailoverPolicy::default()
        };

        let inputs = with(links.clone(), "demo/*", policy);
        let ranking = ranking("east", &view, &inputs, 9);
        assert_eq!(shares_of(&ranking), expected, "{order:?}");
        assert_eq!(
            ranking.policy.map(|scope| scope.to_string()).as_deref(),
            Some("demo/*")
        );
    }
}

#[test]
fn traffic_never_leaves_allowed_regions() {
    let mut view = remote_exporters();
    let allowed_regions = Some([("eu".parse().unwrap())].into());
    let policy = FailoverPolicy {
        allowed_regions,
        ..FailoverPolicy::default()
    };

    let inputs = with(FailoverInputs::default(), "*", policy);
    assert_eq!(
        shares_of(&ranking("east", &view, &inputs, 9)),
        [("d-eu", 1000)]
    );

    remove_export(&mut view, "d-eu");

    let ranking = ranking("east", &view, &inputs, 9);
    assert_eq!(shares_of(&ranking), []);
    assert!(
        ranking
            .exporters
            .iter()
            .all(|it| it.reason.ready_endpoints().is_none()),
        "{ranking:?}"
    );
}

#[test]
fn reachable_gateways_matter_more_than_the_lease() {
    let mut view = remote_exporters();
    let mut inputs = links(&[("a-us", 82), ("b-us", 82), ("c-ap", 220), ("d-eu", 12)]);
    let near: ClusterId = "d-eu".parse().unwrap();
    let lease = view.clusters[&near].lease.clone();

    // The agent is disconnected, and the gateways are reachable.
    view.clusters.get_mut(&near).unwrap().lease = Lease::Expired { at: UnixMillis(7) };

    let disconnected = ranking("east", &view, &inputs, 9);
    assert_eq!(shares_of(&disconnected), [("d-eu", 1000)]);
    assert_eq!(
        disconnected.exporters[0].lease_expired_at,
        Some(UnixMillis(7))
    );

    // The agent is connected, and the gateways are unreachable.
    view.clusters.get_mut(&near).unwrap().lease = lease;
    inputs.links.get_mut(&near).unwrap().recovery = Recovery::Down {
        since: UnixMillis(8),
    };

    let unreachable = ranking("east", &view, &inputs, 9);
    assert_eq!(shares_of(&unreachable), [("a-us", 500), ("b-us", 500)]);

    let last = unreachable.exporters.last().unwrap();
    assert_eq!(
        last.reason,
        RankReason::Unreachable {
            since: UnixMillis(8),
            ready: 5
        }
    );
}

#[test]
fn recovered_cluster_gets_traffic_step_by_step() {
    let mut view = view(&[given("east", true, Some(5)), given("west", true, Some(5))]);
    let exporters = Arc::make_mut(view.exports.get_mut(&service()).unwrap());
    Arc::make_mut(exporters.get_mut(&"east".parse().unwrap()).unwrap()).recovery =
        Recovery::Recovered {
            since: UnixMillis(1_000),
        };

    let ramp_up = RampUp {
        hold_ms: 1_000,
        ramp_ms: 1_000,
    };

    let inputs = with(
        FailoverInputs::default(),
        "*",
        FailoverPolicy {
            ramp_up,
            ..FailoverPolicy::default()
        },
    );

    for (now, expected, next_change_at) in [
        (1_500, vec![("west", 1000)], Some(2_000)),
        (2_000, vec![("east", 100), ("west", 900)], Some(2_100)),
        (2_450, vec![("east", 500), ("west", 500)], Some(2_500)),
        (3_000, vec![("east", 1000)], None),
    ] {
        let ranking = ranking("east", &view, &inputs, now);
        assert_eq!(shares_of(&ranking), expected, "{now}");
        assert_eq!(
            ranking.next_change_at,
            next_change_at.map(UnixMillis),
            "{now}"
        );
    }

    // Without another exporter there is no ramp-up.
    remove_export(&mut view, "west");
    assert_eq!(
        shares_of(&ranking("east", &view, &inputs, 1_500)),
        [("east", 1000)]
    );
}

#[test]
fn panic_mode_uses_expired_clusters() {
    let view = view(&[
        given("east", true, None),
        given("north", true, Some(5)),
        given("south", false, Some(5)),
        given("west", false, Some(0)),
    ]);

    for (min_clusters, expected) in [
        (0, vec![("north", 1000)]),
        (1, vec![("north", 1000)]),
        (2, vec![("north", 500), ("south", 500)]),
    ] {
        let policy = FailoverPolicy {
            min_clusters,
            ..FailoverPolicy::default()
        };

        let ranking = ranking(
            "east",
            &view,
            &with(FailoverInputs::default(), "*", policy),
            100,
        );
        assert_eq!(shares_of(&ranking), expected, "{min_clusters}");

        let panic_mode = ranking
            .exporters
            .iter()
            .filter(|exporter| exporter.panic_mode);

        let panic_mode: Vec<&str> = panic_mode
            .map(|exporter| exporter.cluster.as_str())
            .collect();
        assert_eq!(
            panic_mode,
            if min_clusters == 2 {
                vec!["south"]
            } else {
                vec![]
            }
        );
    }
}
