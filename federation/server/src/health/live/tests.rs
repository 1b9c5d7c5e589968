use federation_model::link::{Link, Percentiles};
use federation_model::recovery::Recovery;
use federation_model::traffic::failure::{TrafficFailure, TrafficUnit};
use federation_model::traffic::{TrafficReport, TrafficStats};
use federation_model::{ServiceId, testing};

use super::state::RECONNECT_GRACE;
use super::*;
use crate::dashboard::test_state::TestState;

fn calls(connections: u32, failed_connections: u32) -> Measurements {
    let stats = TrafficStats {
        connections,
        failed_connections,
        ..TrafficStats::default()
    };
    testing::measured_imports([((testing::parse("demo/a"), None), stats)]).into()
}

fn update(server: u64, connected: &[&str]) -> Vec<u8> {
    let connected = connected.iter().map(ToString::to_string).collect();
    wire::LiveUpdate {
        server,
        connected,
        measurements: Vec::new(),
        counts: Vec::new(),
    }
    .encode_to_vec()
}

#[tokio::test(start_paused = true)]
async fn agent_is_disconnected_when_no_server_has_its_connection() {
    let live = LiveMeasurements::new(History::default());
    let state = TestState::new(&["west"]).state();
    let west = testing::parse("west");
    let now = UnixMillis(100_000);
    let since = |known| live.signals(&state, now, known)[&west].disconnected_since;
    assert_eq!(since(true), None, "this server has just started");

    let connected = live.connect(&west);
    tokio::time::advance(Duration::from_secs(9)).await;
    assert_eq!(since(true), None);
    live.receive(&update(2, &["west"]), now);
    drop(connected);
    tokio::time::advance(Duration::from_secs(3)).await;
    assert_eq!(since(true), None, "the agent moved to another server");
    live.receive(&update(2, &[]), now);
    tokio::time::advance(RECONNECT_GRACE / 2).await;
    assert_eq!(since(true), None, "it may be moving again");
    tokio::time::advance(Duration::from_secs(2)).await;
    assert_eq!(since(true), Some(UnixMillis(97_500)));
    assert_eq!(
        since(false),
        None,
        "a server that has shared nothing may have the connection"
    );
}

#[tokio::test(start_paused = true)]
async fn distant_agent_has_more_time_to_reconnect() {
    let live = LiveMeasurements::new(History::default());
    let state = TestState::new(&["west"]).state();
    let west = testing::parse("west");
    let now = UnixMillis(100_000);
    let p50 = 400_000.into();
    let round_trip = Some(Percentiles {
        p50,
        p90: p50,
        p99: p50,
    });
    let links = [(
        testing::parse("east"),
        Link {
            round_trip,
            loss_percent: 0,
            recovery: Recovery::Stable,
            relays: Vec::new(),
            is_lossy: false,
        },
    )];
    let inputs = Arc::new(FailoverInputs {
        links: links.into(),
        ..FailoverInputs::default()
    });
    live.record(
        &west,
        Measurements {
            inputs,
            ..Measurements::default()
        },
        now,
    );
    let is_disconnected = || {
        live.signals(&state, now, true)[&west]
            .disconnected_since
            .is_some()
    };

    let connected = live.connect(&west);
    assert!(!is_disconnected());
    drop(connected);
    tokio::time::advance(Duration::from_secs(4)).await;
    assert!(!is_disconnected());
    tokio::time::advance(Duration::from_secs(1)).await;
    assert!(is_disconnected());
}

#[tokio::test(start_paused = true)]
async fn failed_calls_count_until_calls_succeed() {
    let live = LiveMeasurements::new(History::default());
    let state = TestState::new(&["east"]).state();
    let east = testing::parse("east");
    let service = testing::parse::<ServiceId>("demo/a");
    let failure = || {
        let signals = live.signals(&state, UnixMillis(0), true);
        signals[&east]
            .failing_calls
            .get(&service)
            .and_then(TrafficStats::failure)
    };
    let down = Some(TrafficFailure {
        unit: TrafficUnit::Connections,
        is_down: true,
    });
    live.record(&east, calls(2, 2), UnixMillis(0));
    assert_eq!(failure(), down);
    live.record(&east, Measurements::default(), UnixMillis(0));
    assert_eq!(failure(), down, "nothing was called since");
    live.record(&east, calls(2, 0), UnixMillis(0));
    assert_eq!(failure(), None);

    let link = |recovery| {
        let links = [(
            testing::parse("west"),
            Link {
                round_trip: None,
                loss_percent: 0,
                recovery,
                relays: Vec::new(),
                is_lossy: false,
            },
        )]
        .into();

        let inputs = Arc::new(FailoverInputs {
            links,
            ..FailoverInputs::default()
        });

        Measurements {
            inputs,
            ..calls(2, 2)
        }
    };
    live.record(
        &east,
        link(Recovery::Down {
            since: UnixMillis(0),
        }),
        UnixMillis(0),
    );
    assert_eq!(failure(), down);
    live.record(
        &east,
        Measurements {
            traffic: TrafficReport::default(),
            ..link(Recovery::Stable)
        },
        UnixMillis(0),
    );
    assert_eq!(failure(), None, "the link has recovered");
}

#[tokio::test(start_paused = true)]
async fn target_that_accepts_no_connection_is_reported_although_others_serve_the_calls() {
    let live = LiveMeasurements::new(History::default());
    let state = TestState::new(&["east"]).state();
    let east = testing::parse("east");
    let service = testing::parse::<ServiceId>("demo/a");
    let failing_targets = [((service.clone(), testing::parse("west")), 500)].into();

    live.record(
        &east,
        Measurements {
            failing_targets,
            ..Measurements::default()
        },
        UnixMillis(0),
    );

    let failing = || {
        let signals = live.signals(&state, UnixMillis(9_000), true);
        signals[&east]
            .failing_targets
            .get(&service)
            .map(|targets| targets.values().map(|at| at.0).sum())
    };
    assert_eq!(failing(), None, "its endpoints may have been replaced");

    tokio::time::advance(Duration::from_millis(500)).await;
    assert_eq!(failing(), Some(8_000_u64));
}

#[tokio::test]
async fn other_servers_receive_each_report_once() {
    let here = LiveMeasurements::new(History::default());
    let there = LiveMeasurements::new(History::default());
    let east = testing::parse("east");
    here.record(&east, calls(1, 0), UnixMillis(0));
    here.record(&east, calls(2, 0), UnixMillis(0));

    let message = here.next_update(ServerId(1)).encode_to_vec();
    there.receive(&message, UnixMillis(0));
    assert_eq!(there.of(&east).as_deref(), Some(&calls(2, 0)));
    assert_eq!(there.sharing_servers(), [ServerId(1)].into());
    assert_eq!(here.next_update(ServerId(1)).measurements, []);

    assert_eq!(
        there.next_update(ServerId(2)).measurements,
        [],
        "reports are not passed on twice"
    );

    there.receive(b"\xff", UnixMillis(0));
    assert_eq!(there.sharing_servers().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn reported_demand_expires() {
    let live = LiveMeasurements::new(History::default());
    let west = testing::parse("west");
    let demand = BTreeMap::from([(testing::parse("demo/a"), Rate::per_second(7))]);

    live.record(
        &west,
        Measurements {
            demand: demand.clone(),
            ..Measurements::default()
        },
        UnixMillis(0),
    );

    tokio::time::advance(Duration::from_secs(14)).await;
    assert_eq!(
        (live.has_reported_demand(), live.reported_demand(&west)),
        (true, demand)
    );

    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(
        (live.has_reported_demand(), live.reported_demand(&west)),
        (false, BTreeMap::new())
    );
}
