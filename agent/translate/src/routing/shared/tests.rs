//! What an importer accepts from exporters that do not follow the rules. The golden files have the
//! ordinary cases.

use std::sync::Arc;

use agent_objects::LocalObjects;
use federation_model::export::SharedRoute;
use federation_model::testing::{self, parse};
use federation_model::{Export, ExportScope, Exporters, FederationView, UnixMillis};
use serde_json::{Value, json};

use super::{AdoptedRoutes, resources};
use crate::MeshSettings;
use crate::cluster::MeshObjects;
use crate::testing::clusterset;

fn export(cluster: &str, first_seen: u64, kind: &str, spec: &Value) -> Export {
    let route = SharedRoute {
        kind: kind.to_owned(),
        name: "web".to_owned(),
        spec: spec.to_string(),
    };

    Export {
        first_seen: UnixMillis(first_seen),
        routes: vec![route],
        ..testing::export(cluster, "demo/web")
    }
}

fn route(host: &str, to: &str) -> Value {
    json!({"hosts": [host], "http": [{"route": [{"destination": {"host": to}}]}]})
}

/// The names of the resources that `east` adopts.
fn adopted(exports: Vec<Export>) -> Vec<String> {
    let exporters = exports
        .into_iter()
        .map(|it| (it.cluster.clone(), Arc::new(it)));
    let mut view = FederationView::default();
    view.exports
        .insert(parse("demo/web"), Arc::new(Exporters::from_iter(exporters)));

    let mut routes = AdoptedRoutes::default();
    routes.update(&view, &parse("east"));
    let local = LocalObjects::default();
    let settings = MeshSettings::default();
    let objects = routes.add_to(&local, &MeshObjects::default(), &clusterset(), &settings);
    resources(&objects)
        .map(|(key, _)| key.to_string())
        .collect()
}

#[test]
fn oldest_visible_export_with_routes_decides() {
    let offer = |cluster, age| export(cluster, age, "VirtualService", &route("web", "web"));
    let hidden = Export {
        scope: ExportScope::Clusters([parse("west")].into()),
        ..offer("north", 1)
    };

    let exports = vec![hidden, offer("south", 3), offer("west", 2)];
    assert_eq!(adopted(exports), ["demo/web of west for web"]);

    let exports = vec![offer("east", 3), offer("west", 2)];
    assert_eq!(adopted(exports), ["demo/web of east for web"]);
}

#[test]
fn exporter_reaches_no_other_namespace_service_secret_or_file() {
    let with_tls = |tls| json!({"host": "web", "trafficPolicy": {"tls": tls}});
    let mirror =
        json!({"route": [{"destination": {"host": "web"}}], "mirror": {"host": "spy.other"}});
    let delegate = json!({"delegate": {"name": "local"}});

    for (kind, spec) in [
        (
            "VirtualService",
            route("web", "vault.other.svc.cluster.local"),
        ),
        ("VirtualService", route("web", "api.example.com")),
        ("VirtualService", route("db", "web")),
        (
            "VirtualService",
            route("*.demo.svc.clusterset.local", "web"),
        ),
        (
            "VirtualService",
            json!({"hosts": ["web"], "http": [mirror]}),
        ),
        (
            "VirtualService",
            json!({"hosts": ["web"], "http": [delegate]}),
        ),
        (
            "DestinationRule",
            with_tls(json!({"mode": "MUTUAL", "credentialName": "key"})),
        ),
        (
            "DestinationRule",
            with_tls(json!({"mode": "SIMPLE", "caCertificates": "/etc/key"})),
        ),
        ("DestinationRule", json!({"host": "*.local"})),
        ("EnvoyFilter", json!({})),
        ("HTTPRoute", json!("no object")),
    ] {
        let names = adopted(vec![export("west", 1, kind, &spec)]);
        assert!(names.is_empty(), "{kind} {spec}");
    }
}
