//! Waypoints of Istio's class with Istio's semantics, and policies that are attached to Services.

mod other_clusters;
mod policies;
mod routes;

use std::sync::Arc;

use agent_inject::gateway::{GATEWAY_LABEL, MANAGED_LABEL};
use agent_ir::{Clusterset, Ir, PodNetwork};
use agent_policy::{Semantics, TrustDomainAliases, USE_WAYPOINT};
use agent_testkit::clusterset::config;
use agent_testkit::resources::{self, Resources, pod, service, settings};
use agent_translate::cluster::{AmbientSettings, MeshPod};
use agent_translate::{MeshSettings, Translation, Translator};
use federation_model::testing::parse;
use serde_json::{Value, json};

use super::waypoints::ENVOY;

const LABEL: &str = "istio.io/use-waypoint";

/// A resource with the key `[namespace/]name`, from the YAML of its `spec`.
pub(super) fn object(kind: &str, key: &str, spec: &str) -> Value {
    let (namespace, name) = key.split_once('/').unwrap_or(("demo", key));
    let spec = resources::parse(spec).remove(0);
    json!({"kind": kind, "metadata": {"namespace": namespace, "name": name}, "spec": spec})
}

pub(super) fn policy(key: &str, spec: &str) -> Value {
    object("AuthorizationPolicy", key, spec)
}

/// An HTTPRoute of the Service `api`, which has no pods.
pub(super) fn route(rules: &str) -> Value {
    object(
        "HTTPRoute",
        "api",
        &format!("{{parentRefs: [{{group: '', kind: Service, name: api}}], rules: {rules}}}"),
    )
}

fn in_namespace(namespace: &str, mut resource: Value) -> Value {
    resource["metadata"]["namespace"] = namespace.into();
    resource
}

/// The Service `name` for the pods with the label `app`.
fn selecting(name: &str, cluster_ip: &str, app: &str, port: u16, endpoint: &str) -> Vec<Value> {
    let mut all = service(name, cluster_ip, ("http", port), &[parse(endpoint)]);
    all.last_mut().unwrap()["spec"]["selector"] = json!({"app": app});
    all
}

fn base() -> Vec<Value> {
    let envoy = |name: &str, account: &str, address: &str| {
        pod(
            name,
            account,
            address,
            json!({MANAGED_LABEL.0: MANAGED_LABEL.1, GATEWAY_LABEL: name}),
        )
    };

    let on_node = |node: &str, namespace: &str, name: &str, account: &str, host: u8| {
        let mut pod = in_namespace(
            namespace,
            pod(
                name,
                account,
                format!("10.0.0.{host}"),
                json!({"app": name}),
            ),
        );

        pod["spec"]["nodeName"] = node.into();
        pod
    };

    let listeners = "[{name: mesh, port: 15008, protocol: HBONE}]";
    let mut gateway = object(
        "Gateway",
        "waypoint",
        &format!("{{gatewayClassName: istio-waypoint, listeners: {listeners}}}"),
    );

    gateway["apiVersion"] = "gateway.networking.k8s.io/v1".into();

    let mut all = vec![
        resources::resource(
            "GatewayClass",
            "istio-waypoint",
            json!({"controllerName": "isthmus.dev/gateway"}),
        ),
        gateway,
        envoy("waypoint", "waypoint", "10.0.0.9"),
        envoy("edge", "edge-istio", "10.0.0.8"),
        on_node("a", "demo", "web", "web", 1),
        on_node("b", "demo", "db", "db", 2),
        on_node("a", "other", "store", "store", 5),
        on_node("a", "sidecars", "till", "till", 6),
        on_node("a", "kube-system", "proxy-a", "isthmus-node", 3),
        on_node("b", "kube-system", "proxy-b", "isthmus-node", 4),
    ];

    all.extend(service(
        "waypoint",
        "10.96.0.9",
        ("tcp", 15_008),
        &[parse(ENVOY)],
    ));

    all.extend(service("api", "10.96.0.2", ("http", 80), &[]));
    all.extend(selecting("web", "10.96.0.1", "web", 80, "10.0.0.1:9080"));

    all.extend(selecting(
        "metrics",
        "10.96.0.3",
        "web",
        90,
        "10.0.0.1:9090",
    ));

    for (namespace, name, host) in [("other", "store", 5), ("sidecars", "till", 6)] {
        let service = selecting(
            name,
            &format!("10.96.0.{host}"),
            name,
            80,
            &format!("10.0.0.{host}:9080"),
        );

        all.extend(
            service
                .into_iter()
                .map(|resource| in_namespace(namespace, resource)),
        );
    }

    all
}

/// The namespace `demo` is ambient and uses the waypoint, `other` is only ambient, and `sidecars`
/// has sidecars.
fn cluster(added: &[Value]) -> (Resources, Translator) {
    let mut all = Resources::decode(base().iter().chain(added));
    let mut without_sidecar = all.mesh.pods.clone();
    without_sidecar.retain(|key, _| &*key.namespace != "sidecars");
    all.mesh
        .pods
        .retain(|key, _| !without_sidecar.contains_key(key));

    for (key, pod) in without_sidecar {
        let uid = key.name.to_string();
        let has_proxy = pod.labels.contains_key(GATEWAY_LABEL);
        let network = PodNetwork {
            uid,
            has_proxy,
            condition: Some(true),
            ..PodNetwork::default()
        };

        let pod = MeshPod {
            network: Some(network.into()),
            ..Arc::unwrap_or_clone(pod)
        };
        all.mesh.pods_without_sidecar.insert(key, pod.into());
    }

    let mode = ("istio.io/dataplane-mode", "ambient");
    for (namespace, labels) in [
        ("demo", vec![mode, (LABEL, "waypoint")]),
        ("other", vec![mode]),
    ] {
        let labels = labels
            .into_iter()
            .map(|(key, value)| (key.to_owned(), value.to_owned()));
        all.mesh
            .namespaces
            .insert(parse(namespace), Arc::new(labels.collect()));
    }

    let nodes = parse("kube-system");
    let system = parse("isthmus-system");
    let ambient = AmbientSettings {
        system,
        nodes,
        reads_istio_label: true,
        has_machines: false,
    };

    all.mesh = ambient.enroll(&all.mesh, &all.objects.workload_entries);
    let aliases = TrustDomainAliases([parse("west.lab")].into());
    let settings = MeshSettings {
        semantics: Semantics::Istio,
        aliases,
        ..settings()
    };
    (all, Translator::new(settings))
}

pub(super) fn translation(added: &[Value], federation: Clusterset) -> Translation {
    let (resources, mut translator) = cluster(added);
    resources.translate(&mut translator, federation)
}

fn translate(added: &[Value]) -> Arc<Ir> {
    translation(added, config([])).ir
}

/// One of the Services of `web`, with labels.
fn labeled(name: &str, labels: Value) -> Value {
    let is_service =
        |resource: &Value| resource["kind"] == "Service" && resource["metadata"]["name"] == name;
    let mut service = base().into_iter().find(is_service).unwrap();
    service["metadata"]["labels"] = labels;
    service
}

#[test]
fn objects_of_the_waypoint_have_the_name_of_its_gateway() {
    let Translation { ir, ingresses, .. } = translation(&[], config([]));
    let pods = ingresses
        .gateways
        .values()
        .find_map(|gateway| gateway.pods.as_ref())
        .unwrap();

    assert_eq!(
        [pods.deployment.as_str(), pods.account.as_str()],
        ["waypoint"; 2]
    );

    let ids: Vec<_> = ir
        .waypoints
        .values()
        .map(|waypoint| waypoint.id.to_string())
        .collect();
    assert_eq!(ids, ["spiffe://east.lab/ns/demo/sa/waypoint"]);
}

#[test]
fn service_account_of_an_application_never_becomes_a_waypoint() {
    assert!(
        translate(&[pod("cart", "waypoint", "10.0.0.7", json!({}))])
            .waypoints
            .is_empty()
    );
}

#[test]
fn pod_has_the_waypoint_of_its_services_or_else_of_its_namespace() {
    let named = |service: &str, name: &str| labeled(service, json!({LABEL: name}));

    let shared = json!({LABEL: "waypoint", "istio.io/use-waypoint-namespace": "other"});
    for (services, expected) in [
        (vec![], Some("waypoint")),
        (vec![named("web", "own")], Some("own")),
        (vec![named("metrics", "none")], Some("waypoint")),
        (
            vec![named("metrics", "none"), named("web", "own")],
            Some("own"),
        ),
        (vec![named("metrics", "none"), named("web", "none")], None),
        (vec![labeled("web", shared)], Some("other/waypoint")),
    ] {
        let ir = translate(&services);
        let name = ir
            .workloads
            .get("demo/web")
            .unwrap()
            .labels
            .get(USE_WAYPOINT);
        assert_eq!(name.map(String::as_str), expected, "{services:?}");
    }
}
