//! `NetworkPolicy`: only which pods it isolates, and whether it has changed. The CNI enforces its
//! rules.

use std::collections::BTreeMap;

use federation_model::endpoint_list::stable_hash;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Document, Finding, Kind, LabelSelector, Resource};

/// The part of a NetworkPolicy that the agent needs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NetworkPolicy {
    pod_selector: Option<LabelSelector>,
    policy_types: Option<Vec<String>>,
    /// Makes two versions with different rules unequal.
    spec_hash: u64,
}

impl NetworkPolicy {
    /// Whether it can restrict the connections to the pods of a Service with this selector.
    pub fn may_isolate(&self, service_selector: &BTreeMap<String, String>) -> bool {
        self.restricts_ingress()
            && self
                .pod_selector
                .as_ref()
                .is_none_or(|pods| pods.may_match(service_selector))
    }

    /// Whether it applies to incoming connections.
    pub fn restricts_ingress(&self) -> bool {
        let types = self.policy_types.as_deref().unwrap_or_default();
        types.is_empty() || types.iter().any(|kind| kind == "Ingress")
    }

    /// Whether it applies to outgoing connections. The API server adds this type to a policy with
    /// egress rules.
    pub fn restricts_egress(&self) -> bool {
        let mut types = self.policy_types.iter().flatten();
        types.any(|kind| kind == "Egress")
    }
}

impl Kind for NetworkPolicy {
    const RESOURCE: Resource = Resource::namespaced(
        "networking.k8s.io",
        &["v1"],
        "NetworkPolicy",
        "NetworkPolicies",
    );

    /// A policy that cannot be read counts as one for all pods.
    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let spec: Value = document.spec().unwrap_or_default();

        Ok(Self {
            spec_hash: stable_hash(&[&spec.to_string()]),
            ..document.spec().unwrap_or_default()
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::json;

    use super::*;

    #[test]
    fn policy_may_isolate_a_service_unless_their_selectors_contradict() {
        let selector = BTreeMap::from([("app".to_owned(), "web".to_owned())]);

        let expression = |key: &str, operator: &str| json!({"podSelector": {"matchExpressions": [{"key": key, "operator": operator, "values": ["web"]}]}});
        for (spec, expected) in [
            (json!({}), true),
            (json!({"podSelector": null, "ingress": [{}]}), true),
            (
                json!({"podSelector": {"matchLabels": {"app": "web"}}, "policyTypes": ["Ingress"]}),
                true,
            ),
            (
                json!({"podSelector": {"matchLabels": {"role": "db"}}}),
                true,
            ),
            (
                json!({"podSelector": {"matchLabels": {"app": "db"}}}),
                false,
            ),
            (json!({"podSelector": {}, "policyTypes": ["Egress"]}), false),
            (expression("app", "NotIn"), false),
            (expression("tier", "In"), true),
            (expression("app", "Unknown"), true),
        ] {
            let object = json!({"metadata": {"namespace": "demo", "name": "a"}, "spec": spec});
            let policy: NetworkPolicy =
                crate::decode(&Document::from_value(&object).unwrap()).unwrap();
            assert_eq!(policy.may_isolate(&selector), expected, "{spec}");
        }
    }
}
