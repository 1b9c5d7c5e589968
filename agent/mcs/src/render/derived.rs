//! Derived Services.

use federation_model::export::SessionAffinity;
use serde_json::{Value, json};

use super::{hash, import, name_metadata, object, owned_metadata, put};
use crate::action::Owner;
use crate::content::DerivedContent;
use crate::names::{MANAGED_BY, MANAGED_BY_VALUE, MCS_SERVICE_NAME, VIP_CLASS};
use crate::observed::{McsVersion, ObjectName};

/// The value of the annotation `isthmus.dev/content` after `content` was applied.
pub fn derived_hash(content: &DerivedContent) -> String {
    hash::hash(&spec(content))
}

pub(super) fn body(version: McsVersion, name: &ObjectName, owner: &Owner, content: &DerivedContent) -> Value {
    object("v1", "Service", spec(content), owned_metadata(version, name, owner))
}

/// `ipFamilies` is left to Kubernetes: a single-stack cluster would reject both families. kube-proxy forwards each VIP
/// by the VIP's own family.
fn spec(content: &DerivedContent) -> Value {
    let mut body = json!({
        "metadata": {
            "labels": { MANAGED_BY: MANAGED_BY_VALUE, MCS_SERVICE_NAME: content.import.name.as_str() },
        },
        "spec": {
            "type": "LoadBalancer",
            "loadBalancerClass": VIP_CLASS,
            "allocateLoadBalancerNodePorts": false,
            "ipFamilyPolicy": "PreferDualStack",
            "ports": content.ports.iter().map(import::port).collect::<Vec<_>>(),
        },
    });
    if let (SessionAffinity::ClientIp { timeout_seconds }, Some(spec)) =
        (content.session_affinity, body.get_mut("spec"))
    {
        put(spec, "sessionAffinity", Some("ClientIP"));
        put(
            spec,
            "sessionAffinityConfig",
            Some(json!({ "clientIP": { "timeoutSeconds": timeout_seconds } })),
        );
        // Otherwise kube-proxy replaces the address of the pod by that of its node. Only for these Services, because each
        // of them takes a port from the range for node ports.
        put(spec, "externalTrafficPolicy", Some("Local"));
    }
    body
}

pub(super) fn status(name: &ObjectName, content: &DerivedContent) -> Value {
    let ingress = content.vips.iter().map(|vip| json!({ "ip": vip.to_string(), "ipMode": "VIP" }));
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": name_metadata(&name.name, Some(name.namespace.as_str())),
        "status": { "loadBalancer": { "ingress": ingress.collect::<Vec<_>>() } },
    })
}
