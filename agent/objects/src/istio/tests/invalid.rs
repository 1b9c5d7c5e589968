//! Errors, with their fields.

use agent_policy::DestinationRule;
use serde_json::{Value, json};

use super::decode;
use crate::VirtualService;

fn assert_error<T: std::fmt::Debug>(found: Result<T, String>, expected: &str) {
    let error = found.unwrap_err();
    assert!(error.starts_with(expected), "{error}\nexpected: {expected}");
}

/// Each case replaces fields of a valid `spec`.
#[test]
fn errors_in_virtual_services_name_the_field() {
    let ignored = "ignored: spec.http: applies only to gateways that spec.gateways does not name";

    let tls = |name: &str| json!([{ "match": [{ "sniHosts": [name] }], "route": [{ "destination": { "host": "a" } }] }]);
    for (fields, expected) in [
        (
            json!({ "hosts": [], "gateways": ["public"] }),
            "spec.hosts: is missing or empty",
        ),
        (
            json!({ "hosts": ["a b"], "gateways": ["public"] }),
            "spec.hosts[0]: is not a host name",
        ),
        (
            json!({ "gateways": ["public"], "tls": tls("other") }),
            "spec.tls[0].match[0].sniHosts[0]: is not within spec.hosts",
        ),
        (
            json!({ "http": [{ "match": [{ "gateways": ["a"] }], "directResponse": { "status": 200 } }] }),
            ignored,
        ),
        (
            json!({ "hosts": ["web", "*.shop"] }),
            "spec.hosts[1]: \"*.shop\" is not the host of a service",
        ),
        (
            json!({ "hosts": ["*"] }),
            "spec.hosts[0]: \"*\" is not the host",
        ),
        (
            json!({ "hosts": [], "gateways": ["mesh", "public"] }),
            "spec.hosts: is missing or empty",
        ),
        (json!({ "http": [] }), "spec.http: is missing or empty"),
        (
            json!({ "http": vec![json!({}); 1_001] }),
            "spec.http: has more than 1000 entries",
        ),
        (
            json!({ "tcp": [{ "match": [{ "sourceSubnet": "10.0.0.0/8" }], "route": [{ "destination": { "host": "a" } }] }] }),
            "spec.tcp[0].match[0].sourceSubnet: is not supported",
        ),
        (json!({ "htpp": [] }), "spec.htpp: unknown field `htpp`"),
        (
            json!({ "exportTo": ["A"] }),
            "spec.exportTo[0]: namespace has the character 'A'",
        ),
    ] {
        let mut spec = json!({ "hosts": ["web"], "http": [{ "route": [{ "destination": { "host": "web" } }] }] });
        spec.as_object_mut()
            .unwrap()
            .extend(fields.as_object().unwrap().clone());
        assert_error(decode::<VirtualService>(&spec), expected);
    }
}

/// The fields are below `spec.http[0]`.
#[test]
fn errors_in_rules_name_the_field() {
    let to = |host: &str, weight: i64| json!({ "destination": { "host": host }, "weight": weight });

    let exclusive = ": requires exactly one of route, redirect, directResponse and delegate";
    for (fields, expected) in [
        (json!({ "redirect": { "uri": "/" } }), exclusive),
        (json!({ "route": [] }), exclusive),
        (
            json!({ "route": [], "redirect": { "uri": "/" }, "fault": {} }),
            ".fault: is supported only together with",
        ),
        (json!({ "delegate": { "name": "a" } }), exclusive),
        (
            json!({ "route": [], "delegate": {} }),
            ".delegate: missing field `name`",
        ),
        (
            json!({ "route": [to("a.com.", 1)] }),
            ".route[0].destination.host: \"a.com.\" is not the host",
        ),
        (
            json!({ "route": [to("a", -1)] }),
            ".route[0].weight: -1 is not a number from 0 to 1000000",
        ),
        (
            json!({ "route": [to("a", 0), to("b", 0)] }),
            ".route: has several destinations, but none with a weight",
        ),
        (
            json!({ "route": [to("*.shop.svc.cluster.local", 1)] }),
            ".route[0].destination.host: \"*.shop.svc.cluster.local\" is not the host",
        ),
        (
            json!({ "match": [{ "uri": { "regex": "(" } }] }),
            ".match[0].uri.regex: is not a regular expression",
        ),
        (
            json!({ "match": [{ "uri": { "exact": "", "regex": "a" } }] }),
            ".match[0].uri: has more than one of",
        ),
        (
            json!({ "match": [{ "headers": { "a b": {} } }] }),
            ".match[0].headers",
        ),
        (
            json!({ "match": [{ "queryParams": { "": {} } }] }),
            ".match[0].queryParams.: is empty or longer",
        ),
        (
            json!({ "match": [{ "port": 0 }] }),
            ".match[0].port: 0 is not a port number",
        ),
        (
            json!({ "fault": { "abort": { "http2Error": "a" } } }),
            ".fault.abort.http2Error: is not supported",
        ),
        (
            json!({ "match": vec![json!({}); 101] }),
            ".match: has more than 100 entries",
        ),
        (
            json!({ "timeout": "5" }),
            ".timeout: \"5\" is not a duration such as",
        ),
        (
            json!({ "timeout": "-1s" }),
            ".timeout: \"-1s\" is not a duration",
        ),
        (
            json!({ "timeout": "1.2.3s" }),
            ".timeout: \"1.2.3s\" is not a duration",
        ),
        (
            json!({ "timeout": "99999999h" }),
            ".timeout: is longer than 292 years",
        ),
        (
            json!({ "retries": { "retryOn": "5xx" } }),
            ".retries: has no attempts",
        ),
        (
            json!({ "retries": { "attempts": 1, "retryOn": "6xx" } }),
            ".retries.retryOn: \"6xx\" is not a condition",
        ),
        (
            json!({ "fault": { "abort": {} } }),
            ".fault.abort: requires either httpStatus or grpcStatus",
        ),
        (
            json!({ "fault": { "delay": { "fixedDelay": "0s" } } }),
            ".fault.delay.fixedDelay: is shorter than 1ms",
        ),
        (
            json!({ "mirrorPercentage": { "value": 101 } }),
            ".mirrorPercentage.value: 101 is not a percentage",
        ),
        (
            json!({ "headers": { "request": { "set": { "a": "%ENVIRONMENT(b)%" } } } }),
            ".headers.request.set.a: contains a var",
        ),
        (
            json!({ "headers": { "response": { "set": { "host": "a" } } } }),
            ".headers.response: \"host\" cannot be changed",
        ),
        (
            json!({ "corsPolicy": { "allowOrigins": [{}] } }),
            ".corsPolicy.allowOrigins[0]: matches every origin",
        ),
    ] {
        let mut rule = json!({ "route": [{ "destination": { "host": "web" } }] });
        rule.as_object_mut()
            .unwrap()
            .extend(fields.as_object().unwrap().clone());

        let spec = json!({ "hosts": ["web"], "http": [rule] });
        assert_error(
            decode::<VirtualService>(&spec),
            &format!("spec.http[0]{expected}"),
        );
    }
}

/// The fields are below `spec`.
#[test]
fn errors_in_destination_rules_name_the_field() {
    let policy = |fields: Value| json!({ "trafficPolicy": fields });

    let port = json!({ "port": { "number": 80 } });
    for (fields, expected) in [
        (json!({ "host": "a.*.local" }), "host: "),
        (
            json!({ "subsets": [{ "name": "a|b" }] }),
            "subsets[0].name: subset name has the character '|'",
        ),
        (
            json!({ "subsets": [{ "name": "a" }, { "name": "a" }] }),
            "subsets: has \"a\" twice",
        ),
        (
            policy(json!({ "tls": { "mode": "MUTUAL" } })),
            "trafficPolicy.tls",
        ),
        (
            policy(json!({ "tunnel": { "targetPort": 1 } })),
            "trafficPolicy.tunnel: is not supported",
        ),
        (
            policy(json!({ "portLevelSettings": [port, port] })),
            "trafficPolicy.portLevelSettings: has port 80 twice",
        ),
        (
            policy(json!({ "tls": { "sni": "a" } })),
            "trafficPolicy.tls: is not supported without a mode",
        ),
        (
            policy(
                json!({ "loadBalancer": { "localityLbSetting": { "distribute": [{ "from": "eu/*", "to": { "us/*": 90 } }] } } }),
            ),
            "trafficPolicy.loadBalancer.localityLbSetting.distribute[0].to: requires weights from 1 to 100 whose sum is 100",
        ),
        (
            policy(json!({ "loadBalancer": { "consistentHash": {} } })),
            "trafficPolicy.loadBalancer.consistentHash: requires exactly one of httpHeaderName",
        ),
        (
            policy(json!({ "outlierDetection": { "maxEjectionPercent": 101 } })),
            "trafficPolicy.outlierDetection.maxEjectionPercent: 101 is not a number from 0 to 100",
        ),
    ] {
        let mut spec = json!({ "host": "web" });
        spec.as_object_mut()
            .unwrap()
            .extend(fields.as_object().unwrap().clone());
        assert_error(
            decode::<DestinationRule>(&spec),
            &format!("spec.{expected}"),
        );
    }
}
