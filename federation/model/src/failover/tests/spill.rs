//! Spill-over, as each client cluster computes it from its own demand and the rooms that the
//! servers send.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::capacity::{ClientLoad, Rate};
use crate::export::{ExportScope, SessionAffinity};
use crate::item::Item;
use crate::testing::parse;

/// One cluster for each pair of capacity and demand, in calls per second. An endpoint takes 10 of
/// them. `c0`, `c1` and so on lie on a line, 40 ms apart.
fn routing(clusters: &[(u32, u32)]) -> Routing {
    let mut routing = Routing::default();
    for (index, (capacity, demand)) in clusters.iter().enumerate() {
        let id = format!("c{index}");
        routing.view.upsert(Item::Cluster(testing::cluster(&id)));

        if *capacity > 0 {
            let localities = vec![testing::locality(capacity / 10, capacity / 10)];
            let export = Export {
                localities,
                capacity: Some(Rate::per_second(10)),
                ..testing::export(&id, "demo/echo")
            };
            routing.view.upsert(Item::Export(export.into()));
        }

        routing
            .demand
            .entry(service())
            .or_default()
            .insert(parse(&id), Rate::per_second(*demand));
    }

    let pairs = (0..clusters.len())
        .flat_map(|a| (0..a).map(move |b| format!("rtt(c{a},c{b})={}ms", (a - b) * 40)));
    routing
        .after(&parse(&Vec::from_iter(pairs).join(",")))
        .unwrap()
}

fn change(routing: &mut Routing, id: &str, edit: impl FnOnce(&mut Export)) {
    let mut export = Export::clone(&routing.view.exports[&service()][&parse(id)]);
    edit(&mut export);
    routing.view.upsert(Item::Export(export.into()));
}

/// The calls per second that each exporter gets.
fn calls(routing: &Routing) -> Vec<u64> {
    routing
        .load(&service())
        .exporters
        .values()
        .map(|load| (load.calls.millis() + 500) / 1_000)
        .collect()
}

#[test]
fn excess_goes_to_the_nearest_cluster_with_room() {
    for (clusters, expected) in [
        (&[(100, 80), (100, 0), (100, 0)][..], &[80, 0, 0][..]),
        (&[(100, 150), (100, 0), (100, 0)], &[85, 65, 0]),
        // The clients of c1 come first there.
        (&[(100, 150), (100, 60), (100, 0)], &[85, 85, 40]),
        // After c0 has scaled up.
        (&[(200, 150), (100, 60), (100, 0)], &[150, 60, 0]),
        // Clusters without an export stay with their nearest exporter.
        (&[(0, 70), (100, 0), (100, 0), (0, 70)], &[70, 70]),
        // No exporter can help the other.
        (&[(100, 89), (100, 89)], &[89, 89]),
    ] {
        assert_eq!(calls(&routing(clusters)), expected, "{clusters:?}");
    }
}

#[test]
fn exporter_without_a_capacity_takes_all_excess() {
    let mut routing = routing(&[(100, 300), (100, 0)]);
    change(&mut routing, "c1", |export| export.capacity = None);
    assert_eq!(calls(&routing), [85, 215]);
}

#[test]
fn excess_stays_where_it_must_not_or_cannot_go() {
    let overloaded = routing(&[(100, 150), (100, 0)]);
    let mut sticky = overloaded.clone();
    let mut private = overloaded.clone();
    let mut restricted = overloaded.clone();

    change(&mut sticky, "c0", |it| {
        it.session_affinity = SessionAffinity::ClientIp {
            timeout_seconds: 60,
        }
    });

    change(&mut private, "c1", |it| {
        it.scope = ExportScope::Clusters([].into())
    });

    let policy = FailoverPolicy {
        allowed_regions: Some([].into()),
        ..FailoverPolicy::default()
    };
    Arc::make_mut(restricted.inputs.get_mut(&parse("c0")).unwrap())
        .policies
        .insert(Scope::All, policy);

    let [cut, drained] =
        ["cut(c0,c1)", "drained(c1/demo/echo)"].map(|it| overloaded.after(&parse(it)).unwrap());
    for (case, routing) in [sticky, private, restricted, cut, drained]
        .iter()
        .enumerate()
    {
        assert_eq!(calls(routing), [150, 0], "case {case}");
    }
}

#[test]
fn cluster_spills_over_without_servers_and_never_leaves_its_own_room_to_others() {
    let routing = routing(&[(100, 0), (100, 0)]);

    let id = parse::<ClusterId>("c0");
    for (demand, room, expected) in [
        (170, BTreeMap::new(), vec![("c0", 500), ("c1", 500)]),
        (
            80,
            [(id.clone(), Utilization(0))].into(),
            vec![("c0", 1_000)],
        ),
    ] {
        let loads = [(
            service(),
            ClientLoad {
                demand: Rate::per_second(demand),
                room,
            },
        )]
        .into();

        let ranking = routing
            .caller(&id, &loads)
            .rank(&routing.view, &service(), PORT);
        assert_eq!(
            (shares_of(&ranking), ranking.spills_over()),
            (expected, demand > 85)
        );
    }
}

#[test]
fn loss_of_an_exporter_fits_only_if_the_others_can_take_its_load() {
    let routing = routing(&[(200, 120), (100, 30)]);
    let without = |id: &str| routing.load_without(&service(), &parse(id));
    assert!(without("c1").fits());
    assert!(!without("c0").fits());

    assert_eq!(
        without("c0").exporters[&parse("c1")]
            .utilization()
            .unwrap()
            .percent(),
        150
    );
}

#[test]
fn absurd_demand_and_capacity_give_valid_shares() {
    let mut routing = routing(&[(10, 1), (10, 1), (0, 1)]);
    routing
        .demand
        .get_mut(&service())
        .unwrap()
        .values_mut()
        .for_each(|rate| *rate = Rate::MAX);

    change(&mut routing, "c0", |it| {
        it.capacity = Some(Rate::from_millis(1))
    });
    change(&mut routing, "c1", |it| {
        (it.capacity, it.localities) = (Some(Rate::MAX), vec![testing::locality(u32::MAX, 0)])
    });

    for route in routing.routes(&service()).values() {
        assert_eq!(
            route.iter().map(|exporter| exporter.share).sum::<u32>(),
            TOTAL_SHARE
        );
    }
}

fn clusters() -> impl Strategy<Value = Vec<(u32, u32)>> {
    let cluster = (prop_oneof![1 => Just(0), 4 => 5..30_u32], 0..300_u32)
        .prop_map(|(endpoints, demand)| (endpoints * 10, demand));
    proptest::collection::vec(cluster, 2..7).prop_filter("one exporter", |all| {
        all.iter().any(|(capacity, _)| *capacity > 0)
    })
}

proptest! {
    #[test]
    fn no_exporter_exceeds_its_capacity_while_another_has_room(clusters in clusters()) {
        let load = routing(&clusters).load(&service());
        let percent = Vec::from_iter(load.exporters.values().map(|it| it.utilization().unwrap().percent()));
        let least = *percent.iter().min().unwrap();
        let most = *percent.iter().max().unwrap();
        prop_assert!(most <= 100 || (least >= 99 && least * 100 >= most * 93), "{:?}", percent);
    }

    #[test]
    fn nothing_leaves_a_cluster_below_80_percent(clusters in clusters()) {
        let routes = routing(&clusters).routes(&service());
        for ((id, route), (capacity, demand)) in routes.iter().zip(&clusters) {
            prop_assert_eq!(route.iter().map(|exporter| exporter.share).sum::<u32>(), TOTAL_SHARE);
            if *capacity > 0 && demand * 100 <= capacity * 80 {
                prop_assert!(route.iter().all(|exporter| exporter.cluster == *id), "{:?}", route);
            }
        }
    }

    #[test]
    fn small_change_of_demand_moves_little_load(mut clusters in clusters(), which in any::<prop::sample::Index>()) {
        let before = calls(&routing(&clusters));
        which.get_mut(&mut clusters).1 += 5;
        for (before, after) in before.iter().zip(calls(&routing(&clusters))) {
            prop_assert!(before.abs_diff(after) <= 5 + before / 20 + 2, "{} and {}", before, after);
        }
    }
}
