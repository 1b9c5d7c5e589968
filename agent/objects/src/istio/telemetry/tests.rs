use agent_policy::telemetry::{Metric, SpanTag};
use serde_json::{Value, json};

use super::*;

fn decode(spec: &Value) -> Result<Telemetry, String> {
    let resource = json!({ "metadata": { "name": "a", "namespace": "shop" }, "spec": spec });
    crate::decode(&Document::from_value(&resource).unwrap()).map_err(|finding| finding.to_string())
}

#[test]
fn all_supported_fields_are_decoded() {
    let telemetry = decode(&json!({
        "metrics": [{ "reportingInterval": "15s", "overrides": [
            { "match": { "metric": "GRPC_REQUEST_MESSAGES" }, "disabled": true },
            { "match": { "metric": "REQUEST_COUNT", "mode": "SERVER" },
              "tagOverrides": { "host": { "value": "request.host" }, "response_code": { "operation": "REMOVE" } } },
        ] }],
        "accessLogging": [{ "providers": [{ "name": "envoy" }], "filter": { "expression": "response.code >= 500\n" } }],
        "tracing": [{ "randomSamplingPercentage": 0.5, "customTags": { "user": { "header": { "name": "x-user" } } } }],
    }))
    .unwrap();

    let [change] = telemetry.metrics[0].overrides.as_slice() else {
        panic!("{telemetry:?}")
    };

    assert_eq!(
        (change.mode, change.metric),
        (Some(Mode::Server), Some(Metric::RequestCount))
    );

    assert_eq!(
        json!(change.tags),
        json!({ "host": "request.host", "response_code": null })
    );
    assert_eq!(
        telemetry.access_logging[0].filter.as_deref(),
        Some("response.code >= 500")
    );

    let tracing = &telemetry.tracing[0];
    assert_eq!(tracing.sampling.unwrap().millionths, 5_000);
    assert_eq!(
        tracing.tags.as_ref().unwrap()["user"],
        SpanTag::Header("x-user".to_owned(), String::new())
    );
    assert!(decode(&Value::Null).unwrap().has_no_selector());
}

#[test]
fn label_is_omitted_if_its_value_is_certainly_not_cel() {
    for (value, is_kept) in [
        ("%REQ(x-user)%", false),
        ("%{REQUEST_ID}", false),
        (r#"request.headers["x-user"] | "none""#, false),
        ("request.referer | 'https://example.com'", false),
        ("request.size > 1 || response.size > 1", true),
        (r#"request.host + "'|" + '"|'"#, true),
        (r"request.host + '\'|'", true),
        ("'''a'|b'''", true),
        ("request.host // a | b", true),
    ] {
        let overrides = json!([{ "tagOverrides": { "a": { "value": value } } }]);
        let telemetry = decode(&json!({ "metrics": [{ "overrides": overrides }] })).unwrap();
        let tags = &telemetry.metrics[0].overrides[0].tags;
        assert_eq!(tags["a"].as_deref(), is_kept.then_some(value), "{value}");
    }
}

#[test]
fn errors_name_the_field_and_the_cause() {
    let tags = |tags| json!({ "metrics": [{ "overrides": [{ "tagOverrides": tags }] }] });

    let tracing = |rule| json!({ "tracing": [rule] });
    for (spec, expected) in [
        (
            tags(json!({ "le": { "value": "1" } })),
            "tagOverrides: \"le\" is not available as a label",
        ),
        (
            tags(json!({ "a\"b": { "value": "1" } })),
            "is not available as a label",
        ),
        (tags(json!({ "a": {} })), "\"a\" needs a value"),
        (
            tags(json!({ "a": { "value": "1)%%ENVIRONMENT(X" } })),
            "has a % in its value",
        ),
        (
            json!({ "metrics": [{ "overrides": [{ "match": { "metric": "REQUESTS" } }] }] }),
            "match.metric: unknown variant",
        ),
        (
            tracing(json!({ "randomSamplingPercentage": 101 })),
            "is not a percentage",
        ),
        (
            tracing(json!({ "providers": [{ "name": "a" }, { "name": "b" }] })),
            "providers: has more than 1",
        ),
        (
            tracing(json!({ "disableContextPropagation": true })),
            "Propagation: is not supported",
        ),
        (
            tracing(json!({ "customTags": { "a": {} } })),
            "needs exactly one of",
        ),
    ] {
        let error = decode(&spec).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
