//! `isthmus migrate` with files.

use std::process::Command;

use serde_json::{Value, json};

const OPERATOR: &str = "
apiVersion: install.istio.io/v1alpha1
kind: IstioOperator
spec:
  components:
    ingressGateways:
    - {name: istio-ingressgateway, enabled: false}
    - name: partners
      namespace: edge
      enabled: true
      label: {istio: partners}
      k8s: {replicaCount: 3, service: {ports: [{port: 15021}, {port: 443, targetPort: 8443}]}}
  meshConfig:
    accessLogFile: /dev/stdout
    trustDomain: corp.example
    dnsRefreshRate: 5s
    defaultConfig: {gatewayTopology: {numTrustedProxies: 2}}
    extensionProviders: [{name: opa, envoyExtAuthzGrpc: {service: opa.auth.svc.cluster.local, port: 9191}}]
";
const RESOURCES: &str = "
apiVersion: v1
kind: List
items:
- {apiVersion: security.istio.io/v1, kind: AuthorizationPolicy, metadata: {name: ask}, spec: {action: CUSTOM, provider: {name: opa}, rules: [{}]}}
- {apiVersion: networking.istio.io/v1, kind: DestinationRule, metadata: {name: tunnel}, spec: {host: a, trafficPolicy: {tunnel: {targetPort: 1}}}}
- {apiVersion: extensions.istio.io/v1alpha1, kind: WasmPlugin, metadata: {name: plugin}}
- {apiVersion: future.istio.io/v1, kind: Novelty, metadata: {name: unknown}}
- {apiVersion: v1, kind: Namespace, metadata: {name: ambient, labels: {istio.io/dataplane-mode: ambient}}}
- {apiVersion: v1, kind: Pod, metadata: {name: annotated, annotations: {sidecar.istio.io/proxyImage: a}}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: unrelated}}
";

/// The exit code and the JSON output.
fn migrate(files: &[&str]) -> (i32, Value) {
    let directory = tempfile::tempdir().unwrap();
    for (index, text) in files.iter().enumerate() {
        std::fs::write(directory.path().join(format!("{index}.yaml")), text).unwrap();
    }
    let mut isthmus = Command::new(env!("CARGO_BIN_EXE_isthmus"));
    let output = isthmus.args(["migrate", "-o", "json"]).arg(directory.path()).output().unwrap();
    (output.status.code().unwrap(), serde_json::from_slice(&output.stdout).unwrap_or_default())
}

#[test]
fn each_resource_of_istio_gets_a_result() {
    let (code, report) = migrate(&[RESOURCES]);
    let resources = report["resources"].as_array().unwrap();
    let expected = [
        ("ask", "differs", "the provider opa"),
        ("annotated", "differs", "proxyImage has no effect"),
        ("tunnel", "unsupported", "trafficPolicy.tunnel"),
        ("ambient", "unsupported", "use sidecars"),
        ("unknown", "unsupported", "does not support"),
        ("plugin", "unsupported", "use a Lua filter"),
    ];
    assert_eq!((code, resources.len()), (1, expected.len()), "{report:#}");
    for (found, (name, result, detail)) in resources.iter().zip(expected) {
        assert_eq!([&found["name"], &found["result"]], [name, result]);
        assert!(found["details"].to_string().contains(detail), "{found}");
    }
    let first = &migrate(&[RESOURCES, OPERATOR]).1["resources"][0];
    assert_eq!([&first["name"], &first["result"]], ["ask", "same"]);
}

#[test]
fn operator_becomes_chart_values() {
    let (code, report) = migrate(&[OPERATOR]);
    assert_eq!(
        (code, &report["resources"][0]["details"]),
        (0, &json!(["meshConfig.dnsRefreshRate has no equivalent"]))
    );
    for (path, expected) in [
        ("/semantics", json!("istio")),
        ("/sidecars/trustDomainAliases", json!(["corp.example"])),
        ("/sidecars/authorizers/opa/service", json!("auth/opa:9191")),
        ("/telemetry/defaultProviders/accessLogging", json!(["envoy"])),
        ("/ingress/topology/trustedProxies", json!(2)),
        ("/ingress/gateways/0/labels/istio", json!("partners")),
        ("/ingress/gateways/0/ports", json!([{"port": 443, "targetPort": 8443}])),
        ("/ingress/gateways/0/parameters/replicas", json!(3)),
    ] {
        assert_eq!(report["values"].pointer(path), Some(&expected), "{path}");
    }
    assert_eq!(report["values"].pointer("/ingress/gateways/1"), None);
}

#[test]
fn files_from_windows_work_and_broken_ones_are_refused() {
    let windows = format!("\u{feff}{}", OPERATOR.replace('\n', "\r\n"));
    assert_eq!(migrate(&[&windows]).1["values"], migrate(&[OPERATOR]).1["values"]);
    assert_eq!(migrate(&[OPERATOR, "kind: ["]), (2, Value::Null));
}
