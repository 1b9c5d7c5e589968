//! Responses of the API server and their consequences.

use std::sync::Arc;
use std::time::Duration;

use agent_testkit::fake_api::objects::put;
use federation_testkit::eventually;
use serde_json::json;

use super::fixture;
use super::harness::{Harness, LONG};
use crate::apply::FailureReason;
use crate::apply::fake::{Call, Fault, key};

fn respond(status: u16, message: &str) -> Fault {
    Fault::Respond(status, json!({"message": message}).to_string(), None)
}

fn writes_of(harness: &Harness, path: &str) -> Vec<Call> {
    let calls = harness.fake.calls_of(path);
    calls
        .into_iter()
        .filter(|call| call.method == http::Method::PATCH && call.path.ends_with(path))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn rejected_write_is_reported_and_not_retried_until_it_changes() {
    let harness = Harness::new(0);
    harness.fake.inject(
        "serviceimports/s0",
        1,
        respond(422, "spec.ports[0]: Forbidden"),
    );

    harness.input.send_replace(Arc::new(fixture::input(2, 80)));
    harness
        .until(|status| !status.failing.is_empty() && status.in_flight == 0 && status.pending == 1)
        .await;

    let failing = harness.status().failing.clone();
    assert_eq!(
        (failing[0].reason, failing[0].object.as_str()),
        (FailureReason::Refused, "ServiceImport demo/s0")
    );
    assert_eq!(failing[0].message, "spec.ports[0]: Forbidden");

    tokio::time::sleep(LONG).await;
    assert_eq!(writes_of(&harness, "serviceimports/s0").len(), 1);
    assert!(
        !harness.fake.calls_of("serviceimports/s1").is_empty(),
        "other objects are written"
    );

    harness.input.send_replace(Arc::new(fixture::input(2, 81)));
    harness.settled().await;
    assert!(harness.status().ok());
}

#[tokio::test(start_paused = true)]
async fn import_is_not_ready_while_a_quota_rejects_its_service() {
    let harness = Harness::new(0);
    harness.fake.inject(
        "services/s0-clusterset",
        3,
        respond(403, "services \"x\" is forbidden: exceeded quota: q"),
    );

    harness.input.send_replace(Arc::new(fixture::input(1, 80)));
    let ready = || {
        harness.fake.edit(|store| {
            let import = store.get(&key("serviceimports", "demo/s0"));
            import
                .map(|import| import["status"]["conditions"][0].clone())
                .unwrap_or_default()
        })
    };

    eventually(LONG, async || ready()["reason"] == "WriteRefused")
        .await
        .unwrap();

    let condition = ready();
    assert_eq!(condition["status"], "False");
    assert!(
        condition["message"]
            .as_str()
            .unwrap()
            .contains("exceeded quota"),
        "{condition}"
    );

    eventually(LONG, async || {
        let events = harness.fake.calls_of("events");
        events
            .iter()
            .any(|event| event.json().to_string().contains("exceeded quota"))
    })
    .await
    .unwrap();

    harness.settled().await;
    assert_eq!(ready()["status"], "True");
}

#[tokio::test(start_paused = true)]
async fn retry_after_is_respected() {
    let harness = Harness::new(0);
    harness.fake.inject(
        "serviceimports/s0",
        1,
        Fault::Respond(429, "{}".into(), Some(7)),
    );

    harness.input.send_replace(Arc::new(fixture::input(1, 80)));
    harness.settled().await;

    let writes = writes_of(&harness, "serviceimports/s0");
    let pause = writes[1].at - writes[0].at;
    assert!(
        pause >= Duration::from_secs(7) && pause < Duration::from_secs(8),
        "{pause:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn failed_writes_back_off_independently() {
    let harness = Harness::new(0);
    harness
        .fake
        .inject("serviceimports/s0", 8, respond(500, "etcd is gone"));
    harness.input.send_replace(Arc::new(fixture::input(2, 80)));

    harness
        .until(|status| {
            status
                .failing
                .iter()
                .any(|failing| failing.reason == FailureReason::Failed)
        })
        .await;

    harness.settled().await;

    let writes = writes_of(&harness, "serviceimports/s0");
    let pauses: Vec<Duration> = writes
        .windows(2)
        .map(|pair| pair[1].at - pair[0].at)
        .collect();

    assert_eq!(writes.len(), 9);
    assert!(
        pauses[7] > Duration::from_secs(5) && pauses[7] < Duration::from_secs(31),
        "{pauses:?}"
    );
    assert_eq!(writes_of(&harness, "serviceimports/s1").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn hanging_request_delays_only_its_object() {
    let harness = Harness::new(0);
    harness.fake.inject("serviceimports/s0", 1, Fault::Hang);

    let start = tokio::time::Instant::now();
    harness.input.send_replace(Arc::new(fixture::input(3, 80)));

    eventually(LONG, async || {
        harness.fake.calls_of("endpointslices/s2").len() == 1
    })
    .await
    .unwrap();
    assert!(start.elapsed() < Duration::from_secs(1));

    harness.settled().await;
    assert!(start.elapsed() > Duration::from_secs(29));
}

#[tokio::test(start_paused = true)]
async fn missing_permission_is_reported_and_other_kinds_are_written() {
    let harness = Harness::new(0);
    let rbac = "endpointslices.discovery.k8s.io \"x\" is forbidden: User \"a\" cannot create resource \"endpointslices\" in API group \"discovery.k8s.io\"";
    harness
        .fake
        .inject("endpointslices", usize::MAX, respond(403, rbac));
    harness.input.send_replace(Arc::new(fixture::input(50, 80)));
    harness
        .until(|status| status.in_flight == 0 && status.pending == 100)
        .await;

    let status = harness.status();
    assert!(
        status.failing.is_empty() && status.paused.len() == 1,
        "{status:#?}"
    );
    assert_eq!(
        status.paused[0].message,
        "the agent's ClusterRole lacks the verb \"create\" for endpointslices.discovery.k8s.io"
    );

    let requests = harness.fake.calls_of("endpointslices").len();
    assert!(
        requests <= 32,
        "only writes that were already running are sent: {requests}"
    );
    assert_eq!(harness.fake.calls_of("serviceimports").len(), 100);

    // After the rule was added, writes continue within 30 s.
    harness.fake.clear_faults();

    let start = tokio::time::Instant::now();
    harness.settled().await;
    assert!(
        start.elapsed() <= Duration::from_secs(31),
        "{:?}",
        start.elapsed()
    );
}

#[tokio::test(start_paused = true)]
async fn writes_of_a_removed_kind_pause_until_it_is_served_again() {
    let harness = Harness::new(0);
    harness.fake.inject(
        "clusterproperties",
        usize::MAX,
        Fault::Respond(404, "404 page not found".into(), None),
    );

    harness.input.send_replace(Arc::new(fixture::input(1, 80)));
    harness
        .until(|status| {
            status
                .paused
                .iter()
                .any(|paused| paused.reason == FailureReason::Missing)
        })
        .await;

    let requests = harness.fake.calls_of("clusterproperties").len();
    harness
        .fake
        .edit(|store| store.capabilities.properties = false);
    tokio::time::sleep(LONG).await;
    assert_eq!(harness.fake.calls_of("clusterproperties").len(), requests);

    harness.fake.clear_faults();
    harness
        .fake
        .edit(|store| store.capabilities.properties = true);
    harness.settled().await;
    assert!(harness.status().ok());
}

#[tokio::test(start_paused = true)]
async fn terminating_namespace_is_no_failure() {
    let harness = Harness::new(0);
    let terminating = json!({"message": "being terminated", "details": {"causes": [{"reason": "NamespaceTerminating"}]}});
    harness.fake.inject(
        "demo",
        usize::MAX,
        Fault::Respond(403, terminating.to_string(), None),
    );

    harness.input.send_replace(Arc::new(fixture::input(1, 80)));
    eventually(LONG, async || harness.fake.calls_of("demo/").len() > 1)
        .await
        .unwrap();
    assert!(harness.status().ok(), "{:#?}", harness.status());

    harness
        .fake
        .edit(|store| store.remove(&key("namespaces", "demo")));
    let requests = harness.fake.calls_of("demo/").len();
    tokio::time::sleep(LONG).await;
    assert_eq!(harness.fake.calls_of("demo/").len(), requests);
}

#[tokio::test(start_paused = true)]
async fn conflict_is_retried_at_once() {
    let harness = Harness::new(0);
    harness.fake.inject(
        "serviceimports/s0",
        1,
        respond(409, "the object has been modified"),
    );

    harness.input.send_replace(Arc::new(fixture::input(1, 80)));
    harness.settled().await;
    let writes = writes_of(&harness, "serviceimports/s0");
    assert!(writes[1].at - writes[0].at < Duration::from_millis(5));
    assert!(harness.status().ok());
}

#[tokio::test(start_paused = true)]
async fn write_conflict_is_slowed_down_and_names_the_other_manager() {
    let harness = Harness::new(1);
    harness.settled().await;
    let import = key("serviceimports", "demo/s0");

    for _ in 0..12 {
        harness.fake.edit(|store| {
            store.change(&import, |value| {
                value["spec"]["ips"] = json!(["10.6.6.6"]);
                let fields = value["metadata"]["managedFields"].as_array_mut();
                if let Some(fields) = fields {
                    fields.push(
                        json!({"manager": "other-controller", "time": "2026-01-02T00:00:00Z"}),
                    );
                }
            });
        });

        tokio::time::sleep(Duration::from_millis(500)).await;
    }

    assert_eq!(harness.status().write_conflicts, ["ServiceImport demo/s0"]);

    // The first write, five restores, and the sixth, which is recognized as a conflict.
    assert_eq!(writes_of(&harness, "serviceimports/s0").len(), 7);

    let events = harness.fake.calls_of("/events");
    let event = events
        .iter()
        .find(|call| call.json()["reason"] == "Fight")
        .expect("an Event")
        .json();

    assert!(
        event["note"].as_str().unwrap().contains("other-controller"),
        "{event}"
    );
    assert_eq!(event["regarding"]["name"], "s0");

    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(harness.left(), 0, "the object is restored once a minute");

    tokio::time::sleep(Duration::from_secs(200)).await;
    harness.input.send_replace(Arc::new(fixture::input(1, 80)));
    harness
        .until(|status| status.write_conflicts.is_empty())
        .await;
}

#[tokio::test(start_paused = true)]
async fn unmanaged_object_is_not_written_and_reported_once() {
    let harness = Harness::new(0);
    let import = key("serviceimports", "demo/s0");
    harness.fake.edit(|store| {
        put(
            store,
            &import,
            json!({"spec": {"type": "Headless", "ports": []}}),
        )
    });

    harness.input.send_replace(Arc::new(fixture::input(1, 80)));
    harness
        .until(|status| status.unmanaged == ["ServiceImport demo/s0"])
        .await;
    tokio::time::sleep(LONG).await;

    let about = |call: &Call| call.path.contains("demo") && !call.path.contains("/events");
    assert!(
        !harness.fake.calls().iter().any(about),
        "{:#?}",
        harness.fake.calls()
    );
    assert_eq!(harness.fake.calls_of("/events").len(), 1);
}
