//! What ServiceEntries and WorkloadEntries mean, and their errors.

use agent_policy::{Clients, Resolution, ServiceEntry, WorkloadEntry};
use federation_model::AppProtocol;
use serde_json::{Value, json};

use super::decode;

/// A valid `spec` with other fields.
fn spec(fields: &Value) -> Value {
    let port = json!({ "number": 80, "name": "http", "protocol": "HTTP", "targetPort": 443 });
    let mut spec = json!({ "hosts": ["api.example.com"], "ports": [port], "resolution": "DNS" });
    spec.as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    spec
}

#[test]
fn ports_and_endpoints_are_read() {
    let endpoint = json!({ "address": "10.0.0.1", "ports": { "http": 8080 }, "weight": 3, "serviceAccount": "vm" });
    let fields = json!({ "resolution": "STATIC", "location": "MESH_INTERNAL", "endpoints": [endpoint], "exportTo": ["."] });
    let entry: ServiceEntry = decode(&spec(&fields)).unwrap();
    let port = &entry.ports[0];
    assert_eq!(
        (port.number.get(), port.target.get(), port.app, port.tls),
        (80, 443, AppProtocol::Http, false)
    );

    assert_eq!(
        (entry.resolution, entry.is_internal),
        (Resolution::Static, true)
    );
    assert_eq!(entry.clients, Clients::In(["shop".parse().unwrap()].into()));

    let WorkloadEntry {
        ports,
        weight,
        service_account,
        ..
    } = &entry.endpoints[0];

    assert_eq!(
        (ports["http"].get(), *weight, service_account.as_deref()),
        (8080, 3, Some("vm"))
    );
}

/// The fields are below `spec`.
#[test]
fn errors_in_service_entries_name_the_field() {
    let port =
        |protocol: &str| json!({ "ports": [{ "number": 443, "name": "a", "protocol": protocol }] });
    let endpoint = |fields: Value| json!({ "endpoints": [fields] });
    let with = |resolution: &str, mut fields: Value| {
        fields["resolution"] = resolution.into();
        fields
    };

    for (fields, expected) in [
        (json!({ "hosts": [] }), "hosts: is missing or empty"),
        (
            json!({ "hosts": [format!("a.{}", "b".repeat(70))] }),
            "hosts[0]: a.bbb",
        ),
        (
            json!({ "hosts": ["*.example.com"] }),
            "hosts[0]: is a wildcard, which DNS cannot resolve",
        ),
        (
            json!({ "addresses": ["10.0.0.0/33"] }),
            "addresses[0]: \"10.0.0.0/33\" is not an IP address",
        ),
        (port("UDP"), "ports[0].protocol: UDP is not supported"),
        (
            json!({ "resolution": "DYNAMIC_DNS" }),
            "resolution: is not supported. Use `NONE`",
        ),
        (
            with("STATIC", endpoint(json!({ "address": "a.com" }))),
            "endpoints[0].address: is not an IP address",
        ),
        (
            with("NONE", endpoint(json!({ "address": "a.com" }))),
            "resolution: NONE has no endpoints",
        ),
        (
            endpoint(json!({ "address": "http://a" })),
            "endpoints[0].address: \"http://a\" is neither",
        ),
        (
            endpoint(json!({ "address": "a.com", "serviceAccount": "b" })),
            "endpoints[0].serviceAccount: has an effect",
        ),
        (
            json!({ "location": "MESH_INTERNAL", "subjectAltNames": ["a.com"] }),
            "subjectAltNames: requires SPIFFE",
        ),
    ] {
        let error = decode::<ServiceEntry>(&spec(&fields)).unwrap_err();
        assert!(
            error.starts_with(&format!("spec.{expected}")),
            "{error}\nexpected: {expected}"
        );
    }
}
