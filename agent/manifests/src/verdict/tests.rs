use serde_json::json;

use super::*;
use crate::yaml::{self, Node};

fn istio(kind: &str, name: &str, spec: &str) -> String {
    format!(
        "{{apiVersion: networking.istio.io/v1alpha3, kind: {kind}, metadata: {{name: {name}}}, spec: {spec}}}"
    )
}

fn gateway_api(kind: &str, spec: &str) -> String {
    format!(
        "{{apiVersion: gateway.networking.k8s.io/v1, kind: {kind}, metadata: {{name: a}}, spec: {spec}}}"
    )
}

fn results(documents: &[String]) -> Vec<Comparison> {
    let documents = yaml::documents(documents.join("\n---\n").as_bytes()).unwrap();
    let objects: Vec<Value> = documents.iter().map(Node::to_json).collect();
    compare(&Vec::from_iter(&objects), MeshSettings::default())
        .into_iter()
        .flatten()
        .collect()
}

#[track_caller]
fn assert_verdicts(documents: &[String], expected: &[Verdict]) {
    let results = results(documents);
    assert_eq!(
        Vec::from_iter(results.iter().map(|found| found.result)),
        expected,
        "{results:#?}"
    );
}

#[test]
fn partial_input_and_errors_that_istio_shares_are_no_difference() {
    let route = "{route: [{destination: {host: cart, subset: blue}}]}";
    let spec = format!("{{hosts: [cart], gateways: [mesh, edge], http: [{route}, {route}]}}");
    assert_verdicts(&[istio("VirtualService", "cart", &spec)], &[Verdict::Same]);
}

#[test]
fn route_to_an_inference_pool_is_unsupported_in_each_definition() {
    let route = |backend: &str| {
        gateway_api(
            "HTTPRoute",
            &format!("{{parentRefs: [{{name: edge}}], rules: [{{backendRefs: [{backend}]}}]}}"),
        )
    };

    let pool =
        route("{group: inference.networking.k8s.io, kind: InferencePool, name: pool, port: 80}");
    let documents = [pool.clone(), route("{name: cart, port: 80}"), pool];
    assert_verdicts(
        &documents,
        &[Verdict::Unsupported, Verdict::Same, Verdict::Unsupported],
    );
    assert!(results(&documents)[0].details[0].starts_with("spec.rules[0].backendRefs[0].kind: "));
}

#[test]
fn service_entry_that_another_one_hides_differs() {
    let entry = |name: &str| {
        let port = "{number: 80, name: http, protocol: HTTP}";
        let endpoint = format!("{{address: {name}.example.com}}");
        let spec = format!(
            "{{hosts: [pay.example.com], ports: [{port}], resolution: DNS, endpoints: [{endpoint}]}}"
        );
        istio("ServiceEntry", name, &spec)
    };

    assert_verdicts(
        &[entry("a"), entry("b")],
        &[Verdict::Same, Verdict::Differs],
    );
}

#[test]
fn table_of_fields_decides_between_differs_and_unsupported() {
    let rule = |name: &str, policy: &str| {
        istio(
            "DestinationRule",
            name,
            &format!("{{host: {name}, trafficPolicy: {policy}}}"),
        )
    };

    let documents = [
        rule(
            "a",
            "{loadBalancer: {consistentHash: {useSourceIp: true, maglev: {tableSize: 101}}}}",
        ),
        rule("b", "{tls: {mode: SIMPLE, sni: [1]}}"),
    ];
    assert_verdicts(&documents, &[Verdict::Differs, Verdict::Unsupported]);
}

#[test]
fn listeners_that_are_not_accepted_differ() {
    for (class, listener, expected) in [
        ("istio", "port: 80, protocol: HTTP", Verdict::Same),
        ("istio", "port: 15021, protocol: HTTP", Verdict::Differs),
        ("istio", "port: 15008, protocol: HBONE", Verdict::Differs),
        (
            "istio-waypoint",
            "port: 15008, protocol: HBONE",
            Verdict::Same,
        ),
    ] {
        let spec = format!("{{gatewayClassName: {class}, listeners: [{{name: a, {listener}}}]}}");
        assert_verdicts(&[gateway_api("Gateway", &spec)], &[expected]);
    }
}

#[test]
fn experimental_kind_of_the_gateway_api_is_unsupported() {
    let policy = gateway_api("XBackendTrafficPolicy", "{}").replace(".k8s.io", ".x-k8s.io");
    assert_verdicts(&[policy], &[Verdict::Unsupported]);
}

#[test]
fn only_filters_with_the_standard_metrics_are_not_needed() {
    let stats = |metric: Value| {
        let config = json!({"configuration": {"value": json!({"metrics": [metric]}).to_string()}});
        let value = json!({"name": "istio.stats", "typed_config": {"value": {"config": config}}});
        json!({"applyTo": "HTTP_FILTER", "patch": {"operation": "INSERT_BEFORE", "value": value}})
    };

    let standard = stats(json!({"dimensions": {"source_cluster": "a"}}));
    let filters = json!({"filters": [{"name": "istio.metadata_exchange"}]});
    let exchange = json!({"applyTo": "CLUSTER", "patch": {"operation": "MERGE", "value": filters}});
    let removal = json!({"applyTo": "HTTP_FILTER", "patch": {"operation": "REMOVE"}});

    for (patches, is_built_in) in [
        (json!([standard, exchange]), true),
        (
            json!([stats(json!({"dimensions": {"tenant": "request.host"}}))]),
            false,
        ),
        (json!([standard, removal]), false),
    ] {
        let filter = istio(
            "EnvoyFilter",
            "a",
            &json!({"configPatches": patches}).to_string(),
        );

        assert_eq!(
            results(&[filter])[0].result == Verdict::NotNeeded,
            is_built_in,
            "{patches}"
        );
    }
}
