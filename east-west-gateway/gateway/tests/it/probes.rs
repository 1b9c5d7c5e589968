//! Health probes between gateways.

use std::collections::BTreeSet;
use std::time::Duration;

use east_west_gateway_gateway::config::Limits;
use federation_testkit::eventually;
use serde_json::Value;

use crate::fake_agent::FakeAgent;
use crate::fixture::{DEADLINE, TestGateway, TestPki};

/// Waits until the only link of a gateway is reachable or unreachable, and returns it.
async fn link(gateway: &TestGateway, answers: bool) -> Value {
    let look = async || {
        let page: Value = serde_json::from_str(&gateway.page("/status").await).unwrap();
        Some(page["links"][0].clone()).filter(|link| link["answers"] == answers)
    };
    eventually(DEADLINE, look).await.unwrap()
}

#[tokio::test]
async fn gateway_measures_links_to_other_gateways() {
    let pki = TestPki::new();
    let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let agent = FakeAgent::start(&pki, "v1", &pki.config("west")).await;
    let west = TestGateway::start(&agent.address, directories[0].path()).await;
    west.ready().await;

    let mut config = pki.config("east");
    config.peers = [(
        "west".parse().unwrap(),
        BTreeSet::from([west.addresses.ingress]),
    )]
    .into();
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let limits = Limits {
        probe_seconds: 1,
        dial_seconds: 1,
        ..Limits::default()
    };
    let east = TestGateway::start_with(&agent.address, directories[1].path(), limits).await;
    east.ready().await;

    let up = link(&east, true).await;
    assert_eq!(
        (&up["cluster"], &up["problem"]),
        (&"west".into(), &Value::Null)
    );
    assert!(
        up["round_trip_ms"]
            .as_f64()
            .is_some_and(|millis| millis > 0.0),
        "{up}"
    );
    assert!(
        up["connect_ms"].as_f64() > up["round_trip_ms"].as_f64(),
        "{up}"
    );
    east.wait_for_metric("isthmus_gateway_probes_total{peer=\"west\",outcome=\"answered\"} 2")
        .await;
    east.wait_for_metric("isthmus_gateway_probes_total{peer=\"west\",outcome=\"failed\"} 0")
        .await;

    let report = agent.probed("west", true).await;
    assert!(
        report.p50_micros > 0 && report.p50_micros <= report.p99_micros,
        "{report:?}"
    );

    // Probes do not delay the shutdown.
    west.stop(Duration::from_secs(5)).await;
    let down = link(&east, false).await;
    assert!(
        down["problem"]
            .as_str()
            .is_some_and(|problem| problem.contains("connection failed")),
        "{down}"
    );
    assert!(
        down["round_trip_ms"].is_number(),
        "measurements were lost: {down}"
    );
    // Reported after the second failure.
    let report = agent.probed("west", false).await;
    assert!(
        report.p50_micros > 0 && report.lost_percent > 0,
        "{report:?}"
    );
    assert!(
        report.sent_segments > 0 && report.received_bytes > 0,
        "{report:?}"
    );
    east.stop(Duration::from_secs(5)).await;
}
