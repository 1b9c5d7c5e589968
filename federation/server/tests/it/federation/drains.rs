//! The guard of drains, their options, and the abort on errors.

use federation_api::federation as wire;
use federation_health::measurements::Measurements;
use federation_model::export::Locality;
use federation_model::testing::{export, parse};
use federation_model::{Export, FailoverInputs, Link, Recovery, State, UnixMillis};
use federation_testkit::eventually;
use tonic::{Code, Status};

use super::agents::{Agent, registration, requests};
use super::reason;
use crate::harness::{Federation, LONG};

fn request(cluster: &str, scope: &str, percent: u32) -> wire::StartDrainRequest {
    let cluster = cluster.to_owned();
    let scope = scope.to_owned();
    wire::StartDrainRequest {
        cluster,
        scope,
        percent,
        ..Default::default()
    }
}

/// Returns when all servers have applied an accepted drain.
async fn start(
    federation: &Federation,
    server: usize,
    request: wire::StartDrainRequest,
) -> Result<(), Status> {
    let revision = federation
        .admin(server)
        .start_drain(request)
        .await?
        .into_inner()
        .revision;

    federation
        .wait_for_state(|state| state.revision().0 >= revision)
        .await;
    Ok(())
}

/// East and west export `demo/a` in zone a.
async fn two_exporters(federation: &Federation) -> [Agent; 2] {
    let start = async |server, cluster| {
        let localities = vec![Locality {
            zone: Some(parse("a")),
            ready: 1,
            total: 1,
        }];

        let exports = [Export {
            localities,
            ..export(cluster, "demo/a")
        }];
        Agent::start(federation, server, registration(cluster), &exports).await
    };

    [start(0, "east").await, start(1, "west").await]
}

/// The link of east to west is down.
fn west_is_unreachable() -> Measurements {
    let link = Link {
        recovery: Recovery::Down {
            since: UnixMillis(1),
        },
        ..Link::default()
    };

    let inputs = FailoverInputs {
        links: [(parse("west"), link)].into(),
        ..FailoverInputs::default()
    };

    Measurements {
        inputs: inputs.into(),
        ..Measurements::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn guard_knows_the_measured_links_and_drains_that_are_under_way() {
    let federation = Federation::start().await;
    let [east, _west] = two_exporters(&federation).await;
    east.measure(west_is_unreachable()).await;
    let earlier_call = wire::DrainRequest {
        cluster: "east".to_owned(),
        ..Default::default()
    };
    let rejected = federation.admin(0).drain(earlier_call).await.unwrap_err();
    assert_eq!(
        (rejected.code(), reason(&rejected)),
        (Code::FailedPrecondition, "last_place")
    );
    assert_eq!(
        rejected.message(),
        "no other cluster serves 1 of the services of east, for example demo/a to the clients in east; to drain east anyway, use --force"
    );

    east.measure(Measurements::default()).await;
    start(
        &federation,
        0,
        wire::StartDrainRequest {
            over_seconds: 3_600,
            ..request("east", "demo/a", 0)
        },
    )
    .await
    .unwrap();
    for scope in ["*", "demo/a", "zone=a"] {
        assert_eq!(
            reason(
                &start(&federation, 2, request("west", scope, 0))
                    .await
                    .unwrap_err()
            ),
            "last_place",
            "{scope}"
        );
    }
    start(&federation, 2, request("west", "*", 10))
        .await
        .unwrap();
    start(
        &federation,
        2,
        wire::StartDrainRequest {
            force: true,
            ..request("west", "*", 0)
        },
    )
    .await
    .unwrap();
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn guard_checks_a_drain_that_replaces_a_slower_drain() {
    let federation = Federation::start().await;
    let [east, _west] = two_exporters(&federation).await;
    let slow = wire::StartDrainRequest {
        over_seconds: 3_600,
        ..request("east", "*", 0)
    };
    start(&federation, 0, slow).await.unwrap();
    east.measure(west_is_unreachable()).await;

    let rejected = start(&federation, 0, request("east", "*", 0))
        .await
        .unwrap_err();
    assert_eq!(reason(&rejected), "last_place");

    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_of_two_concurrent_drains_passes() {
    let federation = Federation::start().await;
    let _agents = two_exporters(&federation).await;
    let mut first = federation.admin(1);
    let mut second = federation.admin(2);

    for scope in ["*", "demo/a", "zone=a"].repeat(3) {
        let (east, west) = tokio::join!(
            first.start_drain(request("east", scope, 0)),
            second.start_drain(request("west", scope, 0))
        );

        let rejected = Vec::from_iter(
            [&east, &west]
                .into_iter()
                .filter_map(|it| it.as_ref().err())
                .map(reason),
        );
        assert_eq!(rejected, ["last_place"], "{scope}");

        start(
            &federation,
            0,
            request(if east.is_ok() { "east" } else { "west" }, scope, 100),
        )
        .await
        .unwrap();
    }

    // Drains that do not conflict both pass.
    let (zone, service) = tokio::join!(
        first.start_drain(request("east", "zone=a", 0)),
        second.start_drain(request("east", "demo/a", 0))
    );
    zone.and(service).unwrap();
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_needs_an_existing_scope_and_an_agent_that_can_apply_it() {
    let federation = Federation::start().await;
    let localities = vec![Locality {
        zone: Some(parse("a")),
        ready: 1,
        total: 1,
    }];

    let _east = Agent::start(
        &federation,
        0,
        registration("east"),
        &[Export {
            localities,
            ..export("east", "demo/a")
        }],
    )
    .await;

    let options = Some(wire::DrainOptions {
        close_after_millis: Some(0),
        ..Default::default()
    });

    for (request, expected) in [
        (request("south", "*", 0), "unknown_cluster"),
        (request("south", "*", 100), "unknown_cluster"),
        (request("east", "", 0), "bad_scope"),
        (request("east", "*", 101), "bad_percent"),
        (request("east", "demo/b", 0), "unknown_scope"),
        (request("east", "zone=b", 50), "unknown_scope"),
        (
            wire::StartDrainRequest {
                options,
                ..request("east", "*", 100)
            },
            "bad_options",
        ),
    ] {
        assert_eq!(
            reason(&start(&federation, 1, request.clone()).await.unwrap_err()),
            expected,
            "{request:?}"
        );
    }

    start(&federation, 1, request("east", "demo/b", 100))
        .await
        .unwrap();
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drains_are_listed_with_their_connections_until_they_expire() {
    let federation = Federation::start().await;
    let [east, _west] = two_exporters(&federation).await;
    let expiring = |millis| {
        let options = Some(wire::DrainOptions {
            expires_after_millis: Some(millis),
            ..Default::default()
        });
        wire::StartDrainRequest {
            options,
            ..request("east", "demo/a", 0)
        }
    };
    start(&federation, 0, expiring(3_600_000)).await.unwrap();
    east.measure(Measurements {
        drained_connections: [(parse("demo/a"), 4)].into(),
        ..Measurements::default()
    })
    .await;
    let list = async || {
        federation
            .admin(2)
            .drains(wire::DrainsRequest {})
            .await
            .unwrap()
            .into_inner()
            .drains
    };
    let listed = eventually(LONG, async || {
        list()
            .await
            .pop()
            .filter(|it| it.open_connections == Some(4))
    })
    .await
    .unwrap();
    // In a new clusterset, a drain is no fence by default.
    let options = expiring(3_600_000).options.map(|it| wire::DrainOptions {
        fence: Some(false),
        ..it
    });
    assert_eq!(
        (listed.scope.as_str(), listed.to_percent, listed.options),
        ("demo/a", 0, options)
    );

    start(&federation, 0, expiring(1)).await.unwrap();
    eventually(LONG, async || list().await.is_empty())
        .await
        .unwrap();
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_aborts_only_the_drain_that_causes_errors() {
    let federation = Federation::start().await;
    let exports = |cluster| ["demo/a", "demo/b", "demo/c"].map(|service| export(cluster, service));
    let east = Agent::start(
        &federation,
        federation.follower().await,
        registration("east"),
        &exports("east"),
    )
    .await;
    let _west = Agent::start(&federation, 0, registration("west"), &exports("west")).await;
    let mut before = requests("demo/a", "east", 1_000_000, 0);
    before
        .traffic
        .add(&requests("demo/c", "east", 1_000_000, 500_000).traffic);
    east.measure(before).await;
    for server in 0..3 {
        let calls = async || {
            federation
                .admin(server)
                .demand(wire::DemandRequest::default())
                .await
                .unwrap()
                .into_inner()
        };

        eventually(LONG, async || !calls().await.clients.is_empty())
            .await
            .unwrap();
    }
    // The drain of demo/a starts last, so that the others are watched when it is aborted.
    let options = Some(wire::DrainOptions {
        max_error_increase: Some(10),
        ..Default::default()
    });
    for service in ["demo/c", "demo/b", "demo/a"] {
        start(
            &federation,
            0,
            wire::StartDrainRequest {
                options,
                ..request("east", service, 0)
            },
        )
        .await
        .unwrap();
    }

    // demo/b fails in the drained cluster, and demo/c fails less than before.
    let mut report = requests("demo/a", "west", 100, 30);
    report
        .traffic
        .add(&requests("demo/b", "east", 100, 100).traffic);
    report
        .traffic
        .add(&requests("demo/c", "west", 100, 20).traffic);
    report.traffic.interval_ms = 1;
    let node = &federation.servers[0].node;
    let aborts = |state: &State| {
        let aborted = state
            .audit()
            .after(0)
            .filter(|record| record.change.action() == "drain_aborted");
        Vec::from_iter(aborted.map(|record| record.change.clone()))
    };
    let is_aborted = async || {
        east.measure(report.clone()).await;
        node.read(|state, _| !aborts(state).is_empty())
    };
    eventually(LONG, is_aborted).await.unwrap();
    let state = node.read(|state, _| state.clone());
    let drained = Vec::from_iter(state.all_drains().map(|(_, scope, _)| scope.to_string()));
    assert_eq!(drained, ["demo/b", "demo/c"], "{:?}", aborts(&state));
    federation.stop().await;
}
