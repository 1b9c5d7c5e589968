//! Derived Services.

use federation_model::export::SessionAffinity;
use serde_json::{Value, json};

use super::{hash, import, name_metadata, object, owned_metadata, put};
use crate::action::Owner;
use crate::content::{DerivedContent, DerivedKind};
use crate::names::{DIRECT, MANAGED_BY, MANAGED_BY_VALUE, MCS_SERVICE_NAME, TOPOLOGY_MODE};
use crate::observed::{McsVersion, ObjectName};

/// The value of the annotation `isthmus.dev/content` after `content` was applied.
pub fn derived_hash(content: &DerivedContent) -> String {
    hash::hash(&spec(content))
}

pub(super) fn body(
    version: McsVersion,
    name: &ObjectName,
    owner: Option<&Owner>,
    content: &DerivedContent,
) -> Value {
    object(
        "v1",
        "Service",
        spec(content),
        match owner {
            Some(owner) => owned_metadata(version, name, owner),
            None => name_metadata(&name.name, Some(name.namespace.as_str())),
        },
    )
}

/// `ipFamilies` is left to Kubernetes: a single-stack cluster would reject both families.
fn spec(content: &DerivedContent) -> Value {
    let mut labels =
        json!({ MANAGED_BY: MANAGED_BY_VALUE, MCS_SERVICE_NAME: content.import.name.as_str() });
    put(&mut labels, DIRECT, content.is_direct.then_some("true"));

    let mut spec = match content.kind {
        DerivedKind::ClusterIp | DerivedKind::LoadBalancer => json!({ "type": "ClusterIP" }),
        DerivedKind::Headless => json!({ "type": "ClusterIP", "clusterIP": "None" }),
    };

    put(&mut spec, "ipFamilyPolicy", Some("PreferDualStack"));
    put(
        &mut spec,
        "ports",
        Some(Vec::from_iter(content.ports.iter().map(import::port))),
    );

    if let SessionAffinity::ClientIp { timeout_seconds } = content.session_affinity {
        put(&mut spec, "sessionAffinity", Some("ClientIP"));
        put(
            &mut spec,
            "sessionAffinityConfig",
            Some(json!({ "clientIP": { "timeoutSeconds": timeout_seconds } })),
        );
    }

    let mut metadata = json!({ "labels": labels });
    if content.prefers_zone {
        put(
            &mut metadata,
            "annotations",
            Some(json!({ TOPOLOGY_MODE: "Auto" })),
        );
    }

    json!({ "metadata": metadata, "spec": spec })
}
