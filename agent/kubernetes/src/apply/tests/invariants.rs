//! Invariants: from any state and after any faults, the controller converges, runs one write per
//! object, and then stops.

use std::sync::Arc;
use std::time::Duration;

use agent_testkit::fake_api::objects::put;
use proptest::prelude::*;
use serde_json::json;

use super::fixture;
use super::harness::{Harness, LONG};
use crate::apply::fake::{FakeApiServer, Fault, key};

/// An event in the cluster or the federation.
#[derive(Debug, Clone)]
enum Event {
    /// The federation exports this number of services, on this port.
    Exports(usize, u16),
    /// Another client changes an import.
    Edit(usize),
    /// Another client deletes an import. The objects that it owns remain for now.
    Delete(usize),
    /// The next writes fail with this status.
    Fault(u16, usize),
    /// The watches stop or resume.
    Watches(bool),
    /// Time passes, in milliseconds.
    Elapsed(u64),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        (0_usize..6, 80_u16..83).prop_map(|(services, port)| Event::Exports(services, port)),
        (0_usize..6).prop_map(Event::Edit),
        (0_usize..6).prop_map(Event::Delete),
        (
            prop_oneof![Just(409), Just(429), Just(500), Just(503), Just(403)],
            1_usize..5
        )
            .prop_map(|(status, times)| Event::Fault(status, times)),
        any::<bool>().prop_map(Event::Watches),
        (0_u64..500).prop_map(Event::Elapsed),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn controller_converges_after_any_events(events in prop::collection::vec(event(), 1..14)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
        runtime.block_on(run(events));
    }
}

async fn run(events: Vec<Event>) {
    let fake = FakeApiServer::new();
    fake.edit(|store| put(store, &key("namespaces", "demo"), json!({})));

    // Objects of an earlier run.
    let stale =
        json!({"metadata": {"labels": {"app.kubernetes.io/managed-by": "isthmus"}}, "spec": {}});
    fake.edit(|store| put(store, &key("serviceimports", "demo/s3"), stale.clone()));
    fake.edit(|store| put(store, &key("serviceimports", "demo/old"), stale));
    let harness = Harness::on(fake, 2);

    for event in events {
        let import = |index: usize| key("serviceimports", &format!("demo/s{index}"));

        match event {
            Event::Exports(services, port) => {
                harness
                    .input
                    .send_replace(Arc::new(fixture::input(services, port)));
            }
            Event::Edit(index) => harness.fake.edit(|store| {
                store.change(&import(index), |value| {
                    value["spec"]["ips"] = json!(["10.0.0.1"])
                });
            }),
            Event::Delete(index) => harness.fake.edit(|store| store.remove(&import(index))),
            Event::Fault(status, times) => {
                harness
                    .fake
                    .inject("demo", times, Fault::Respond(status, "{}".into(), None));
            }
            Event::Watches(deliver) => harness.fake.set_watches_deliver(deliver),
            Event::Elapsed(millis) => elapse(Duration::from_millis(millis)).await,
        }

        tokio::task::yield_now().await;
    }

    harness.fake.clear_faults();
    harness.fake.set_watches_deliver(true);
    harness.settled().await;
    assert!(
        !harness.fake.concurrency().1,
        "two concurrent writes of one object"
    );

    elapse(Duration::from_secs(1)).await;
    harness.fake.clear_calls();
    elapse(LONG).await;

    let calls = harness.fake.calls();
    assert!(calls.is_empty(), "still writing: {calls:#?}");
    assert!(
        harness.status().failing.is_empty(),
        "{:#?}",
        harness.status()
    );
}

/// Advances the paused clock and runs everything that becomes due.
async fn elapse(time: Duration) {
    let _elapsed = tokio::time::timeout(time, std::future::pending::<()>()).await;
}
