//! What DestinationRules mean, where that is not obvious.

use std::time::Duration;

use agent_policy::{
    Balancing, ConnectionLimits, DestinationRule, HashKey, OutlierDetection, TlsMode, TrafficPolicy,
};
use serde_json::{Value, json};

use super::decode;

fn policy(policy: Value) -> TrafficPolicy {
    decode::<DestinationRule>(&json!({ "host": "web", "trafficPolicy": policy })).unwrap().policy
}

#[test]
fn load_balancers_are_translated() {
    for (balancer, expected) in [
        (json!({ "simple": "LEAST_CONN" }), Some(Balancing::LeastRequest)),
        (json!({ "simple": "UNSPECIFIED" }), None),
        (json!({ "consistentHash": { "useSourceIp": true } }), Some(Balancing::Hash(HashKey::Client))),
        (
            json!({ "consistentHash": { "httpHeaderName": "X-User", "ringHash": {} } }),
            Some(Balancing::Hash(HashKey::Header("x-user".to_owned()))),
        ),
        (
            json!({ "consistentHash": { "httpCookie": { "name": "user", "ttl": "0s" } } }),
            Some(Balancing::Hash(HashKey::Cookie {
                name: "user".to_owned(),
                path: None,
                ttl: Some(Duration::ZERO),
            })),
        ),
    ] {
        assert_eq!(policy(json!({ "loadBalancer": balancer })).balancing, expected);
    }
    for warm_up in [json!({ "warmup": { "duration": "30s" } }), json!({ "warmupDurationSecs": "30s" })] {
        assert_eq!(policy(json!({ "loadBalancer": warm_up })).warm_up, Some(Duration::from_secs(30)));
    }
}

#[test]
fn limits_of_zero_are_no_limits() {
    let pool = json!({
        "tcp": { "maxConnections": 100, "connectTimeout": "30ms" },
        "http": {
            "http1MaxPendingRequests": 1, "http2MaxRequests": 1000, "maxRequestsPerConnection": 0, "maxRetries": 3,
            "idleTimeout": "1m", "useClientProtocol": false,
        },
    });
    let expected = ConnectionLimits {
        connections: Some(100),
        pending_requests: Some(1),
        requests: Some(1_000),
        retries: Some(3),
        requests_per_connection: None,
        idle_timeout: Some(Duration::from_secs(60)),
        connect_timeout: Some(Duration::from_millis(30)),
        ..Default::default()
    };
    assert_eq!(policy(json!({ "connectionPool": pool })).limits, Some(expected));
}

#[test]
fn outlier_detection_is_translated() {
    let none = OutlierDetection {
        server_errors: None,
        gateway_errors: None,
        interval: None,
        ejection_time: None,
        max_ejected_percent: None,
        min_healthy_percent: None,
        local_errors: None,
    };
    for (detection, expected) in [
        (json!({}), none.clone()),
        (
            json!({ "consecutive5xxErrors": 7, "interval": "5m", "baseEjectionTime": "15m" }),
            OutlierDetection {
                server_errors: Some(7),
                interval: Some(Duration::from_secs(300)),
                ejection_time: Some(Duration::from_secs(900)),
                ..none.clone()
            },
        ),
        (
            json!({ "consecutiveErrors": 7, "maxEjectionPercent": 100, "minHealthPercent": 0 }),
            OutlierDetection {
                server_errors: Some(0),
                gateway_errors: Some(7),
                max_ejected_percent: Some(100),
                min_healthy_percent: Some(0),
                ..none
            },
        ),
    ] {
        assert_eq!(policy(json!({ "outlierDetection": detection })).outliers, Some(expected));
    }
}

#[test]
fn ports_and_subsets_have_policies_of_their_own() {
    let random = json!({ "loadBalancer": { "simple": "RANDOM" } });
    let port = json!({ "port": { "number": 80 }, "tls": { "mode": "DISABLE" } });
    let rule: DestinationRule = decode(&json!({
        "host": "web.other.svc.cluster.local",
        "trafficPolicy": { "portLevelSettings": [port] },
        "subsets": [{ "name": "v1", "trafficPolicy": random }],
    }))
    .unwrap();
    assert_eq!(rule.ports[&80].tls, Some(TlsMode::Disable));
    assert_eq!(rule.subsets["v1"].policy.balancing, Some(Balancing::Random));
}
