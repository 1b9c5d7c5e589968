//! The patches that the decoder rejects or skips.

use agent_policy::envoy_filter::{EnvoyFilter, Operation};
use serde_json::{Value, json};

use super::decode;

fn merge(apply_to: &str, matching: &Value, value: &Value) -> Result<EnvoyFilter, String> {
    let patch = json!({ "operation": "MERGE", "value": value });
    decode(
        &json!({ "configPatches": [{ "applyTo": apply_to, "match": matching, "patch": patch }] }),
    )
}

#[test]
fn patch_applies_if_its_pattern_matches_a_part_of_the_version() {
    for (pattern, applies) in [
        (r"^1\..*", true),
        (r"\.[2-9]\d", true),
        ("", true),
        (r"^1\.9.*", false),
    ] {
        let filter = merge(
            "LISTENER",
            &json!({ "proxy": { "proxyVersion": pattern } }),
            &json!({}),
        )
        .unwrap();

        assert_eq!(
            filter.patches[0].operation != Operation::OtherVersion,
            applies,
            "{pattern}"
        );
    }
}

#[test]
fn patch_that_would_apply_only_in_part_is_rejected() {
    let gateway = json!({ "context": "GATEWAY" });
    let outbound = json!({ "context": "SIDECAR_OUTBOUND" });
    let of_host = json!({ "context": "SIDECAR_OUTBOUND", "routeConfiguration": { "vhost": { "name": "web:80" } } });
    let of_port = json!({ "context": "SIDECAR_INBOUND", "listener": { "portNumber": 80 } });
    let option = json!({ "level": 6, "name": 1, "int_value": 1 });

    for (apply_to, matching, value, expected) in [
        (
            "LISTENER",
            &gateway,
            json!({ "socket_options": [option] }),
            "only set TCP keepalive",
        ),
        (
            "LISTENER",
            &gateway,
            json!({ "filter_chains": [] }),
            "unknown field",
        ),
        (
            "LISTENER",
            &outbound,
            json!({ "listener_filters_timeout": "0s" }),
            "not supported for sidecars",
        ),
        (
            "LISTENER",
            &of_port,
            json!({ "per_connection_buffer_limit_bytes": 1 }),
            "one listener for all ports",
        ),
        (
            "VIRTUAL_HOST",
            &of_host,
            json!({}),
            "in the context GATEWAY",
        ),
        (
            "VIRTUAL_HOST",
            &outbound,
            json!({ "rate_limits": [{}] }),
            "rate_limits is not supported here",
        ),
        (
            "ROUTE_CONFIGURATION",
            &gateway,
            json!({ "virtual_hosts": [] }),
            "unknown field",
        ),
        (
            "ROUTE_CONFIGURATION",
            &gateway,
            json!({ "request_headers_to_remove": ["Host"] }),
            "cannot change",
        ),
        (
            "CLUSTER",
            &outbound,
            json!({ "http2_protocol_options": {} }),
            "DestinationRule",
        ),
    ] {
        let error = merge(apply_to, matching, &value).unwrap_err();
        assert!(error.contains(expected), "{error}\nexpected: {expected}");
    }
}
