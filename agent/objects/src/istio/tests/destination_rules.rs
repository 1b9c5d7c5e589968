//! What DestinationRules mean, where that is not obvious.

use std::time::Duration;

use agent_policy::{
    Balancing, ConnectionLimits, DestinationRule, HashKey, OutlierDetection, Semantics, TlsMode,
    TrafficPolicy,
};
use serde_json::{Value, json};

use super::decode;

fn policy(policy: Value) -> TrafficPolicy {
    decode::<DestinationRule>(&json!({ "host": "web", "trafficPolicy": policy }))
        .unwrap()
        .policy
}

#[test]
fn load_balancers_are_translated() {
    for (balancer, expected) in [
        (
            json!({ "simple": "LEAST_CONN" }),
            Some(Balancing::LeastRequest),
        ),
        (json!({ "simple": "UNSPECIFIED" }), None),
        (
            json!({ "consistentHash": { "useSourceIp": true } }),
            Some(Balancing::Hash(HashKey::Client)),
        ),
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
                attributes: Vec::new(),
            })),
        ),
    ] {
        assert_eq!(
            policy(json!({ "loadBalancer": balancer })).balancing,
            expected
        );
    }

    for warm_up in [
        json!({ "warmup": { "duration": "30s" } }),
        json!({ "warmupDurationSecs": "30s" }),
    ] {
        assert_eq!(
            policy(json!({ "loadBalancer": warm_up })).warm_up,
            Some(Duration::from_secs(30))
        );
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

    assert_eq!(
        policy(json!({ "connectionPool": pool })).limits,
        Some(expected)
    );
}

#[test]
fn idle_timeout_of_tcp_is_the_default_for_http_and_zero_disables_it() {
    let seconds = |seconds| Some(Duration::from_secs(seconds));
    for (pool, of_tcp, of_http) in [
        (
            json!({ "tcp": { "idleTimeout": "9s" } }),
            seconds(9),
            seconds(9),
        ),
        (
            json!({ "tcp": { "idleTimeout": "9s" }, "http": { "idleTimeout": "1s" } }),
            seconds(9),
            seconds(1),
        ),
        (json!({ "tcp": { "idleTimeout": "0s" } }), None, seconds(0)),
    ] {
        let policy = policy(json!({ "connectionPool": pool }));
        assert_eq!(
            (
                policy.tcp_timeouts.idle,
                policy.limits.unwrap().idle_timeout
            ),
            (of_tcp, of_http)
        );
    }
}

#[test]
fn subset_replaces_the_whole_load_balancer_only_in_istio() {
    let rule: DestinationRule = decode(&json!({
        "host": "web",
        "trafficPolicy": { "loadBalancer": { "warmupDurationSecs": "30s" }, "retryBudget": {} },
        "subsets": [{ "name": "v1", "trafficPolicy": { "loadBalancer": { "simple": "ROUND_ROBIN" } } }],
    }))
    .unwrap();

    for (semantics, has_warm_up) in [(Semantics::Isthmus, true), (Semantics::Istio, false)] {
        let policy = rule.policy_with(semantics, 80, rule.subsets.get("v1"));
        assert_eq!(
            (policy.warm_up.is_some(), policy.retry_budget.is_some()),
            (has_warm_up, true)
        );
    }
}

#[test]
fn locality_setting_with_other_labels_or_subzones_keeps_the_subsets() {
    for setting in [
        json!({ "failoverPriority": ["topology.kubernetes.io/zone", "rack"] }),
        json!({ "distribute": [{ "from": "eu/a/rack-1", "to": { "eu/*": 100 } }] }),
        json!({ "distribute": [{ "from": "eu/a/*", "to": { "eu/a/rack-1": 100 } }] }),
    ] {
        let policy = json!({ "loadBalancer": { "localityLbSetting": setting } });
        let spec = json!({ "host": "web", "trafficPolicy": policy, "subsets": [{ "name": "v1" }] });
        assert_eq!(decode::<DestinationRule>(&spec).unwrap().subsets.len(), 1);
    }
}

#[test]
fn outlier_detection_is_translated() {
    let none = OutlierDetection {
        server_errors: None,
        gateway_errors: None,
        deprecated_errors: None,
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
                deprecated_errors: Some(7),
                max_ejected_percent: Some(100),
                min_healthy_percent: Some(0),
                ..none
            },
        ),
    ] {
        assert_eq!(
            policy(json!({ "outlierDetection": detection })).outliers,
            Some(expected)
        );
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
