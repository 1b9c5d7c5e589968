//! The index equals that of a fresh list after any history; and single cases.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_mcs::names;
use agent_objects::{HttpRoute, Kind, LocalObjects, TABLE_KINDS};
use federation_model::IpFamily;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::source::kinds::{
    EndpointSlices, Namespaces, Nodes, ServiceExports, Services, WatchedKind,
};

fn item(kind: KindRef, object: &Value) -> Item {
    let text = |field: &str| Arc::from(object["metadata"][field].as_str().unwrap_or_default());
    let key = ObjectKey {
        namespace: text("namespace"),
        name: text("name"),
    };
    Item::decode(kind, key, &object.to_string(), &Default::default())
}

impl Index {
    fn put(&mut self, kind: KindRef, object: &Value) -> Touched {
        self.apply(kind, Change::Set(item(kind, object)))
    }

    fn delete(&mut self, kind: KindRef, namespace: &str, name: &str) -> Touched {
        self.apply(
            kind,
            Change::Remove(ObjectKey {
                namespace: namespace.into(),
                name: name.into(),
            }),
        )
    }
}

fn namespace(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

fn service(name: &str, port: u16) -> Value {
    json!({"metadata": {"namespace": "demo", "name": name}, "spec": {"ports": [{"port": port}]}})
}

fn slice(name: &str, of: &str, address: u8) -> Value {
    json!({"metadata": {"namespace": "demo", "name": name, "labels": {"kubernetes.io/service-name": of}},
           "addressType": "IPv4", "ports": [{"port": 80}],
           "endpoints": [{"addresses": [format!("10.0.0.{address}")]}]})
}

fn export(name: &str, label: u8) -> Value {
    json!({"metadata": {"namespace": "demo", "name": name}, "spec": {"exportedLabels": {"n": label.to_string()}}})
}

fn index() -> Index {
    Index::new(Some("demo/gateway".parse().unwrap()), true, None)
}

#[test]
fn only_exported_services_are_published() {
    let mut index = index();
    assert!(index.put(&Namespaces, &namespace("demo")).local);
    assert!(!index.put(&Services, &service("echo", 80)).local);
    assert!(
        !index
            .put(&EndpointSlices, &slice("echo-1", "echo", 1))
            .local
    );
    assert!(index.local.objects().services.is_empty());
    assert!(index.put(&ServiceExports, &export("echo", 1)).local);

    let objects = index.local.objects().clone();
    assert_eq!((objects.services.len(), objects.slices.len()), (1, 1));

    let unchanged: [(KindRef, Value); 5] = [
        (&Services, service("echo", 80)),
        (&EndpointSlices, slice("echo-1", "echo", 1)),
        (&ServiceExports, export("echo", 1)),
        (&EndpointSlices, slice("other-1", "other", 1)),
        (&Services, service("other", 80)),
    ];

    for (kind, object) in unchanged {
        assert!(!index.put(kind, &object).local, "{object}");
    }

    assert!(!index.delete(&Services, "demo", "other").local);

    let echo = "demo/echo".parse().unwrap();
    assert!(
        index
            .put(&EndpointSlices, &slice("echo-2", "echo", 2))
            .local
    );

    let now = index.local.objects();
    let first = |objects: &LocalObjects| Arc::clone(&objects.slices[&echo]["echo-1"]);
    assert!(
        Arc::ptr_eq(&first(&objects), &first(now)),
        "unchanged objects are shared"
    );
    assert!(Arc::ptr_eq(&objects.services[&echo], &now.services[&echo]));
}

#[test]
fn slice_follows_its_service_label() {
    let mut index = index();
    for object in [export("a", 0), export("b", 0)] {
        index.put(&ServiceExports, &object);
    }

    index.put(&EndpointSlices, &slice("s", "a", 1));
    assert!(index.put(&EndpointSlices, &slice("s", "b", 1)).local);

    let owners: Vec<String> = index
        .local
        .objects()
        .slices
        .keys()
        .map(ToString::to_string)
        .collect();
    assert_eq!(owners, ["demo/b"]);

    let mut unlabeled = slice("s", "b", 1);
    unlabeled["metadata"]["labels"] = json!({});
    assert!(index.put(&EndpointSlices, &unlabeled).local);
    assert!(index.local.objects().slices.is_empty());
}

#[test]
fn export_ends_when_its_deletion_is_requested() {
    let mut index = index();
    index.put(&ServiceExports, &export("echo", 0));
    let mut deleted = export("echo", 0);
    deleted["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");

    let touched = index.put(&ServiceExports, &deleted);
    assert!(touched.local && touched.observed);
    assert!(index.local.objects().exports.is_empty());
    assert!(
        index
            .observed
            .exports
            .values()
            .all(|export| export.deleting)
    );
}

#[test]
fn objects_of_the_controller_are_observed_and_not_exported() {
    let mut index = index();
    let echo = "demo/echo".parse().unwrap();
    let name = names::derived_name(&echo);
    let mut derived = service(&name.name, 80);
    derived["metadata"]["labels"] = json!({"app.kubernetes.io/managed-by": "isthmus"});

    let touched = index.put(&Services, &derived);
    assert!(touched.observed && !touched.local);

    let slice_name = names::derived_slice_name(&"demo/echo".parse().unwrap(), IpFamily::IPv4, 0);
    let mut derived_slice = slice(&slice_name.name, &name.name, 1);
    derived_slice["metadata"]["labels"]["endpointslice.kubernetes.io/managed-by"] =
        json!("isthmus.dev");
    index.put(&EndpointSlices, &derived_slice);

    assert_eq!(
        (Services.count(&index), index.observed.slices.len()),
        (1, 1)
    );
    assert!(index.observed.derived[&name].managed);

    // Without the label it blocks the controller, which must see that.
    derived["metadata"]["labels"] = json!({});
    index.put(&Services, &derived);
    assert!(!index.observed.derived[&name].managed);

    index.delete(&Services, "demo", &name.name);
    index.delete(&EndpointSlices, "demo", &slice_name.name);
    assert!(index.observed.derived.is_empty() && index.observed.slices.is_empty());
}

#[test]
fn invalid_object_keeps_its_last_version_until_it_is_deleted() {
    let mut index = index();
    index.put(&ServiceExports, &export("echo", 0));
    let invalid =
        json!({"metadata": {"namespace": "demo", "name": "echo"}, "spec": {"exportedLabels": 1}});
    let touched = index.put(&ServiceExports, &invalid);
    assert!(touched.problems && !touched.local);

    let list = Change::Replace(vec![item(&ServiceExports, &invalid)]);
    assert!(!index.apply(&ServiceExports, list).local);
    assert_eq!(
        (
            index.local.objects().exports.len(),
            index.problems.report().len()
        ),
        (1, 1)
    );

    let touched = index.clear(&ServiceExports);
    assert!(
        touched.local
            && index.local.objects().exports.is_empty()
            && index.problems.report().is_empty()
    );
}

#[test]
fn gateway_addresses_depend_on_the_type_of_their_service() {
    let gateway = |spec: Value, status: Value| {
        let mut spec = spec;
        spec["ports"] = json!([{"name": "metrics", "port": 15020},
                               {"name": "mtls", "port": 443, "nodePort": 30443}]);
        json!({"metadata": {"namespace": "demo", "name": "gateway"}, "spec": spec, "status": status})
    };

    let node = |name: &str, address: &str, ready: &str| {
        json!({"metadata": {"name": name, "labels": {"topology.kubernetes.io/zone": "z1"}},
               "status": {"addresses": [{"type": "InternalIP", "address": address},
                                        {"type": "Hostname", "address": name}],
                          "conditions": [{"type": "Ready", "status": ready}]}})
    };

    let mut pods = slice("gateway-1", "gateway", 7);
    pods["ports"] = json!([{"name": "mtls", "port": 15443}]);
    pods["endpoints"][0]["nodeName"] = json!("n1");

    let ingress = |of: Value| json!({"loadBalancer": {"ingress": [of]}});
    let cases = [
        (
            gateway(json!({"type": "ClusterIP"}), json!({})),
            vec!["10.0.0.7:15443"],
            None,
        ),
        (
            gateway(json!({"type": "NodePort"}), json!({})),
            vec!["192.0.2.1:30443", "192.0.2.2:30443"],
            None,
        ),
        (
            gateway(
                json!({"type": "NodePort", "ipFamilies": ["IPv6"]}),
                json!({}),
            ),
            vec![],
            Some("no node"),
        ),
        (
            gateway(
                json!({"type": "NodePort", "externalTrafficPolicy": "Local"}),
                json!({}),
            ),
            vec!["192.0.2.1:30443"],
            None,
        ),
        (
            gateway(
                json!({"type": "LoadBalancer"}),
                ingress(json!({"ip": "198.51.100.4"})),
            ),
            vec!["198.51.100.4:443"],
            None,
        ),
        (
            gateway(
                json!({"type": "LoadBalancer"}),
                ingress(json!({"hostname": "lb.example"})),
            ),
            vec!["lb.example:443"],
            None,
        ),
        (
            gateway(json!({"type": "LoadBalancer"}), json!({})),
            vec![],
            Some("no address"),
        ),
    ];

    for (service, external, problem) in cases {
        let mut index = index();
        assert!(
            index.gateways.current().problem.is_some(),
            "there is no Service yet"
        );

        for object in [
            node("n1", "192.0.2.1", "True"),
            node("n2", "192.0.2.2", "True"),
            node("n3", "192.0.2.3", "False"),
        ] {
            index.put(&Nodes, &object);
        }

        index.put(&EndpointSlices, &pods);
        assert!(index.put(&Services, &service).gateways);
        assert!(!index.put(&Services, &service).gateways);

        let now = index.gateways.current();
        let found = now
            .external
            .iter()
            .map(|gateway| gateway.address.to_string());

        let named = now
            .named
            .iter()
            .map(|gateway| format!("{}:{}", gateway.host, gateway.port));
        let found: Vec<String> = found.chain(named).collect();
        assert_eq!(found, external, "{service}");
        assert_eq!(now.ready.len(), 1);
        assert_eq!(now.problem.is_some(), problem.is_some());
        assert!(problem.is_none_or(|part| now.problem.unwrap().contains(part)));
    }
}

#[test]
fn node_that_is_excluded_from_load_balancers_is_used_if_it_is_the_only_one() {
    let node = |name: &str, address: &str, labels: Value| {
        json!({"metadata": {"name": name, "labels": labels},
               "status": {"addresses": [{"type": "InternalIP", "address": address}],
                          "conditions": [{"type": "Ready", "status": "True"}]}})
    };

    let mut index = index();
    index.put(
        &Services,
        &json!({"metadata": {"namespace": "demo", "name": "gateway"},
                "spec": {"type": "NodePort", "ports": [{"port": 15443, "nodePort": 30443}]}}),
    );
    assert!(index.gateways.current().problem.is_some());

    let excluded = json!({"node.kubernetes.io/exclude-from-external-load-balancers": ""});
    index.put(&Nodes, &node("n1", "192.0.2.1", excluded));

    let addresses = |index: &Index| -> Vec<String> {
        index
            .gateways
            .current()
            .external
            .iter()
            .map(|gateway| gateway.address.to_string())
            .collect()
    };

    assert_eq!(addresses(&index), ["192.0.2.1:30443"]);

    index.put(&Nodes, &node("n2", "192.0.2.2", json!({})));
    assert_eq!(addresses(&index), ["192.0.2.2:30443"]);
}

const NAMES: [&str; 3] = ["a", "b", "c"];

fn tested_kinds() -> [KindRef; 5] {
    [
        &Namespaces,
        &Services,
        &EndpointSlices,
        &ServiceExports,
        &TABLE_KINDS[0],
    ]
}

/// One change in a cluster, by the positions of kind and name.
#[derive(Debug, Clone)]
enum Step {
    Set(usize, usize, Value),
    Delete(usize, usize),
    /// The version of a watch expired.
    Relist(usize),
}

fn object(kind: usize, name: usize, variant: u8) -> Value {
    match kind {
        0 => namespace(NAMES[name]),
        1 => service(NAMES[name], variant.into()),
        2 => slice(NAMES[name], NAMES[usize::from(variant) % 3], variant),
        3 => export(NAMES[name], variant),
        _ => {
            json!({"metadata": {"namespace": "demo", "name": NAMES[name]}, "spec": {"threshold": variant}})
        }
    }
}

fn step() -> impl Strategy<Value = Step> {
    let target = (0..5_usize, 0..NAMES.len());
    prop_oneof![
        4 => (target.clone(), 1..4_u8).prop_map(|((kind, name), variant)| {
            Step::Set(kind, name, object(kind, name, variant))
        }),
        2 => target.prop_map(|(kind, name)| Step::Delete(kind, name)),
        1 => (0..5_usize).prop_map(Step::Relist),
    ]
}

/// The objects of the API server.
#[derive(Debug, Default)]
struct Cluster([BTreeMap<usize, Value>; 5]);

impl Cluster {
    fn list(&self, kind: usize) -> Change {
        Change::Replace(
            self.0[kind]
                .values()
                .map(|object| item(tested_kinds()[kind], object))
                .collect(),
        )
    }
}

proptest! {
    #[test]
    fn any_history_ends_as_a_fresh_list(steps in proptest::collection::vec(step(), 0..60)) {
        let mut cluster = Cluster::default();
        let mut index = index();
        for step in steps {
            let before = index.local.objects().clone();
            let touched = match step {
                Step::Set(kind, name, object) => {
                    let touched = index.put(tested_kinds()[kind], &object);
                    cluster.0[kind].insert(name, object);
                    touched
                }
                Step::Delete(kind, name) => {
                    cluster.0[kind].remove(&name);
                    index.delete(tested_kinds()[kind], if kind == 0 { "" } else { "demo" }, NAMES[name])
                }
                Step::Relist(kind) => index.apply(tested_kinds()[kind], cluster.list(kind)),
            };
            prop_assert_eq!(touched.local, &before != index.local.objects(), "published if, and only if, changed");
        }
        let mut fresh = self::index();
        for (position, kind) in tested_kinds().into_iter().enumerate() {
            fresh.apply(kind, cluster.list(position));
        }
        prop_assert_eq!(index.local.objects(), fresh.local.objects());
        // After a restart the first lists change nothing.
        let mut restarted = Index::new(None, true, Some(index.local.objects()));
        for (position, kind) in tested_kinds().into_iter().enumerate() {
            prop_assert!(!restarted.apply(kind, cluster.list(position)).local);
        }
        prop_assert_eq!(restarted.local.objects(), fresh.local.objects());
    }
}

#[test]
fn route_that_leaves_the_mesh_is_removed() {
    let kind: KindRef = TABLE_KINDS
        .iter()
        .find(|kind| kind.kind.resource == HttpRoute::RESOURCE)
        .unwrap();

    let route = |parent: Value, status: Value| json!({"metadata": {"namespace": "demo", "name": "a"}, "spec": {"parentRefs": [parent]}, "status": status});
    let service = || json!({"group": "", "kind": "Service", "name": "echo"});
    let other = || json!({"group": "example.com", "kind": "Bucket", "name": "a"});
    let written =
        json!({"parents": [{"parentRef": service(), "controllerName": "isthmus.dev/mesh"}]});
    let mut index = index();

    let routes = |index: &mut Index| {
        let mesh = index
            .mesh
            .update(&index.local)
            .map(|mesh| mesh.routes.len());
        (index.local.objects().http_routes.len(), mesh)
    };

    index.put(kind, &route(service(), json!({})));
    assert_eq!(routes(&mut index), (1, Some(1)));

    index.put(kind, &route(other(), written));
    assert_eq!(
        routes(&mut index),
        (0, Some(1)),
        "until the writer has removed the status"
    );

    index.put(kind, &route(other(), json!({})));
    assert_eq!(routes(&mut index), (0, Some(0)));
    assert!(index.problems.report().is_empty());

    index.put(kind, &route(service(), json!({})));
    index.apply(kind, Change::Replace(Vec::new()));
    assert_eq!(routes(&mut index), (0, Some(0)));
}

#[test]
fn error_for_another_controller_is_no_problem() {
    let kind: KindRef = TABLE_KINDS
        .iter()
        .find(|kind| kind.kind.resource == HttpRoute::RESOURCE)
        .unwrap();
    let route = |rule: Value| {
        let spec = json!({"parentRefs": [{"name": "gateway"}], "rules": [rule]});
        json!({"metadata": {"namespace": "demo", "name": "a"}, "spec": spec})
    };

    let mut index = index();
    assert!(index.put(kind, &route(json!({}))).local);
    assert_eq!(
        index.put(kind, &route(json!({"sessionPersistence": {}}))),
        Touched::default()
    );

    assert_eq!(
        index.local.objects().http_routes.len(),
        1,
        "the last valid version"
    );

    let mesh = index.mesh.update(&index.local).unwrap();
    let problem = mesh.routes.values().next().unwrap().problem.as_deref();
    assert_eq!(
        problem,
        Some("spec.rules[0].sessionPersistence: is not supported")
    );
}

#[test]
fn unsupported_resource_of_istio_is_a_problem() {
    for name in ["WasmPlugin", "EnvoyFilter"] {
        let kind: KindRef = TABLE_KINDS
            .iter()
            .find(|kind| kind.kind.resource.kind == name)
            .unwrap();

        let spec = json!({"configPatches": [{"applyTo": "BOOTSTRAP"}]});
        let mut index = index();
        index.put(
            kind,
            &json!({"metadata": {"namespace": "demo", "name": "a"}, "spec": spec}),
        );

        assert!(
            index.problems.report()[0]
                .message
                .contains("is not supported")
        );
    }
}
