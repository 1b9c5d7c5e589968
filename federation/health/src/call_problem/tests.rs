use std::sync::Arc;

use federation_model::link::Link;
use federation_model::policy::{FailoverPolicy, Scope};
use federation_model::recovery::Recovery;
use federation_model::testing;

use super::*;

fn down(cause: Cause, clusters: &[&str]) -> CallHealth {
    let clusters = clusters
        .iter()
        .map(|cluster| testing::parse(cluster))
        .collect();

    CallHealth {
        state: HealthState::Down,
        cause: Some(cause),
        clusters,
        since: None,
    }
}

fn calls(unhealthy: &[(&str, &str, CallHealth)]) -> ClustersetCalls {
    let mut calls = ClustersetCalls::default();
    for (service, caller, health) in unhealthy {
        let callers = calls.unhealthy.entry(testing::parse(service)).or_default();
        Arc::make_mut(callers).insert(testing::parse(caller), Arc::new(health.clone()));
    }
    calls
}

fn texts(calls: &ClustersetCalls) -> Vec<String> {
    let problems = calls.problems(&BTreeMap::new(), UnixMillis(0));
    problems
        .into_iter()
        .map(|(_, problem)| problem.to_string())
        .collect()
}

#[test]
fn calls_with_the_same_cause_are_one_problem() {
    let unreachable = || down(Cause::GatewaysUnreachable, &["west"]);
    let calls = calls(&[
        ("demo/a", "east", unreachable()),
        (
            "demo/b",
            "east",
            CallHealth {
                state: HealthState::Degraded,
                ..unreachable()
            },
        ),
        ("demo/b", "south", unreachable()),
        ("demo/c", "east", down(Cause::NoReadyEndpoints, &["west"])),
        (
            "demo/d",
            "east",
            down(Cause::ExporterDisconnected, &["west"]),
        ),
    ]);

    assert_eq!(
        texts(&calls),
        [
            "the east-west gateways of west do not respond to east and south: traffic fails for demo/a and demo/b",
            "demo/c has no ready endpoints in west: traffic fails",
        ]
    );
}

#[test]
fn both_directions_of_a_link_are_one_problem() {
    let degraded = CallHealth {
        state: HealthState::Degraded,
        ..down(Cause::LinkDown, &["east"])
    };
    let calls = calls(&[
        ("demo/a", "east", down(Cause::LinkDown, &["west"])),
        ("demo/b", "west", degraded),
    ]);

    assert_eq!(
        texts(&calls),
        ["the link between east and west is down: traffic fails for demo/a from east"]
    );
}

#[test]
fn measured_failures_are_one_problem_per_service() {
    let calls = calls(&[
        ("demo/a", "east", down(Cause::ConnectionsFail, &[])),
        (
            "demo/b",
            "east",
            CallHealth {
                state: HealthState::Degraded,
                ..down(Cause::RequestsFail, &[])
            },
        ),
    ]);

    let expected = [
        "connections from east to demo/a fail",
        "some requests from east to demo/b fail",
    ];
    assert_eq!(texts(&calls), expected);
}

#[test]
fn problem_keeps_its_start() {
    let calls = calls(&[("demo/a", "east", down(Cause::NoGateway, &["west"]))]);
    let first = calls.problems(&BTreeMap::new(), UnixMillis(5));
    let started = first
        .iter()
        .map(|(key, problem)| (key.clone(), problem.since))
        .collect();
    assert_eq!(calls.problems(&started, UnixMillis(9)), first);
}

#[test]
fn long_lists_are_shortened() {
    let services: Vec<String> = (10..40).map(|number| format!("demo/s{number}")).collect();
    let unhealthy: Vec<_> = services
        .iter()
        .map(|name| (name.as_str(), "east", down(Cause::NoGateway, &["west"])))
        .collect();
    let expected =
        ["west has no running east-west gateway: demo/s10, demo/s11 and 28 others are unreachable"];
    assert_eq!(texts(&calls(&unhealthy)), expected);
}

#[test]
fn short_cut_for_healthy_calls_finds_the_same_as_the_full_evaluation() {
    let names = ["east", "south", "west"];
    let exports = ["south", "west"].map(|name| testing::export(name, "demo/echo"));
    let now = UnixMillis(100);

    let down = Link {
        round_trip: None,
        loss_percent: 100,
        recovery: Recovery::Down { since: now },
        relays: Vec::new(),
        is_lossy: false,
    };

    let restricted = FailoverPolicy {
        allowed_regions: Some([].into()),
        ..FailoverPolicy::default()
    };

    let faults: [fn(&mut ClusterSignals, &Link, &FailoverPolicy); 6] = [
        |_, _, _| {},
        |signals, _, _| signals.disconnected_since = Some(UnixMillis(1)),
        |signals, _, _| signals.gateways_stopped = true,
        |signals, _, _| {
            let west = [(testing::parse("west"), UnixMillis(1))].into();
            signals
                .failing_targets
                .insert(testing::parse("demo/echo"), west);
        },
        |signals, link, _| {
            Arc::make_mut(&mut signals.inputs)
                .links
                .insert(testing::parse("west"), link.clone());
        },
        |signals, _, policy| {
            Arc::make_mut(&mut signals.inputs)
                .policies
                .insert(Scope::All, policy.clone());
        },
    ];

    let clusters: SharedMap<ClusterId, Cluster> = names
        .map(|name| (testing::parse(name), testing::cluster(name)))
        .into_iter()
        .collect();

    for (number, fault) in faults.into_iter().enumerate() {
        for faulty in names {
            let mut signals = names
                .map(|name| (testing::parse(name), ClusterSignals::default()))
                .into();

            fault(
                BTreeMap::get_mut(&mut signals, &testing::parse(faulty)).unwrap(),
                &down,
                &restricted,
            );

            let calls = ClustersetCalls::evaluate(&exports, &clusters, &signals, now);
            assert_eq!(calls.total, 3);

            for (cluster, own) in &signals {
                let caller = CallerView {
                    cluster,
                    clusters: &clusters,
                    signals: &signals,
                    own,
                    now,
                };

                let health = caller.health(&exports[0].service, &exports).unwrap();
                let unhealthy = Some(&health).filter(|health| health.state != HealthState::Healthy);
                assert_eq!(
                    calls.of(&exports[0].service, cluster),
                    unhealthy,
                    "fault {number} of {faulty}"
                );
            }
        }
    }
}

#[test]
fn services_share_the_health_of_disconnected_clusters() {
    let names = ["east", "south", "west"];
    let clusters = names.map(|name| (testing::parse(name), testing::cluster(name)));
    let signals = names.map(|name| {
        let mut signals = ClusterSignals::default();
        if name != "east" {
            signals.disconnected_since = Some(UnixMillis(1));
        }
        (testing::parse(name), signals)
    });
    let exports = [
        testing::export("west", "demo/a"),
        testing::export("west", "demo/b"),
        testing::export("south", "demo/c"),
    ];

    let clusters = clusters.into_iter().collect();
    let calls = ClustersetCalls::evaluate(&exports, &clusters, &signals.into(), UnixMillis(2));
    assert_eq!(calls.all_unhealthy().count(), 9);

    let maps = BTreeSet::from_iter(calls.unhealthy.values().map(Arc::as_ptr));
    assert_eq!(maps.len(), 2, "one for each exporter");

    let values: BTreeSet<_> = calls
        .all_unhealthy()
        .map(|(_, health)| std::ptr::from_ref(health))
        .collect();
    assert_eq!(values.len(), 4, "south and west, as caller and as exporter");
}
