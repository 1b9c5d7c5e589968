//! Which Services inherit the labels of their namespace, and what the agent remembers.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::super::history::MAX_DELETED_BYTES;
use super::*;
use crate::{LocalObjects, ObjectKey, ServiceExport};

const INHERITS: Effect = Effect {
    export: Ok(()),
    failover: Ok(()),
};

fn stays_local(obstacle: Obstacle) -> Effect {
    Effect {
        export: Err(obstacle),
        failover: Err(obstacle),
    }
}

fn both_labels() -> Json {
    json!({EXPORT: "true", CLUSTER_LOCAL: "failover"})
}

fn id() -> ServiceId {
    "shop/app".parse().unwrap()
}

fn object(api_version: &str, kind: &str, fields: Json) -> Json {
    let mut object = json!({"apiVersion": api_version, "kind": kind, "metadata": {}});
    for (pointer, value) in fields.as_object().unwrap() {
        let field = pointer.split('.').fold(&mut object, |it, key| &mut it[key]);
        *field = value.clone();
    }

    object["metadata"]["name"] = json!("app");
    if matches!(api_version, "v1" | "apps/v1") {
        object["metadata"]["namespace"] = json!("shop");
    }
    object
}

/// `fields` replace those of an ordinary Service.
fn service(mut fields: Json) -> Json {
    let fields = fields.as_object_mut().unwrap();
    fields
        .entry("spec.selector")
        .or_insert_with(|| json!({"app": "a"}));
    fields
        .entry("spec.ports")
        .or_insert_with(|| json!([{"port": 80}]));
    object("v1", "Service", json!(fields))
}

fn pod(mut fields: Json) -> Json {
    fields["metadata.labels"] = json!({"app": "a"});
    object("v1", "Pod", fields)
}

fn claim() -> Json {
    json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}])
}

fn workload(kind: &str, labels: Json, volumes: Json) -> Json {
    let template = json!({"metadata": {"labels": labels}, "spec": {"volumes": volumes}});
    object("apps/v1", kind, json!({"spec.template": template}))
}

fn owned_by(api_version: &str, kind: &str) -> Json {
    json!({"metadata.ownerReferences": [{"apiVersion": api_version, "kind": kind, "name": "a", "uid": "1"}]})
}

/// A labeled namespace with an ordinary Service, and then with `objects`.
fn shop(objects: &[Json]) -> LabelInventory {
    let mut inventory = new_inventory(Namespaces, "shop", both_labels());
    inventory.add_object(&service(json!({})));
    add(&mut inventory, objects);
    inventory
}

fn add(inventory: &mut LabelInventory, objects: &[Json]) {
    for object in objects {
        inventory.add_object(object);
    }
    inventory.update();
}

/// The inventory of a new process, which has only the snapshot of the old one.
fn restarted(old: &LabelInventory) -> LabelInventory {
    let objects = LocalObjects {
        service_history: old.history().clone(),
        ..LocalObjects::default()
    };
    let snapshot = serde_json::to_string(&objects).unwrap();

    let mut new = LabelInventory::restore(&serde_json::from_str(&snapshot).unwrap());
    new.settings = old.settings.clone();
    for (name, labels) in old.namespaces() {
        new.set_namespace(name, *labels);
    }
    add(&mut new, &[service(json!({}))]);
    new
}

#[test]
fn service_with_a_sign_of_state_takes_part_only_with_its_own_labels() {
    let port = |port: Json| service(json!({"spec.ports": [{"port": 80}, port]}));
    let selector = |key: &str| service(json!({"spec.selector": {key: "a-0"}}));
    let target = json!({"service": {"namespace": "shop", "name": "app"}});
    let webhooks =
        json!({"webhooks": [{"clientConfig": {"url": "https://a"}}, {"clientConfig": target}]});
    let admission = "admissionregistration.k8s.io/v1";

    #[rustfmt::skip]
    let cases = [
        (Sign::StatefulSet, pod(owned_by("apps/v1", "StatefulSet"))),
        (Sign::StatefulSet, workload("StatefulSet", json!({"app": "a"}), json!(null))),
        (Sign::PersistentVolumeClaim, pod(json!({"spec.volumes": claim()}))),
        (Sign::PersistentVolumeClaim, workload("Deployment", json!({"app": "a"}), claim())),
        (Sign::Operator, service(owned_by("postgresql.cnpg.io/v1", "Cluster"))),
        (Sign::SinglePod, selector("statefulset.kubernetes.io/pod-name")),
        (Sign::SinglePod, selector("apps.kubernetes.io/pod-index")),
        (Sign::DataStorePort, port(json!({"port": 6379}))),
        (Sign::DataStorePort, port(json!({"port": 81, "targetPort": 5432}))),
        (Sign::DataStorePort, port(json!({"port": 81, "name": "tcp-postgresql"}))),
        (Sign::DataStorePort, port(json!({"port": 81, "targetPort": "amqp"}))),
        (Sign::DataStorePort, port(json!({"port": 81, "appProtocol": "Mongo"}))),
        (Sign::Webhook, object(admission, "ValidatingWebhookConfiguration", webhooks.clone())),
        (Sign::Webhook, object(admission, "MutatingWebhookConfiguration", webhooks)),
        (Sign::ApiService, object("apiregistration.k8s.io/v1", "APIService", json!({"spec": target}))),
    ];

    for (sign, object) in cases {
        let mut inventory = shop(std::slice::from_ref(&object));
        let expected = stays_local(Obstacle::HasSign(sign));
        assert_eq!(inventory.effect(&id()), Some(expected), "{object}");

        let mut labeled = inventory.service(&id()).unwrap().clone();
        labeled.metadata.labels = serde_json::from_value(both_labels()).unwrap();
        inventory.set_service(&id(), Some(Arc::new(labeled)));
        inventory.update();
        assert_eq!(inventory.effect(&id()), Some(INHERITS), "{object}");
    }
}

#[test]
fn stateless_service_inherits_also_without_pods() {
    for object in [
        service(json!({})),
        service(
            json!({"spec.ports": [{"name": "grpc", "port": 7000}, {"name": "feedback", "port": 9000}]}),
        ),
        service(owned_by("flagger.app/v1beta1", "Canary")),
        service(owned_by("apps/v1", "Deployment")),
        pod(owned_by("apps/v1", "ReplicaSet")),
        pod(json!({"spec.volumes": claim(), "status.phase": "Succeeded"})),
        workload(
            "Deployment",
            json!({"app": "a"}),
            json!([{"name": "tmp", "emptyDir": {}}]),
        ),
        workload("StatefulSet", json!({"app": "b"}), json!(null)),
    ] {
        let inventory = shop(std::slice::from_ref(&object));
        assert_eq!(inventory.effect(&id()), Some(INHERITS), "{object}");
    }
}

#[test]
fn service_of_the_primary_has_a_sign_before_a_pod_has_that_role() {
    for (selector, labels, has_sign) in [
        (
            json!({"app": "a", "role": "primary"}),
            json!({"app": "a"}),
            true,
        ),
        (
            json!({"app": "a", "role": "primary"}),
            json!({"app": "a", "role": "replica"}),
            true,
        ),
        (
            json!({"app": "a", "role": "master"}),
            json!({"app": "a", "role": "db"}),
            false,
        ),
        (
            json!({"app": "a", "role": "frontend"}),
            json!({"app": "a"}),
            false,
        ),
        (json!({"role": "primary"}), json!({"app": "a"}), false),
    ] {
        let objects = [
            service(json!({"spec.selector": selector})),
            workload("StatefulSet", labels, json!(null)),
        ];
        let inherits = shop(&objects).effect(&id()) == Some(INHERITS);
        assert_eq!(inherits, !has_sign, "{objects:?}");
    }
}

#[test]
fn sign_outlasts_the_pods_the_service_and_the_agent_until_a_stateless_pod_is_ready() {
    let had_claim = Some(stays_local(Obstacle::HadSign(Sign::PersistentVolumeClaim)));
    let mut inventory = shop(&[pod(json!({"spec.volumes": claim()}))]);

    inventory.set_evidence(&evidence::POD, &ObjectKey::from(&id()), None);
    inventory.set_service(&id(), None);
    inventory.update();

    let mut inventory = restarted(&inventory);
    assert_eq!(inventory.effect(&id()), had_claim);

    add(&mut inventory, &[pod(json!({}))]);
    assert_eq!(inventory.effect(&id()), had_claim);

    let ready = json!({"status.conditions": [{"type": "Ready", "status": "True"}]});
    add(&mut inventory, &[pod(ready)]);
    assert_eq!(inventory.effect(&id()), Some(INHERITS));
    assert_eq!(restarted(&inventory).effect(&id()), Some(INHERITS));
}

#[test]
fn service_inherits_nothing_new_while_signs_cannot_be_read() {
    let mut inventory = shop(&[]);
    inventory.set_lacks_evidence(true);

    let decision = inventory.decide(&id());
    assert_eq!(decision.export, Unchanged);
    assert_eq!(decision.failover, Some(Err(Obstacle::UnknownSigns)));
}

#[test]
fn one_label_keeps_a_service_regional_also_if_it_is_mistyped() {
    for (place, key, value, expected) in [
        ("metadata.labels", CLUSTER_LOCAL, "only", Absent),
        ("metadata.labels", CLUSTER_LOCAL, "onyl", Unchanged),
        (
            "metadata.labels",
            "isthmus.dev/cluster-locl",
            "only",
            Unchanged,
        ),
        (
            "metadata.labels",
            "isthmus.io/cluster-local",
            "only",
            Unchanged,
        ),
        ("metadata.annotations", CLUSTER_LOCAL, "only", Unchanged),
        ("metadata.labels", GATEWAY_NAME, "waypoint", Absent),
    ] {
        let decision = shop(&[service(json!({place: {key: value}}))]).decide(&id());
        assert_eq!(
            (decision.export, decision.failover),
            (expected, None),
            "{key}={value}"
        );
    }
}

#[test]
fn only_ports_without_clients_count_as_metrics_ports() {
    let port = |name: &str, number: u16| json!({"name": name, "port": number});

    for (ports, scraped, expected) in [
        (
            json!([port("http", 80), port("http-metrics", 9102)]),
            "",
            vec![9102],
        ),
        (
            json!([port("http", 80), port("admin", 9901)]),
            "9901",
            vec![9901],
        ),
        (json!([port("http", 80), port("grpc", 9090)]), "80", vec![]),
        (json!([port("main", 80)]), "80", vec![]),
        (json!([port("promotions", 80)]), "", vec![]),
    ] {
        let annotations = json!({"prometheus.io/scrape": "true", "prometheus.io/port": scraped});
        let service = service(json!({"spec.ports": ports, "metadata.annotations": annotations}));
        let found = metrics_ports(&serde_json::from_value(service).unwrap());
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| it.get())),
            expected,
            "{ports}"
        );
    }

    let only_metrics = shop(&[service(json!({"spec.ports": [port("metrics", 9102)]}))]);
    let failover = only_metrics.decide(&id()).failover;
    assert_eq!(failover, Some(Err(Obstacle::OnlyMetricsPorts)));
}

fn export(annotations: &BTreeMap<String, String>) -> Option<KnownExport> {
    let export = ServiceExport {
        annotations: annotations.clone(),
        ..ServiceExport::default()
    };
    Some(KnownExport {
        export: Arc::new(export),
        is_generated: false,
    })
}

#[test]
fn generated_export_gets_the_annotations_of_the_last_export() {
    let scoped = BTreeMap::from([("isthmus.dev/scope".to_owned(), "west".to_owned())]);
    let mut inventory = shop(&[]);
    inventory.set_export(&id(), export(&scoped));
    inventory.set_export(&id(), None);

    let mut inventory = restarted(&inventory);
    assert_eq!(inventory.export_annotations(&id()), scoped);

    inventory.set_export(&id(), export(&BTreeMap::new()));
    inventory.set_export(&id(), None);
    assert_eq!(inventory.export_annotations(&id()), BTreeMap::new());
}

#[test]
fn deleted_services_of_one_namespace_displace_no_record_of_another() {
    let large = BTreeMap::from([("isthmus.dev/scope".to_owned(), "a".repeat(10_000))]);
    let noisy = |number: usize| format!("noisy/s{number}").parse::<ServiceId>().unwrap();
    let count = 2 * MAX_DELETED_BYTES / 10_000;

    let mut inventory = LabelInventory::default();
    for id in [id()].into_iter().chain((0..count).map(noisy)) {
        inventory.set_export(&id, export(&large));
        inventory.set_export(&id, None);
        inventory.update();
    }

    let is_kept = |id: &ServiceId| inventory.export_annotations(id) == large;
    assert!(is_kept(&id()) && is_kept(&noisy(count - 1)) && !is_kept(&noisy(0)));
}
