//! Derived Services with a cluster IP, and EndpointSlices that list pods.

use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::GatewayZones;
use agent_imports::pod_access::{DirectEndpoint, LocalPath, ServiceAccess};
use federation_model::export::Protocol;
use serde_json::{Value, json};

use super::fixture::setup;
use crate::absent_pods::KEEP;
use crate::egress_ports::ports_in_use;
use crate::names::{FIELD_MANAGER, MANAGED_BY, MANAGED_BY_VALUE, MCS_SERVICE_NAME, VIP_CLASS};
use crate::testing::Store;
use crate::{
    AbsentPods, Action, Freshness, Input, Object, ObservedObjects, PrunedImports, desired_objects,
    diff,
};

const READABLE: &str = "Service demo/echo-clusterset";
const HASHED: &str = "Service demo/isthmus-2soqq2mch7";
const SLICE: &str = "EndpointSlice demo/isthmus-2soqq2mch7-v4";

fn cluster(export: &str) -> (Input, Store) {
    setup(&format!(
        "kind: Federation\nexports: [{{cluster: west, service: demo/echo, ports: ['a:80/TCP', 'b:81/TCP'], {export}}}]
---\nkind: Namespace\nmetadata: {{name: demo}}"
    ))
}

fn assign_cluster_ip(input: &mut Input, local_path: LocalPath) {
    let access = ServiceAccess {
        cluster_ips: vec!["10.96.0.9".parse().unwrap()],
        local_path,
        ..ServiceAccess::default()
    };

    Arc::make_mut(&mut input.plan)
        .pod_access
        .services
        .insert("demo/echo".parse().unwrap(), access);
}

fn field(store: &Store, key: &str, pointer: &str) -> Value {
    store
        .get(key)
        .and_then(|object| object.pointer(pointer).cloned())
        .unwrap_or_default()
}

#[test]
fn new_import_gets_a_readable_name_and_is_ready_with_its_cluster_ip() {
    let (mut input, mut store) = cluster("age: 1");
    Arc::make_mut(&mut input.plan).pod_access.services.clear();
    store.reconcile(&input);
    assert_eq!(
        field(&store, "ServiceImport demo/echo", "/spec/ips/0"),
        Value::Null
    );
    assert_eq!(field(&store, READABLE, "/spec/type"), "ClusterIP");
    assert_eq!(
        field(
            &store,
            SLICE,
            "/metadata/labels/kubernetes.io~1service-name"
        ),
        "echo-clusterset"
    );

    assert_eq!(
        field(
            &store,
            "ServiceImport demo/echo",
            "/status/conditions/0/reason"
        ),
        "Pending"
    );

    assign_cluster_ip(&mut input, LocalPath::Gateway);
    store.reconcile(&input);
    assert_eq!(
        field(&store, "ServiceImport demo/echo", "/spec/ips"),
        json!(["10.96.0.9"])
    );

    assert_eq!(
        field(
            &store,
            "ServiceImport demo/echo",
            "/status/conditions/0/reason"
        ),
        "Ready"
    );
}

#[test]
fn restored_import_gets_its_cluster_ip_before_the_catalog_is_confirmed() {
    let (mut input, mut store) = cluster("age: 1");
    Arc::make_mut(&mut input.catalog).freshness = Freshness::Cached;
    Arc::make_mut(&mut input.plan).pod_access.services.clear();
    store.reconcile(&input);

    assign_cluster_ip(&mut input, LocalPath::Gateway);
    store.reconcile(&input);

    let import = |pointer| field(&store, "ServiceImport demo/echo", pointer);
    assert_eq!(import("/spec/ips"), json!(["10.96.0.9"]));
    assert_eq!(import("/status/conditions/0/reason"), "Ready");
}

#[test]
fn service_of_a_user_keeps_the_readable_name() {
    let (input, mut store) = cluster("age: 1");
    store.put(
        json!({"kind": "Service", "metadata": {"namespace": "demo", "name": "echo-clusterset"}, "spec": {}}),
    );

    let before = field(&store, READABLE, "");
    store.reconcile(&input);
    assert_eq!(
        (
            field(&store, READABLE, ""),
            field(&store, HASHED, "/spec/type")
        ),
        (before, "ClusterIP".into())
    );
}

#[test]
fn service_with_vips_keeps_its_name_cluster_ip_and_port_names() {
    let (input, mut store) = cluster("age: 1");
    let labels = json!({MANAGED_BY: MANAGED_BY_VALUE, MCS_SERVICE_NAME: "echo"});
    let ports =
        [80, 81].map(|port| json!({"name": format!("p{port}"), "port": port, "protocol": "TCP"}));
    let service = json!({
        "kind": "Service",
        "metadata": {"namespace": "demo", "name": "isthmus-2soqq2mch7", "labels": labels},
        "spec": {"type": "LoadBalancer", "loadBalancerClass": VIP_CLASS, "ipFamilyPolicy": "PreferDualStack", "ports": ports},
    });
    store.apply(HASHED, FIELD_MANAGER, false, service);
    let uid = field(&store, HASHED, "/metadata/uid");

    store.reconcile(&input);
    assert_eq!(field(&store, HASHED, "/spec/type"), "ClusterIP");
    assert_eq!(
        field(&store, HASHED, "/spec/loadBalancerClass"),
        Value::Null
    );
    assert_eq!(field(&store, HASHED, "/metadata/uid"), uid);
    assert_eq!(field(&store, HASHED, "/spec/ports/0/name"), "p80");
    assert!(store.get(READABLE).is_none());
}

#[test]
fn service_of_an_absent_pod_remains_for_an_hour_without_endpoints() {
    let with = |exports: &[&str]| {
        let exports: Vec<_> = exports
            .iter()
            .map(|it| format!("{{cluster: west, ports: ['a:80/TCP'], service: {it}}}"))
            .collect();
        setup(&format!(
            "kind: Federation\nexports: [{}]\n---\nkind: Namespace\nmetadata: {{name: demo}}",
            exports.join(", ")
        ))
    };

    let headless = "demo/db, headless: true";
    let (input, mut store) = with(&[headless, "demo/pod-db-1-0123456789ab"]);
    store.reconcile(&input);

    let mut absent = AbsentPods::default();
    let observed = store.observe();
    let start = Duration::from_secs(7);

    let mut deletes_service = |exports: &[&str], now| {
        let desired = desired_objects(&with(exports).0, &observed);
        let mut actions = diff(&desired, &observed);
        absent.postpone_deletions(&mut actions, &desired, &observed, now);

        let objects: Vec<Object> = actions.iter().map(Action::object).collect();
        assert!(
            objects
                .iter()
                .any(|object| matches!(object, Object::Slice(_)))
        );

        let deletes = objects
            .iter()
            .any(|object| matches!(object, Object::Derived(_)));
        assert_eq!(
            objects
                .iter()
                .any(|object| matches!(object, Object::Import(_))),
            deletes
        );

        (deletes, absent.next_deletion())
    };

    assert_eq!(deletes_service(&[], start), (true, None));
    assert_eq!(
        deletes_service(&[headless], start),
        (false, Some(start + KEEP))
    );

    assert_eq!(
        deletes_service(&[headless], start + KEEP / 2),
        (false, Some(start + KEEP))
    );
    assert_eq!(deletes_service(&[headless], start + KEEP), (true, None));
}

#[test]
fn service_of_a_pruned_export_loses_its_owner_and_remains_for_five_minutes() {
    let (input, mut store) = cluster("");
    store.reconcile(&input);
    let (pruned, _) = setup("kind: Federation\n---\nkind: Namespace\nmetadata: {name: demo}");

    let mut imports = PrunedImports::default();
    let mut actions_at = |observed: &ObservedObjects, now| {
        let desired = desired_objects(&pruned, observed);
        let mut actions = diff(&desired, observed);
        imports.postpone_deletions(&mut actions, &desired, observed, now);

        let describe = |action: &Action| match action {
            Action::ApplyDerived { owner: None, .. } => Some("release the Service"),
            Action::Delete {
                object: Object::Import(_),
                ..
            } => Some("delete the import"),
            Action::Delete {
                object: Object::Derived(_),
                ..
            } => Some("delete the Service"),
            _ => None,
        };
        Vec::from_iter(actions.iter().filter_map(describe))
    };

    let mut observed = store.observe();
    assert_eq!(
        actions_at(&observed, Duration::ZERO),
        ["release the Service"]
    );

    for service in observed.derived.values_mut() {
        Arc::make_mut(service).owner_uid = None;
    }
    assert_eq!(
        actions_at(&observed, Duration::from_secs(299)),
        ["delete the import"]
    );
    assert_eq!(
        actions_at(&observed, Duration::from_secs(300)),
        ["delete the import", "delete the Service"]
    );
}

#[test]
fn service_follows_changes_of_the_session_affinity_and_of_the_type() {
    let (input, mut store) = cluster("affinity: 60");
    store.reconcile(&input);
    assert_eq!(field(&store, READABLE, "/spec/sessionAffinity"), "ClientIP");

    store.reconcile(&cluster("age: 1").0);
    assert_ne!(field(&store, READABLE, "/spec/sessionAffinity"), "ClientIP");

    let uid = field(&store, READABLE, "/metadata/uid");
    store.reconcile(&cluster("headless: true").0);
    assert_eq!(field(&store, READABLE, "/spec/clusterIP"), "None");
    assert_ne!(
        field(&store, READABLE, "/metadata/uid"),
        uid,
        "a cluster IP cannot change"
    );
}

#[test]
fn slices_list_preferred_pods_for_their_ports_and_the_gateways_for_the_others() {
    let (mut input, mut store) = cluster("age: 1");
    assign_cluster_ip(&mut input, LocalPath::Direct);

    let port = |number| NonZeroU16::new(number).unwrap();
    let mut slices_with_pod = |served: &[u16]| {
        let ports = served
            .iter()
            .map(|number| ((port(*number), Protocol::Tcp), port(number + 8000)))
            .collect();

        let pod = DirectEndpoint {
            zone: None,
            address: "10.1.0.1".parse().unwrap(),
            hostname: None,
            ports,
        };

        input.direct = Arc::new([("demo/echo".parse().unwrap(), [pod].into())].into());
        store.reconcile(&input);
        assert_eq!(
            ports_in_use(&store.observe()),
            *input.listen_ports,
            "other replicas need all ports"
        );

        [SLICE.to_owned(), format!("{SLICE}-1")].map(|key| {
            json!([
                field(&store, &key, "/endpoints/0/addresses/0"),
                field(&store, &key, "/ports/0/name")
            ])
        })
    };

    assert_eq!(
        slices_with_pod(&[80, 81]),
        [json!(["10.1.0.1", "a"]), json!([null, null])]
    );
    assert_eq!(
        slices_with_pod(&[80]),
        [json!(["10.9.0.1", "b"]), json!(["10.1.0.1", "a"])]
    );
}

#[test]
fn network_policy_and_pods_apply_before_the_catalog_is_confirmed() {
    let (mut input, mut store) = cluster("age: 1");
    store.reconcile(&input);
    Arc::make_mut(&mut input.catalog).freshness = Freshness::Cached;
    assign_cluster_ip(&mut input, LocalPath::Direct);

    let ports = [(
        (NonZeroU16::new(80).unwrap(), Protocol::Tcp),
        NonZeroU16::MAX,
    )]
    .into();

    let pod = DirectEndpoint {
        zone: None,
        address: "10.1.0.1".parse().unwrap(),
        hostname: None,
        ports,
    };

    input.direct = Arc::new([("demo/echo".parse().unwrap(), [pod].into())].into());
    store.reconcile(&input);
    assert_eq!(
        field(&store, READABLE, "/metadata/labels/isthmus.dev~1direct"),
        "true"
    );
    assert_eq!(field(&store, SLICE, "/ports/0/name"), "b");

    input.direct = Arc::default();
    store.reconcile(&input);
    assert!(store.get(&format!("{SLICE}-1")).is_none());
    assert_eq!(field(&store, SLICE, "/ports/0/name"), "a");
}

#[test]
fn ports_have_the_names_of_the_import_unless_they_already_have_numbered_names() {
    let (input, mut store) = cluster("");
    let names = |store: &Store, key| {
        let object = store.get(key).unwrap();
        let ports = object
            .get("ports")
            .unwrap_or_else(|| &object["spec"]["ports"]);
        [0, 1].map(|index| ports[index]["name"].as_str().unwrap().to_owned())
    };

    store.reconcile(&input);
    assert_eq!(names(&store, READABLE), ["a", "b"]);
    assert_eq!(names(&store, SLICE), ["a", "b"]);

    store.edit(READABLE, |it| it["spec"]["ports"][0]["name"] = json!("p80"));
    store.reconcile(&input);
    assert_eq!(names(&store, READABLE), ["p80", "b"]);
    assert_eq!(names(&store, SLICE), ["p80", "b"]);
    assert_eq!(ports_in_use(&store.observe()), *input.listen_ports);
}

#[test]
fn slices_have_zone_hints_only_while_the_import_and_the_installation_prefer_zones() {
    let (mut input, mut store) = cluster("age: 1, distribution: PreferSameZone");
    let gateway = "10.1.0.7".parse().unwrap();
    input.gateways = [gateway].into();
    let zones = GatewayZones {
        by_address: [(gateway, "a".parse().unwrap())].into(),
        ..GatewayZones::default()
    };

    let hinted = json!([{ "forZones": [{ "name": "a" }] }, "Auto"]);
    for (zones, expected) in [(Some(zones.into()), hinted), (None, json!([null, null]))] {
        Arc::make_mut(&mut input.plan).pod_access.gateway_zones = zones;
        store.reconcile(&input);

        let hints = field(&store, SLICE, "/endpoints/0/hints");
        let mode = field(
            &store,
            READABLE,
            "/metadata/annotations/service.kubernetes.io~1topology-mode",
        );
        assert_eq!(json!([hints, mode]), expected);
    }
}
