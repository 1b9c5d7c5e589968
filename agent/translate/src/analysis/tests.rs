//! What only a cluster shows. The other findings are tested with resources in `agent-manifests`.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::sidecars::PortSet;
use agent_ir::{Clusterset, ImportedPort, PortEndpoints};
use agent_objects::{Document, HttpRoute, Kind, VirtualService};
use federation_model::{AppProtocol, ServiceId};
use serde_json::{Value, json};

use super::*;
use crate::cluster::{MeshObjects, MeshPod, MeshPort, MeshService};
use crate::testing::{clusterset, translate};

fn decode<K: Kind>(spec: &Value) -> (ObjectKey, Arc<K>) {
    let object = json!({ "metadata": { "name": "web", "namespace": "shop" }, "spec": spec });
    let document = Document::from_value(&object).unwrap();
    (
        document.key().clone(),
        Arc::new(K::decode(&document).unwrap()),
    )
}

/// The service `web` with one pod of version 1.
fn mesh(name: &str) -> MeshObjects {
    let address: IpAddr = "10.1.0.1".parse().unwrap();
    let pod = MeshPod {
        workload: Default::default(),
        node: None,
        namespace: "shop".parse().unwrap(),
        service_account: "web".to_owned(),
        addresses: vec![address],
        labels: Arc::new([("version".to_owned(), "v1".to_owned())].into()),
        inbound_ports: PortSet::all(),
        gateway: None,
        network: None,
        is_in_node_network: false,
        sidecar_killed_at: None,
    };

    let port = MeshPort {
        unready: [].into(),
        port: 80.try_into().unwrap(),
        name: None,
        app: AppProtocol::Http,
        endpoints: [(address, 8080).into()].into(),
        zones: Default::default(),
    };

    let service = MeshService {
        addresses: vec!["10.96.0.1".parse().unwrap()],
        ports: vec![port],
        ..MeshService::default()
    };

    let id: ServiceId = format!("shop/{name}").parse().unwrap();
    MeshObjects {
        pods: [(ObjectKey::from(&id), Arc::new(pod))].into(),
        services: [(id, Arc::new(service))].into(),
        ..MeshObjects::default()
    }
}

fn settings(root: &str) -> MeshSettings {
    root.parse::<RootNamespaces>().unwrap().into()
}

#[test]
fn resources_are_checked_after_a_change_of_what_they_depend_on() {
    let subsets =
        ["v1", "v2"].map(|version| json!({ "name": version, "labels": { "version": version } }));

    let routes = ["web", "web.shop.svc.clusterset.local"]
        .map(|host| json!({ "destination": { "host": host }, "weight": 50 }));
    let objects = LocalObjects {
        destination_rules: [decode(&json!({ "host": "web", "subsets": subsets }))].into(),
        virtual_services: [decode::<VirtualService>(
            &json!({ "hosts": ["web"], "http": [{ "route": routes }] }),
        )]
        .into(),
        ..LocalObjects::default()
    };

    let mut view = clusterset();
    let mut checks = Analyzer::new(settings("isthmus-system"));

    let mut update =
        |mesh: &MeshObjects, view: &Clusterset| -> Option<Vec<(Severity, &'static str, String)>> {
            let findings = checks.update(
                &objects,
                Inventory::new(&translate(&objects, mesh.clone(), view.clone())),
            )?;

            let describe = |finding: Problem| {
                (
                    finding.severity,
                    finding.reason.as_str(),
                    finding.field.as_ref().unwrap().to_string(),
                )
            };
            Some(findings.into_iter().map(describe).collect())
        };

    let empty_subset = (Severity::Warning, "empty_subset", "spec.subsets".to_owned());
    let unknown = |index| {
        (
            Severity::Error,
            "unknown_service",
            format!("spec.http[0].route[{index}].destination.host"),
        )
    };

    let web = mesh("web");
    assert_eq!(
        update(&web, &view),
        Some(vec![unknown(1), empty_subset.clone()]),
        "not exported"
    );
    assert_eq!(update(&web, &view), None, "unchanged");

    view.imports.insert(
        "shop/web:80".parse().unwrap(),
        ImportedPort::new(PortEndpoints::new(AppProtocol::Http, Vec::new())).into(),
    );
    assert_eq!(update(&web, &view), Some(vec![empty_subset]));

    let without_web = update(&mesh("other"), &clusterset()).unwrap();
    assert!(without_web.contains(&unknown(0)), "{without_web:?}");
}

#[test]
fn routes_that_are_only_for_gateways_are_not_checked() {
    let service = json!({ "group": "", "kind": "Service", "name": "web" });
    for (parent, expected) in [(service, 1), (json!({ "name": "gateway" }), 0)] {
        let rule = json!({ "backendRefs": [{ "kind": "Bucket", "name": "a" }] });
        let route = decode::<HttpRoute>(&json!({ "parentRefs": [parent], "rules": [rule] }));
        let objects = LocalObjects {
            http_routes: [route].into(),
            ..LocalObjects::default()
        };

        let mut checks = Analyzer::new(settings("isthmus-system"));
        let findings = checks.update(
            &objects,
            Inventory::without_federation(&objects, Some(&mesh("web")), &MeshSettings::default()),
        );
        assert_eq!(findings.unwrap().len(), expected);
    }
}

#[test]
fn policies_are_compared_with_pods_and_trust_domains() {
    let mut mesh = mesh("web");
    let service = Arc::make_mut(mesh.services.values_mut().next().unwrap());
    service.ports[0].app = AppProtocol::Tcp;

    let from = |source: Value| json!([{ "source": source }]);
    let version = |version: &str| json!({ "matchLabels": { "version": version } });
    let mut view = clusterset();
    Arc::make_mut(&mut view.trust)
        .cluster_domains
        .insert("west.lab".parse().unwrap(), "west".parse().unwrap());

    for (spec, expected) in [
        (json!({ "selector": version("v1"), "rules": [{}] }), &[][..]),
        (
            json!({ "selector": version("v9"), "rules": [{}] }),
            &["selects_nothing"],
        ),
        (
            json!({ "rules": [{ "from": from(json!({ "serviceAccounts": ["web"] })) }] }),
            &[],
        ),
        (
            json!({ "rules": [{ "from": from(json!({ "serviceAccounts": ["wbe"] })) }] }),
            &["unknown_client"],
        ),
        (
            json!({ "rules": [{ "from": from(json!({ "principals": ["nort.lab/*"] })) }] }),
            &["unknown_client"],
        ),
        (
            json!({ "rules": [{ "from": from(json!({ "principals": ["cluster.local/ns/shop/sa/web"] })) }] }),
            &[],
        ),
        (
            json!({ "rules": [{ "to": [{ "operation": { "methods": ["GET"] } }] }] }),
            &["not_http"],
        ),
        (
            json!({ "rules": [{ "to": [{ "operation": { "methods": ["GET"], "ports": ["80"] } }] }] }),
            &[],
        ),
    ] {
        let objects = LocalObjects {
            authorization_policies: [decode(&spec)].into(),
            ..LocalObjects::default()
        };

        let mut checks = Analyzer::new(settings("isthmus-system"));
        let findings = checks
            .update(
                &objects,
                Inventory::new(&translate(&objects, mesh.clone(), view.clone())),
            )
            .unwrap();

        let codes: Vec<_> = findings
            .iter()
            .map(|finding| finding.reason.as_str())
            .collect();
        assert_eq!(codes, expected, "{spec}");
    }
}

#[test]
fn mesh_wide_policy_in_istio_system_needs_it_as_root_namespace() {
    let (_, policy) = decode(&json!({ "mtls": { "mode": "STRICT" } }));
    let peer_authentications =
        [(ObjectKey::from("istio-system/default".to_owned()), policy)].into();
    let objects = LocalObjects {
        peer_authentications,
        ..LocalObjects::default()
    };

    let findings = |root: &str| root_namespace::check(&objects, &settings(root)).len();
    assert_eq!(
        [findings("isthmus-system"), findings("istio-system")],
        [1, 0]
    );
}

#[test]
fn policy_that_gateways_enforce_names_the_unchecked_clients() {
    let selector = json!({ "selector": { "matchLabels": { "version": "v1" } } });
    let mut objects = LocalObjects {
        authorization_policies: [decode(&selector)].into(),
        ..LocalObjects::default()
    };
    let with_sidecar = mesh("web");
    let without_sidecar = MeshObjects {
        pods: Default::default(),
        pods_without_sidecar: with_sidecar.pods.clone(),
        ..with_sidecar.clone()
    };

    let mut analyzer = Analyzer::new(settings("isthmus-system"));
    let mut reasons = |objects: &LocalObjects, mesh: &MeshObjects| -> Vec<Reason> {
        let inventory = Inventory::new(&translate(objects, mesh.clone(), clusterset()));
        let findings = analyzer.update(objects, inventory).unwrap();
        assert!(
            findings.iter().all(|it| !it.message.contains("remove")),
            "{findings:?}"
        );
        findings.iter().map(|it| it.reason).collect()
    };
    assert_eq!(
        reasons(&objects, &without_sidecar),
        [Reason::SelectsNothing]
    );

    objects
        .exports
        .insert("shop/web".parse().unwrap(), Arc::default());
    assert_eq!(reasons(&objects, &without_sidecar), [Reason::GatewayOnly]);
    assert_eq!(reasons(&objects, &with_sidecar), []);
}
