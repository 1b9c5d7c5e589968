//! `isthmus migrate` with files, and with a script in place of a cluster.

#![allow(
    clippy::indexing_slicing,
    reason = "a missing field of JSON reads as null"
)]

use std::process::Command;

use serde_json::{Value, json};

use crate::fake_cluster::FakeCluster;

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
    let output = isthmus
        .args(["migrate", "-o", "json"])
        .arg(directory.path())
        .output()
        .unwrap();

    (
        output.status.code().unwrap(),
        serde_json::from_slice(&output.stdout).unwrap_or_default(),
    )
}

/// Each resource as `NAME: RESULT`, by name.
fn results(report: &Value) -> Vec<String> {
    let describe = |it: &Value| {
        format!(
            "{}: {}",
            it["name"].as_str().unwrap(),
            it["result"].as_str().unwrap()
        )
    };

    let mut results: Vec<_> = report["resources"]
        .as_array()
        .unwrap()
        .iter()
        .map(describe)
        .collect();

    results.sort();
    results
}

#[track_caller]
fn assert_warning(report: &Value, part: &str) {
    assert!(report["warnings"].to_string().contains(part), "{report:#}");
}

#[test]
fn each_resource_of_istio_gets_a_result() {
    let (code, report) = migrate(&[RESOURCES]);
    let resources = report["resources"].as_array().unwrap();

    let expected = [
        ("ask", "differs", "the provider opa"),
        ("annotated", "differs", "proxyImage has no effect"),
        ("tunnel", "unsupported", "trafficPolicy.tunnel"),
        ("unknown", "unsupported", "does not support"),
        ("plugin", "unsupported", "Use a Lua filter"),
    ];
    assert_eq!((code, resources.len()), (1, expected.len()), "{report:#}");

    for (found, (name, result, detail)) in resources.iter().zip(expected) {
        assert_eq!([&found["name"], &found["result"]], [name, result]);
        assert!(found["details"].to_string().contains(detail), "{found}");
    }

    assert_eq!(report["unrelated"], 1);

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
        (
            "/telemetry/defaultProviders/accessLogging",
            json!(["envoy"]),
        ),
        ("/ingress/topology/trustedProxies", json!(2)),
        ("/ingress/gateways/0/labels/istio", json!("partners")),
        (
            "/ingress/gateways/0/ports",
            json!([{"port": 15021}, {"port": 443, "targetPort": 8443}]),
        ),
        ("/ingress/gateways/0/parameters/replicas", json!(3)),
    ] {
        assert_eq!(report["values"].pointer(path), Some(&expected), "{path}");
    }

    assert_eq!(report["values"].pointer("/ingress/gateways/1"), None);
}

#[test]
fn demo_profile_has_its_ports_providers_and_sampling() {
    let traces = |name: &str, rule: Value| {
        object(
            "telemetry.istio.io/v1",
            "Telemetry",
            name,
            json!({"tracing": [rule]}),
        )
    };

    let jaeger = json!([{"name": "jaeger"}]);

    for spec in [
        json!({"profile": "demo"}),
        json!({"values": {"profile": "demo"}}),
    ] {
        let (_, report) = migrate(&[&list(vec![
            object("install.istio.io/v1alpha1", "IstioOperator", "mesh", spec),
            traces("default", json!({"providers": jaeger})),
            traces(
                "sampled",
                json!({"providers": jaeger, "randomSamplingPercentage": 10}),
            ),
        ])]);

        assert_eq!(
            results(&report),
            ["default: differs", "mesh: same", "sampled: same"]
        );

        let values = &report["values"];
        assert_eq!(values["ingress"]["gateways"][0]["ports"][3]["port"], 31_400);
        assert_eq!(
            values["telemetry"]["providers"]["jaeger"]["service"],
            "istio-system/jaeger-collector:4317"
        );
    }
}

#[test]
fn files_from_windows_work() {
    let windows = format!("\u{feff}{}", OPERATOR.replace('\n', "\r\n"));
    assert_eq!(
        migrate(&[&windows]).1["values"],
        migrate(&[OPERATOR]).1["values"]
    );
}

#[test]
fn file_that_does_not_parse_is_reported_with_the_results_of_the_others() {
    let (code, report) = migrate(&["{{- if .Values.enabled }}\nkind: [", RESOURCES]);
    assert_eq!(
        (code, results(&report)),
        (2, results(&migrate(&[RESOURCES]).1))
    );

    assert!(
        report["unreadable"][0]["file"]
            .as_str()
            .unwrap()
            .ends_with("0.yaml"),
        "{report:#}"
    );
}

#[test]
fn input_without_a_result_gets_a_warning() {
    for (files, warning) in [
        (vec![], "no resource and no configuration"),
        (vec!["# comment\n", OPERATOR], "these files are empty"),
        (vec!["istio: {enabled: true}"], "these files mention Istio"),
        (
            vec!["{kind: Template, objects: [{apiVersion: security.istio.io/v1}]}"],
            "these files mention Istio",
        ),
    ] {
        let (code, report) = migrate(&files);
        assert_eq!(code, 0);
        assert_warning(&report, warning);
    }

    let cluster = FakeCluster::new();
    let output = cluster.isthmus(&["analyze", "-"]);
    assert!(
        output.status.success()
            && String::from_utf8_lossy(&output.stderr).contains("has no resource")
    );
}

#[test]
fn mesh_config_is_found_in_each_way_to_install_istio() {
    let values = "{meshConfig: {trustDomain: shop.example}}";
    let argo = |helm: &str| {
        let source = format!("{{chart: istiod, helm: {helm}}}");
        format!(
            "{{apiVersion: argoproj.io/v1alpha1, kind: Application, spec: {{sources: [{source}]}}}}"
        )
    };

    for document in [
        "{trustDomain: shop.example, rootNamespace: mesh}".to_owned(),
        values.to_owned(),
        format!("{{global: {{istioNamespace: istio-system}}, istiod: {values}}}"),
        "{apiVersion: v1, kind: ConfigMap, metadata: {name: shared}, data: {mesh: 'trustDomain: shop.example'}}".to_owned(),
        format!("{{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, spec: {{chart: {{spec: {{chart: istiod}}}}, values: {values}}}}}"),
        format!("{{apiVersion: sailoperator.io/v1, kind: Istio, spec: {{values: {values}}}}}"),
        format!("helmCharts: [{{name: istiod, valuesInline: {values}}}]"),
        argo(&format!("{{values: '{values}'}}")),
        argo(&format!("{{valuesObject: {values}}}")),
        argo("{parameters: [{name: meshConfig.trustDomain, value: shop.example}]}"),
    ] {
        let (code, report) = migrate(&[&document]);
        let aliases = &report["values"]["sidecars"]["trustDomainAliases"];
        assert_eq!((code, &report["resources"][0]["result"]), (0, &json!("same")), "{document}: {report:#}");
        assert_eq!(*aliases, json!(["shop.example"]), "{document}");
    }

    let details = &migrate(&[&argo("{valueFiles: [mesh.yaml]}")]).1["resources"][0]["details"];
    assert!(
        details.to_string().contains("valueFiles is not read"),
        "{details}"
    );
}

#[test]
fn values_of_istiod_need_no_mesh_config() {
    let values = "{global: {proxy: {excludeIPRanges: 192.0.2.0/24, resources: {limits: {cpu: 1}}}}, pilot: {replicaCount: 2}}";
    let (_, report) = migrate(&[values, "{replicaCount: 2, global: {proxy: {url: a}}}"]);
    let details =
        json!(["values.global.proxy.excludeIPRanges has no equivalent: use the pod annotation"]);
    assert_eq!(
        (&report["resources"][0]["details"], &report["unrelated"]),
        (&details, &json!(1))
    );

    assert_eq!(
        report["values"]["sidecars"]["resources"],
        json!({"limits": {"cpu": 1}})
    );
}

#[test]
fn missing_gateway_or_collector_is_a_warning_and_not_a_difference() {
    let resources = "
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: public}
spec: {selector: {istio: edge}, servers: [{hosts: [shop.example.com], port: {number: 80, name: http, protocol: HTTP}}]}
---
{apiVersion: telemetry.istio.io/v1, kind: Telemetry, metadata: {name: traces}, spec: {tracing: [{providers: [{name: apm}]}]}}
";
    let (_, report) = migrate(&[resources]);
    assert_eq!(results(&report), ["public: same", "traces: same"]);
    assert_warning(
        &report,
        "Gateway public: its selector matches no known gateway",
    );
    assert_warning(&report, "Telemetry traces: the provider apm");

    let release = "{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, metadata: {name: istio-edge}, spec: {chart: {spec: {chart: gateway}}}}";
    let config = "extensionProviders: [{name: apm, datadog: {service: apm.ops.svc.cluster.local, port: 8126}}]";
    let (_, report) = migrate(&[resources, release, config]);
    assert_eq!(
        results(&report),
        [
            ": differs",
            "istio-edge: same",
            "public: same",
            "traces: differs"
        ]
    );
    assert_eq!(
        (
            &report["warnings"],
            &report["values"]["ingress"]["gateways"]
        ),
        (&json!([]), &json!([]))
    );
}

#[test]
fn classes_decide_which_gateways_routes_and_ingresses_are_compared() {
    let gateway = |name: &str, class: &str| {
        let spec = json!({"gatewayClassName": class, "listeners": [{"name": "http", "port": 80, "protocol": "HTTP"}]});
        object("gateway.networking.k8s.io/v1", "Gateway", name, spec)
    };

    let route = |name: &str, parents: Value| {
        let pool = json!({"group": "inference.networking.k8s.io", "kind": "InferencePool", "name": "pool", "port": 80});
        let spec = json!({"parentRefs": parents, "rules": [{"backendRefs": [pool]}]});
        object("gateway.networking.k8s.io/v1", "HTTPRoute", name, spec)
    };

    let ingress = |name: &str, class: &str| {
        object(
            "networking.k8s.io/v1",
            "Ingress",
            name,
            json!({"ingressClassName": class}),
        )
    };

    let mut annotated = ingress("annotated", "nginx");
    annotated["metadata"]["annotations"] = json!({"kubernetes.io/ingress.class": "istio"});

    let (code, report) = migrate(&[&list(vec![
        gateway("mesh", "istio"),
        gateway("foreign", "cilium"),
        route("to-foreign", json!([{"name": "foreign"}])),
        route("to-both", json!([{"name": "foreign"}, {"name": "mesh"}])),
        ingress("of-nginx", "nginx"),
        ingress("of-istio", "istio"),
        annotated,
    ])]);

    assert_eq!(
        results(&report),
        [
            "annotated: unsupported",
            "mesh: same",
            "of-istio: unsupported",
            "to-both: unsupported"
        ]
    );
    assert_eq!((code, &report["other_controllers"]), (1, &json!(3)));
}

#[test]
fn statistics_filter_of_istio_is_not_needed() {
    let patch = json!({"applyTo": "HTTP_FILTER", "patch": {"operation": "INSERT_BEFORE", "value": {"name": "istio.stats"}}});
    let filter = object(
        "networking.istio.io/v1alpha3",
        "EnvoyFilter",
        "stats",
        json!({"configPatches": [patch]}),
    );

    let (code, report) = migrate(&[&filter.to_string()]);
    assert_eq!(
        (code, results(&report)),
        (0, vec!["stats: not_needed".to_owned()])
    );
    assert_eq!(
        report["values"].pointer("/sidecars/envoyFilterNamespaces"),
        None
    );
}

#[test]
fn each_sign_of_ambient_mode_enables_it() {
    let release = |chart: &str, values: Value| {
        let spec = json!({"chart": {"spec": {"chart": chart}}, "values": values});
        object("helm.toolkit.fluxcd.io/v2", "HelmRelease", "istio", spec)
    };
    let listener = json!({"name": "mesh", "port": 15008, "protocol": "HBONE"});
    let waypoint = json!({"gatewayClassName": "istio-waypoint", "listeners": [listener]});

    for sign in [
        object(
            "install.istio.io/v1alpha1",
            "IstioOperator",
            "mesh",
            json!({"profile": "ambient"}),
        ),
        release("istiod", json!({"profile": "ambient"})),
        release("cni", json!({"ambient": {"enabled": true}})),
        release("ztunnel", json!({"resources": {"requests": {"cpu": 1}}})),
        labeled(
            "Namespace",
            "shop",
            json!({"istio.io/dataplane-mode": "ambient"}),
        ),
        labeled(
            "Service",
            "cart",
            json!({"istio.io/use-waypoint": "waypoint"}),
        ),
        object(
            "gateway.networking.k8s.io/v1",
            "Gateway",
            "waypoint",
            waypoint,
        ),
    ] {
        let (code, report) = migrate(&[&sign.to_string()]);
        assert_eq!(
            (code, &report["resources"][0]["result"]),
            (0, &json!("same")),
            "{report:#}"
        );

        assert_eq!(
            report["values"]["ambient"],
            json!({"enabled": true, "istioLabel": true, "waypoints": true}),
            "{sign}"
        );
        assert_eq!(report["values"]["ingress"]["istioClass"], true);
    }

    assert_eq!(
        migrate(&[&release("cni", json!({})).to_string()]).1["values"].get("ambient"),
        None
    );
}

#[test]
fn limits_of_waypoints_are_reported() {
    let listener = json!({"name": "mesh", "port": 15008, "protocol": "HBONE", "allowedRoutes": {"namespaces": {"from": "All"}}});
    let waypoint = json!({"gatewayClassName": "istio-waypoint", "listeners": [listener]});
    let rule = json!({"issuer": "login.example.com", "jwksUri": "https://login.example.com/keys"});

    let (_, report) = migrate(&[&list(vec![
        labeled(
            "Namespace",
            "shop",
            json!({"istio.io/dataplane-mode": "ambient"}),
        ),
        labeled(
            "Service",
            "cart",
            json!({"istio.io/use-waypoint": "shared", "istio.io/use-waypoint-namespace": "ops"}),
        ),
        object(
            "gateway.networking.k8s.io/v1",
            "Gateway",
            "shared",
            waypoint,
        ),
        object(
            "security.istio.io/v1",
            "RequestAuthentication",
            "tokens",
            json!({"jwtRules": [rule]}),
        ),
    ])]);

    assert_eq!(
        results(&report),
        [
            "cart: unsupported",
            "shared: differs",
            "shop: same",
            "tokens: differs"
        ]
    );
}

#[test]
fn cluster_is_read_with_its_ingresses_and_its_shared_mesh_config() {
    let workload = |kind: &str, app: &str, container: Value| {
        let template =
            json!({"metadata": {"labels": {"app": app}}, "spec": {"containers": [container]}});
        object("apps/v1", kind, app, json!({ "template": template }))
    };

    let mut ztunnel = workload("DaemonSet", "ztunnel", json!({"name": "istio-proxy"}));
    ztunnel["status"] = json!({"desiredNumberScheduled": 1});

    let istiod = workload(
        "Deployment",
        "istiod",
        json!({"env": [{"name": "SHARED_MESH_CONFIG", "value": "shared"}]}),
    );

    let ingress = object(
        "networking.k8s.io/v1",
        "Ingress",
        "cart",
        json!({"ingressClassName": "istio"}),
    );

    let mut shared = labeled("ConfigMap", "shared", json!({}));
    shared["data"] = json!({"mesh": "trustDomain: shop.example"});

    let cluster = FakeCluster::new();
    cluster.write("objects", &list(vec![ztunnel, istiod, ingress]));
    cluster.write("shared", &list(vec![shared]));
    cluster.program(
        "kubectl",
        "*customresourcedefinitions*) ;;\n*,ingresses.*) cat objects;;\n*metadata.name=shared*) cat shared;;\n*configmaps*) echo '{}';;",
    );

    let output = cluster.isthmus(&["migrate", "-o", "json"]);
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(
        results(&report),
        [
            "cart: unsupported",
            "istiod: not_needed",
            "shared: same",
            "ztunnel: not_needed"
        ]
    );

    assert_eq!(
        report["values"]["ambient"],
        json!({"enabled": true, "waypoints": true})
    );
    assert_warning(&report, "remove it before you set ambient.istioLabel=true");
}

fn object(api: &str, kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": api, "kind": kind, "metadata": {"namespace": "shop", "name": name}, "spec": spec})
}

fn labeled(kind: &str, name: &str, labels: Value) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"namespace": "shop", "name": name, "labels": labels}})
}

fn list(items: Vec<Value>) -> String {
    json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string()
}
