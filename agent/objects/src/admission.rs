//! Decides about a resource before the API server stores it.
//!
//! Istio and other controllers read the same kinds, and accept more than the agent supports. So
//! only what is certainly invalid for them too is rejected. All other findings are warnings.

use agent_policy::ClusterDomain;
use serde_json::Value;

use crate::fields::NOT_SUPPORTED;
use crate::{Document, Finding, Resource, TABLE_KINDS, Verdict};

/// Parts of the messages for what Istio rejects too.
const INVALID_IN_ISTIO: [&str; 23] = [
    "unknown field",
    "unknown variant",
    "invalid type",
    "missing field",
    "is not a port",
    "is not a duration",
    "is not a percentage",
    "is not a status",
    "is not a JWK set",
    "is not an HTTP URL",
    "is not one of request.",
    "is not ROUND_ROBIN",
    "is not DISABLE",
    "is not PASSTHROUGH",
    "is not an IP address or a range",
    "needs values or notValues",
    "cannot be combined with selector",
    "requires a selector",
    "CUSTOM",
    "has both",
    "has more than one of",
    "twice",
    "is empty",
];

/// Why the agent cannot use a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Objection {
    /// Its kind.
    pub resource: &'static Resource,
    /// The field and the cause.
    pub finding: Finding,
    /// Whether it is also invalid for other controllers.
    pub is_certain: bool,
}

/// Validates a resource. `None` if it is valid, or not for the agent.
pub fn review(object: &Value, cluster_domain: &ClusterDomain) -> Option<Objection> {
    let (group, _version) = object.get("apiVersion")?.as_str()?.split_once('/')?;
    let name = object.get("kind")?.as_str()?;
    let mut kinds = TABLE_KINDS.iter().map(|table| &table.kind);
    let kind = kinds.find(|kind| (kind.resource.group, kind.resource.kind) == (group, name))?;

    // As from a watch: the API server has validated the metadata.
    let key = Document::from_value(object).ok()?.key().clone();
    let json = object.to_string();
    let finding =
        (kind.decode)(&Document::from_json(key, &json).with_cluster_domain(cluster_domain))
            .err()
            .filter(|finding| finding.verdict == Verdict::Invalid || kind.resource.is_of_istio())?;

    let is_certain = kind.resource.is_of_isthmus()
        || (kind.resource.is_of_istio()
            && finding.verdict == Verdict::Invalid
            && is_invalid_in_istio(&finding.message));

    Some(Objection {
        resource: &kind.resource,
        finding,
        is_certain,
    })
}

fn is_invalid_in_istio(message: &str) -> bool {
    // Istio reads a field without a value as absent.
    let is_optional = message.starts_with("invalid type: null");
    !message.starts_with(NOT_SUPPORTED)
        && !is_optional
        && INVALID_IN_ISTIO.iter().any(|part| message.contains(part))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn objection(kind: &str, spec: &Value) -> Option<Objection> {
        let resource = TABLE_KINDS
            .iter()
            .map(|table| table.kind.resource)
            .find(|known| known.kind == kind)
            .unwrap();

        let metadata = json!({ "namespace": "shop", "name": "web" });
        review(
            &json!({ "apiVersion": resource.api_version("v1"), "kind": kind, "metadata": metadata, "spec": spec }),
            &ClusterDomain::default(),
        )
    }

    fn operation(fields: Value) -> Value {
        json!({ "rules": [{ "to": [{ "operation": fields }] }] })
    }

    #[test]
    fn misspelled_field_is_rejected_with_a_suggestion() {
        let objection = objection(
            "AuthorizationPolicy",
            &operation(json!({ "method": ["GET"] })),
        )
        .unwrap();

        let text = objection.finding.to_string();
        assert!(
            objection.is_certain
                && text.starts_with("spec.rules[0].to[0].operation.method: ")
                && text.ends_with("did you mean methods?"),
            "{text}"
        );
    }

    #[test]
    fn only_what_istio_rejects_too_is_certainly_invalid() {
        let source = |fields| json!({ "rules": [{ "from": [{ "source": fields }] }] });
        let when = |key| json!({ "rules": [{ "when": [{ "key": key, "values": ["a"] }] }] });
        let balancer = |name| json!({ "host": "web", "trafficPolicy": { "loadBalancer": { "simple": name } } });
        let policy = "AuthorizationPolicy";

        for (kind, spec, expected) in [
            (policy, operation(json!({ "methods": ["GET"] })), None),
            (policy, operation(json!({ "methods": "GET" })), Some(true)),
            (policy, operation(json!({ "methods": null })), Some(false)),
            (policy, operation(json!({ "ports": ["0"] })), Some(true)),
            (
                policy,
                operation(json!({ "notPaths": ["/a/**"] })),
                Some(false),
            ),
            (
                policy,
                source(json!({ "ipBlocks": ["10.0.0/8"] })),
                Some(true),
            ),
            (policy, source(json!({ "trustDomains": ["a"] })), None),
            (policy, when("source.name"), Some(true)),
            (policy, when("experimental.envoy.filters.a[b]"), Some(false)),
            (
                policy,
                json!({ "targetRefs": [{ "kind": "Service", "name": "web", "namespace": "a" }] }),
                Some(false),
            ),
            (
                "PeerAuthentication",
                json!({ "mtls": { "mode": "strict" } }),
                Some(true),
            ),
            ("DestinationRule", balancer("ROUND"), Some(true)),
            ("DestinationRule", balancer("PASSTHROUGH"), None),
            (
                "RateLimitPolicy",
                json!({ "limits": [{ "requests": 1, "paths": ["/a/**"] }] }),
                Some(true),
            ),
        ] {
            assert_eq!(
                objection(kind, &spec).map(|objection| objection.is_certain),
                expected,
                "{spec}"
            );
        }
    }
}
