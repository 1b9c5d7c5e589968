mod inheritance;

use serde_json::{Value as Json, json};

use super::ExportByLabel::{Namespaces, Off, Services};
use super::ExportDecision::{Absent, Present, Unchanged};
use super::*;

fn labels(key: &str, value: &str) -> Json {
    if value.is_empty() {
        return json!({});
    }
    json!({key: value})
}

fn new_inventory(mode: ExportByLabel, namespace: &str, labels: Json) -> LabelInventory {
    let mut inventory = LabelInventory::default();
    inventory.settings = LabelSettings {
        export_by_label: mode,
        system_namespace: "isthmus-system".parse().ok(),
    };

    let metadata = json!({"name": namespace, "labels": labels});
    inventory.add_object(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}));
    inventory
}

/// `values` are those of the namespace and of the Service.
fn decide(mode: ExportByLabel, id: &str, key: &str, values: [&str; 2], spec: Json) -> Decision {
    let [inherited, own] = values.map(|value| labels(key, value));
    let id: ServiceId = id.parse().unwrap();
    let metadata = json!({"namespace": id.namespace, "name": id.name, "labels": own});

    let mut inventory = new_inventory(mode, id.namespace.as_str(), inherited);
    inventory.add_object(
        &json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}),
    );
    inventory.update();
    inventory.decide(&id)
}

fn ordinary() -> Json {
    json!({"selector": {"app": "web"}})
}

#[test]
fn service_starts_an_export_only_with_the_consent_of_its_namespace_or_the_chart() {
    for (mode, values, expected, findings) in [
        (Namespaces, ["true", ""], Present, 0),
        (Namespaces, ["true", "false"], Absent, 0),
        (Namespaces, ["", "true"], Absent, 1),
        (Namespaces, ["false", "true"], Absent, 1),
        (Services, ["", "true"], Present, 0),
        (Services, ["", ""], Absent, 0),
        (Off, ["true", ""], Absent, 0),
        (Off, ["true", "true"], Absent, 1),
        (Namespaces, ["True", ""], Unchanged, 0),
        (Namespaces, ["yes", "true"], Unchanged, 0),
        (Namespaces, ["true", "flase"], Unchanged, 0),
    ] {
        let decision = decide(mode, "shop/web", EXPORT, values, ordinary());
        assert_eq!(decision.export, expected, "{mode:?} {values:?}");
        assert_eq!(decision.findings.len(), findings, "{mode:?} {values:?}");
    }
}

#[test]
fn namespace_exports_only_ordinary_services() {
    let headless = json!({"clusterIP": "None", "selector": {"app": "db"}});
    for (id, spec, with_own_label) in [
        ("shop/db", headless, Present),
        ("shop/alias", json!({}), Present),
        ("shop/api", json!({"type": "ExternalName"}), Absent),
        ("default/kubernetes", ordinary(), Absent),
        ("kube-system/kube-dns", ordinary(), Absent),
        ("isthmus-system/isthmus-agent", ordinary(), Absent),
    ] {
        let inherited = decide(Namespaces, id, EXPORT, ["true", ""], spec.clone());
        assert_eq!(inherited, Decision::default(), "{id}");

        let own = decide(Namespaces, id, EXPORT, ["true", "true"], spec);
        assert_eq!(own.export, with_own_label, "{id}");
        assert_eq!(own.findings.is_empty(), with_own_label == Present, "{id}");
    }
}

#[test]
fn service_opts_out_of_failover_with_any_other_value() {
    for (values, expected) in [
        (["failover", ""], Some(Ok(()))),
        (["", "failover"], Some(Ok(()))),
        (["failover", "none"], None),
        (["failover", "false"], None),
        (["true", ""], None),
    ] {
        let decision = decide(Off, "shop/web", CLUSTER_LOCAL, values, ordinary());
        assert_eq!(decision.failover, expected, "{values:?}");
    }
}

#[test]
fn unsuitable_service_is_a_finding_only_with_its_own_failover_label() {
    let local = json!({"internalTrafficPolicy": "Local"});
    for (id, spec, obstacle) in [
        (
            "a/b",
            json!({"type": "NodePort"}),
            Obstacle::ExternalAddress,
        ),
        (
            "a/b",
            json!({"externalIPs": ["192.0.2.1"]}),
            Obstacle::ExternalAddress,
        ),
        (
            "a/b",
            json!({"type": "ExternalName"}),
            Obstacle::ExternalName,
        ),
        ("a/b", json!({"clusterIP": "None"}), Obstacle::Headless),
        ("a/b", local, Obstacle::NodeLocal),
        ("default/kubernetes", json!({}), Obstacle::SystemService),
    ] {
        for (values, findings) in [(["failover", ""], 0), (["", "failover"], 1)] {
            let decision = decide(Off, id, CLUSTER_LOCAL, values, spec.clone());
            assert_eq!(decision.failover, Some(Err(obstacle)));
            assert_eq!(decision.findings.len(), findings, "{obstacle}");
        }
    }
}
