//! What Sidecars mean, and their errors.

use agent_data_plane::sidecars::OutboundTrafficPolicy;
use agent_policy::{EgressNamespace, Sidecar};
use serde_json::json;

use super::decode;

#[test]
fn policy_and_hosts_are_read() {
    let sidecar: Sidecar = decode(&json!({
        "workloadSelector": { "labels": { "app": "web" } },
        "outboundTrafficPolicy": { "mode": "REGISTRY_ONLY" },
        "egress": [{ "hosts": ["./*", "~/*"] }, { "hosts": ["*/API.example.com"] }],
    }))
    .unwrap();
    assert_eq!(sidecar.outbound, Some(OutboundTrafficPolicy::RegistryOnly));

    let hosts = sidecar.hosts.unwrap();
    let hosts: Vec<_> = hosts
        .iter()
        .map(|host| (&host.namespace, host.host.as_str()))
        .collect();

    assert_eq!(
        hosts,
        [
            (&EgressNamespace::OfClient, "*"),
            (&EgressNamespace::Any, "api.example.com")
        ]
    );
    assert_eq!(decode::<Sidecar>(&json!({})).unwrap().hosts, None);
}

/// The fields are below `spec`.
#[test]
fn errors_in_sidecars_name_the_field() {
    for (spec, expected) in [
        (json!({ "ingress": [{}] }), "ingress[0]"),
        (
            json!({ "egress": [{ "captureMode": "NONE" }] }),
            "egress[0].captureMode: NONE is not supported",
        ),
        (
            json!({ "egress": [{ "hosts": ["web"] }] }),
            "egress[0].hosts[0]: \"web\" is not a namespace and a host",
        ),
        (
            json!({ "outboundTrafficPolicy": { "egressProxy": { "host": "a" } } }),
            "outboundTrafficPolicy.egressProxy: is not supported",
        ),
    ] {
        let error = decode::<Sidecar>(&spec).unwrap_err();
        assert!(
            error.starts_with(&format!("spec.{expected}")),
            "{error}\nexpected: {expected}"
        );
    }
}
