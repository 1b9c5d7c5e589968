//! Reconciling without faults.

use std::sync::Arc;
use std::time::Duration;

use agent_testkit::fake_api::objects::put;
use federation_testkit::eventually;
use serde_json::json;

use super::fixture;
use super::harness::{Harness, LONG};
use crate::apply::fake::{Fault, key};

#[tokio::test(start_paused = true)]
async fn import_gets_all_objects_and_then_nothing_is_written() {
    let harness = Harness::new(3);
    harness.settled().await;

    harness.fake.edit(|store| {
        let import = store.get(&key("serviceimports", "demo/s0")).unwrap();
        assert_eq!(import["spec"]["ips"], json!(["10.96.0.9"]));
        assert_eq!(import["status"]["clusters"][0]["cluster"], "west");
        assert_eq!(
            import["metadata"]["labels"]["app.kubernetes.io/managed-by"],
            "isthmus"
        );

        let service = store.get(&key("services", "demo/s0-clusterset")).unwrap();
        assert_eq!(service["spec"]["type"], "ClusterIP");
        assert_eq!(
            service["metadata"]["ownerReferences"][0]["uid"],
            import["metadata"]["uid"]
        );
    });

    // For each service: the import, its status, the derived Service and two slices. Besides, two
    // ClusterProperties.
    assert_eq!(harness.fake.calls().len(), 3 * 5 + 2);

    harness.fake.clear_calls();
    harness
        .fake
        .edit(|store| put(store, &key("namespaces", "other"), json!({})));
    harness.input.send_replace(Arc::new(fixture::input(3, 80)));
    tokio::time::sleep(LONG).await;
    assert_eq!(harness.fake.calls().len(), 0, "{:#?}", harness.fake.calls());
    assert!(harness.status().ok() && harness.metrics().contains("outcome=\"done\""));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_written_twice_while_watches_are_behind() {
    let harness = Harness::new(40);
    harness.fake.set_watches_deliver(false);
    harness.input.send_replace(Arc::new(fixture::input(80, 80)));
    harness.settled().await;
    assert_eq!(
        harness.fake.calls().len(),
        80 * 5 + 2,
        "dependent objects are written without waiting for watches"
    );

    // The delayed state causes no writes.
    harness.fake.set_watches_deliver(true);
    harness.input.send_replace(Arc::new(fixture::input(80, 80)));
    tokio::time::sleep(LONG).await;
    assert_eq!(harness.fake.calls().len(), 80 * 5 + 2);
}

#[tokio::test(start_paused = true)]
async fn unconfirmed_write_is_repeated_after_the_timeout() {
    let harness = Harness::new(1);
    harness.settled().await;
    harness.fake.set_watches_deliver(false);
    harness.input.send_replace(Arc::new(fixture::input(1, 81)));
    harness.settled().await;

    // The import is deleted before the watch has delivered its last change.
    harness
        .fake
        .edit(|store| store.remove(&key("serviceimports", "demo/s0")));
    assert!(harness.left() > 0);

    tokio::time::sleep(Duration::from_secs(61)).await;
    harness.fake.set_watches_deliver(true);
    harness.settled().await;
}

#[tokio::test(start_paused = true)]
async fn import_that_is_deleted_just_after_a_write_is_recreated_before_the_timeout() {
    let harness = Harness::new(1);
    harness.settled().await;
    harness.fake.set_watches_deliver(false);
    harness.input.send_replace(Arc::new(fixture::input(1, 81)));
    harness.settled().await;

    harness
        .fake
        .edit(|store| store.remove(&key("serviceimports", "demo/s0")));
    harness.fake.set_watches_deliver(true);
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(harness.left(), 0);
}

#[tokio::test(start_paused = true)]
async fn manual_change_is_reverted_and_removed_export_deleted() {
    let harness = Harness::new(2);
    harness.settled().await;

    let import = key("serviceimports", "demo/s0");
    harness
        .fake
        .edit(|store| store.change(&import, |value| value["spec"]["ips"] = json!(["10.0.0.1"])));
    harness.settled().await;

    harness.fake.edit(|store| {
        assert_eq!(
            store.get(&import).unwrap()["spec"]["ips"],
            json!(["10.96.0.9"])
        )
    });

    harness.input.send_replace(Arc::new(fixture::input(1, 80)));
    harness.settled().await;

    harness.fake.edit(|store| {
        let left: Vec<&String> = store
            .objects
            .keys()
            .filter(|path| path.contains("s1"))
            .collect();
        assert!(left.is_empty(), "{left:?}");
    });
}

#[tokio::test(start_paused = true)]
async fn writes_are_limited_and_never_concurrent_for_one_object() {
    let harness = Harness::new(100);
    harness.settled().await;
    let created = harness.fake.calls().len();
    harness.fake.set_latency(Duration::from_millis(20));

    for port in 81..90 {
        harness
            .input
            .send_replace(Arc::new(fixture::input(100, port)));
        tokio::time::sleep(Duration::from_millis(30)).await;
    }

    harness.settled().await;
    assert_eq!(harness.fake.concurrency(), (32, false));

    // Writes that were replaced in the queue are not sent.
    assert!(
        harness.fake.calls().len() - created < 9 * 300,
        "{}",
        harness.fake.calls().len()
    );
}

#[tokio::test(start_paused = true)]
async fn drain_finishes_running_writes_and_starts_none() {
    let mut harness = Harness::new(100);
    harness.fake.set_latency(Duration::from_secs(1));
    eventually(LONG, async || harness.status().in_flight == 8)
        .await
        .unwrap();

    let trigger = harness.trigger.take().unwrap();
    assert_eq!(
        trigger.drain(LONG).await,
        federation_kit::drain::Drained::Complete
    );

    harness.task.await.unwrap();
    assert_eq!(harness.fake.calls().len(), 8);
    assert_eq!(
        harness.fake.edit(|store| store
            .objects
            .keys()
            .filter(|path| path.contains("serviceimports"))
            .count()),
        8
    );
}

#[tokio::test(start_paused = true)]
async fn drain_does_not_wait_for_a_hanging_api_server() {
    let mut harness = Harness::new(3);
    harness.fake.inject("", usize::MAX, Fault::Hang);
    eventually(LONG, async || harness.status().in_flight > 0)
        .await
        .unwrap();

    let trigger = harness.trigger.take().unwrap();
    assert!(matches!(
        trigger.drain(Duration::from_secs(3)).await,
        federation_kit::drain::Drained::Forced { .. }
    ));

    harness.task.await.unwrap();
}
