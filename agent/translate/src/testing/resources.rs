//! Resources for unit tests.

use std::sync::Arc;

use agent_objects::{Document, Kind, LocalObjects, Table};
use serde_json::{Value, json};

/// A networking resource of Istio with the key `namespace/name`.
pub(crate) fn istio(kind: &str, key: &str, spec: Value) -> Value {
    let (namespace, name) = key.split_once('/').unwrap();
    let mut resource = json!({"apiVersion": "networking.istio.io/v1", "kind": kind, "metadata": {"namespace": namespace, "name": name}});
    resource["spec"] = spec;
    resource
}

/// Decodes the kinds that have a quota, and Gateways.
pub(crate) fn objects(resources: &[Value]) -> LocalObjects {
    let (istio, others): (Vec<_>, Vec<_>) = resources
        .iter()
        .partition(|it| it["apiVersion"] == "networking.istio.io/v1");

    LocalObjects {
        service_entries: table(&istio),
        destination_rules: table(&istio),
        virtual_services: table(&istio),
        istio_gateways: table(&istio),
        gateways: table(&others),
        http_routes: table(&others),
        tls_routes: table(&others),
        sidecars: table(&istio),
        authorization_policies: table(&others),
        request_authentications: table(&others),
        ..LocalObjects::default()
    }
}

fn table<K: Kind>(resources: &[&Value]) -> Table<K> {
    let decode = |resource: &&Value| {
        let document = Document::from_value(resource).unwrap();
        (
            document.key().clone(),
            Arc::new(K::decode(&document).unwrap()),
        )
    };

    resources
        .iter()
        .filter(|resource| resource["kind"] == K::RESOURCE.kind)
        .map(decode)
        .collect()
}
