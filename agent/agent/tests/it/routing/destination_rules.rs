//! Istio's DestinationRules, through the Envoy of a sidecar.

use std::collections::BTreeMap;

use federation_testkit::{DEADLINE, eventually};
use serde_json::{Value, json};

use super::{count, destination_rule};
use crate::support::sidecar::Sidecar;

fn policy(policy: Value) -> [Value; 1] {
    [destination_rule("web", json!({"trafficPolicy": policy}))]
}

#[tokio::test]
async fn clients_use_a_service_as_its_destination_rule_says() {
    let mut sidecar = Sidecar::start().await;
    sidecar
        .add_service("web", &[("broken", "v1"), ("good", "v2")])
        .await;

    for simple in ["ROUND_ROBIN", "LEAST_REQUEST", "RANDOM"] {
        sidecar
            .apply(&policy(json!({"loadBalancer": {"simple": simple}})))
            .await;
        let counts = count(&sidecar, 100).await;
        assert!(counts.keys().eq(["500", "good"]), "{simple}: {counts:?}");
    }

    outliers(&mut sidecar).await;
    limits(&mut sidecar).await;
}

/// An endpoint that returns errors gets no requests for a while.
async fn outliers(sidecar: &mut Sidecar) {
    let outliers = json!({"consecutive5xxErrors": 3, "interval": "1s", "baseEjectionTime": "60s", "maxEjectionPercent": 50});
    sidecar
        .apply(&policy(json!({"outlierDetection": outliers})))
        .await;

    let only_good = async || count(sidecar, 10).await == BTreeMap::from([("good".to_owned(), 10)]);
    eventually(DEADLINE, only_good).await.unwrap();
    let ejections =
        "cluster.local/demo/web_15001.outlier_detection.ejections_enforced_consecutive_5xx";
    assert_eq!(sidecar.envoy.stat(ejections).await, Some(1));
}

/// Requests above the limits fail at once.
async fn limits(sidecar: &mut Sidecar) {
    let limits = json!({"tcp": {"maxConnections": 1}, "http": {"http1MaxPendingRequests": 1}});
    sidecar
        .apply(&policy(json!({"connectionPool": limits})))
        .await;

    // They would wait for a response.
    let requests: Vec<_> = (0..6)
        .map(|_| tokio::spawn(sidecar.request("GET", "web", "/slow", &[]).send()))
        .collect();

    let overflow = "cluster.local/demo/web_15001.upstream_rq_pending_overflow";
    let is_counted = async || {
        sidecar
            .envoy
            .stat(overflow)
            .await
            .is_some_and(|count| count > 0)
    };

    eventually(DEADLINE, is_counted).await.unwrap();
    for request in requests {
        request.abort();
    }
}
