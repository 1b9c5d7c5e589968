//! The recipe of the crate documentation, followed: a kind that is declared here, read as both
//! sources read it.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::*;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Greeting {
    text: String,
    #[serde(default)]
    languages: Vec<String>,
}

impl Kind for Greeting {
    const RESOURCE: Resource = Resource {
        kind: "Greeting",
        plural: "Greetings",
        group: "example.com",
        versions: &["v1"],
        namespaced: true,
        without_crd: None,
    };

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        document.spec()
    }
}

/// The object as the `files` source and as the `kubernetes` source decode it.
fn both(object: &Value) -> [Result<Greeting, String>; 2] {
    let file = Document::from_value(object).and_then(|document| decode(&document));
    let text = object.to_string();
    let field = |name: &str| Arc::from(object["metadata"][name].as_str().unwrap_or_default());
    let key = ObjectKey {
        namespace: field("namespace"),
        name: field("name"),
    };
    let api_server = decode(&Document::from_json(key, &text));
    [file, api_server].map(|read| read.map_err(|finding| finding.to_string()))
}

#[test]
fn new_kind_is_read_alike_from_files_and_api_server() {
    let metadata = json!({"namespace": "demo", "name": "hello.world", "managedFields": []});
    let object =
        json!({"metadata": metadata, "spec": {"text": "hello", "languages": ["en"], "newer": 1}});
    let greeting = || Greeting {
        text: "hello".to_owned(),
        languages: vec!["en".to_owned()],
    };
    assert_eq!(both(&object), [Ok(greeting()), Ok(greeting())]);

    for (object, message) in [
        (
            json!({"metadata": metadata, "spec": {"text": "hello", "languages": ["en", 5]}}),
            "spec.languages[1]: invalid type: integer `5`, expected a string",
        ),
        (json!({"metadata": metadata}), "missing field `spec`"),
        (
            json!({"metadata": {"name": "a"}, "spec": {"text": ""}}),
            "metadata.namespace: is missing",
        ),
        (
            json!({"metadata": {"namespace": "demo"}, "spec": {"text": ""}}),
            "metadata.name: is missing",
        ),
    ] {
        assert_eq!(
            both(&object),
            [Err(message.to_owned()), Err(message.to_owned())]
        );
    }
}

#[test]
fn every_kind_is_listed_once() {
    let names: BTreeSet<String> = KINDS.iter().map(|kind| kind.resource.label()).collect();
    assert_eq!(names.len(), KINDS.len());

    assert_eq!(
        names.into_iter().collect::<Vec<_>>(),
        [
            "authorization_policies",
            "backend_tls_policies",
            "destination_rules",
            "endpoint_slices",
            "envoy_filters",
            "failover_policies",
            "gateway_classes",
            "gateways",
            "grpc_routes",
            "http_routes",
            "istio_gateways",
            "listener_sets",
            "namespaces",
            "network_policies",
            "peer_authentications",
            "proxy_configs",
            "rate_limit_policies",
            "reference_grants",
            "request_authentications",
            "service_entries",
            "service_exports",
            "services",
            "sidecars",
            "tcp_routes",
            "telemetries",
            "tls_routes",
            "traffic_extensions",
            "traffic_overrides",
            "udp_routes",
            "virtual_services",
            "wasm_plugins",
            "workload_entries",
            "workload_groups",
        ]
    );
}

#[test]
fn stored_objects_are_shared_and_survive_a_snapshot() {
    let manifests = [
        ("Namespace", json!({"metadata": {"name": "demo"}})),
        (
            "Service",
            json!({"metadata": {"namespace": "demo", "name": "echo"}, "spec": {"ports": [{"port": 80}]}}),
        ),
        (
            "EndpointSlice",
            json!({"metadata": {"namespace": "demo", "name": "echo-1", "labels": {SERVICE_NAME_LABEL: "echo"}},
                   "addressType": "IPv4", "endpoints": [{"addresses": ["10.0.0.1"]}]}),
        ),
        (
            "ServiceExport",
            json!({"metadata": {"namespace": "demo", "name": "echo"}}),
        ),
        (
            "FailoverPolicy",
            json!({"metadata": {"namespace": "demo", "name": "all"}, "spec": {"threshold": 50}}),
        ),
    ];

    let mut objects = LocalObjects::default();
    for (name, manifest) in &manifests {
        let kind = KINDS
            .iter()
            .find(|kind| kind.resource.kind == *name)
            .unwrap();

        let document = Document::from_value(manifest).unwrap();
        let object = (kind.decode)(&document).unwrap();
        assert!(
            Arc::clone(&object).store(document.key(), &mut objects),
            "{name} is new"
        );

        assert!(
            !object.store(document.key(), &mut objects),
            "{name} is there already"
        );
    }

    let snapshot = serde_json::to_value(&objects).unwrap();

    // The format of snapshots that exist.
    assert_eq!(snapshot["namespaces"], json!(["demo"]));
    assert_eq!(snapshot["services"][0][0], "demo/echo");
    assert_eq!(
        (&snapshot["slices"][0][0], &snapshot["slices"][0][1]),
        (&json!("demo/echo"), &json!("echo-1"))
    );

    assert_eq!(snapshot["exports"][0][0], "demo/echo");
    assert!(snapshot["policies"]["demo/all"].is_object());
    assert_eq!(
        serde_json::from_value::<LocalObjects>(snapshot).unwrap(),
        objects
    );

    let policies = TABLE_KINDS
        .iter()
        .find(|table| table.kind.resource == FailoverPolicyResource::RESOURCE)
        .unwrap();
    let key = (policies.keys)(&objects).pop_first().unwrap();
    assert_eq!(key.to_string(), "demo/all");
    assert!((policies.remove)(&mut objects, &key) && !(policies.remove)(&mut objects, &key));
    assert_eq!((policies.count)(&objects), 0);
}
