//! The demand of client clusters, and their rooms for spill-over.

use federation_api::convert::capacity::{Rooms, all_demand_from_wire};
use federation_api::federation as wire;
use federation_health::measurements::Measurements;
use federation_model::capacity::{Demand, Utilization};
use federation_model::testing::{export, parse};
use federation_model::{Export, ExportScope, Rate};
use federation_testkit::eventually;

use super::agents::{Agent, registration, requests};
use crate::harness::{Federation, LONG, service};

/// East exports `demo/a`, which takes 100 calls per second, and `demo/b`. South may import neither.
async fn start_agents(federation: &Federation) -> [Agent; 3] {
    let exports =
        [("demo/a", Some(Rate::per_second(100))), ("demo/b", None)].map(|(service, capacity)| {
            Export {
                capacity,
                scope: ExportScope::Clusters([parse("west")].into()),
                ..export("east", service)
            }
        });

    [
        Agent::start(federation, 0, registration("east"), &exports).await,
        Agent::start(federation, 1, registration("west"), &[]).await,
        Agent::start(federation, 1, registration("south"), &[]).await,
    ]
}

/// The proxies have counted 10 calls per second to each service. The agent reports a `demand` for
/// `demo/a`.
fn report(demand: u32) -> Measurements {
    let mut report = requests("demo/a", "east", 50, 0);
    report
        .traffic
        .add(&requests("demo/b", "east", 20, 0).traffic);
    report
        .traffic
        .add(&requests("demo/b", "west", 30, 0).traffic);

    Measurements {
        demand: [(parse("demo/a"), Rate::per_second(demand))].into(),
        ..report
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn demand_is_the_reported_one_or_else_the_counted_calls() {
    let federation = Federation::start().await;
    let [_east, west, south] = start_agents(&federation).await;
    south.measure(report(900)).await;
    west.measure(report(70)).await;

    let demand = async |service| {
        let response = federation
            .admin(2)
            .demand(wire::DemandRequest { service })
            .await
            .unwrap();
        all_demand_from_wire(response.into_inner()).unwrap()
    };

    let of_west = |service, rate| {
        (
            parse(service),
            [(parse("west"), Rate::per_second(rate))].into(),
        )
    };

    let expected = Demand::from([of_west("demo/a", 70), of_west("demo/b", 10)]);
    eventually(LONG, async || demand(None).await == expected)
        .await
        .unwrap();
    assert_eq!(
        demand(Some(service("b"))).await,
        Demand::from([of_west("demo/b", 10)])
    );

    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn client_gets_the_room_that_the_exporters_own_clients_leave() {
    let federation = Federation::start().await;
    let [east, west, south] = start_agents(&federation).await;
    let rooms = |agent: &Agent| agent.handle.rooms.borrow().as_ref().unwrap().rooms.clone();

    for (local_demand, room) in [(60, 250_000), (30, 550_000)] {
        let expected =
            Rooms::from([(parse("demo/a"), [(parse("east"), Utilization(room))].into())]);
        let has_room = async || {
            east.measure(report(local_demand)).await;
            south.measure(report(900)).await;
            west.measure(report(10)).await;
            rooms(&west) == expected
        };

        eventually(LONG, has_room).await.unwrap();
        assert_eq!(rooms(&south), Rooms::new());
    }

    federation.stop().await;
}
