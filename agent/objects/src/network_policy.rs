//! `NetworkPolicy`. The CNI enforces it, and the agent applies it to connections that would reach
//! other clusters, or pass an east-west gateway.

use std::collections::BTreeMap;

use agent_policy::IpRange;
use federation_model::endpoint_list::stable_hash;
use federation_model::export::Protocol;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Document, Finding, Kind, LabelSelector, Resource};

/// The `spec` of a NetworkPolicy.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NetworkPolicy {
    pod_selector: Option<LabelSelector>,
    policy_types: Option<Vec<String>>,
    ingress: Option<Vec<NetworkRule>>,
    egress: Option<Vec<NetworkRule>>,
    /// Makes two versions with different rules unequal, also if they cannot be read.
    spec_hash: u64,
}

// No field has a floating-point number. `IntOrString` only lacks the trait.
impl Eq for NetworkPolicy {}

/// Allows the connections that match one of its peers and one of its ports.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkRule {
    #[serde(alias = "from", alias = "to")]
    peers: Option<Vec<NetworkPeer>>,
    ports: Option<Vec<NetworkPort>>,
}

/// Has an `ip_block` or selectors. Without any field, it matches nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NetworkPeer {
    /// `None`: all pods of the namespaces.
    pub pod_selector: Option<LabelSelector>,
    /// `None`: the namespace of the policy.
    pub namespace_selector: Option<LabelSelector>,
    pub ip_block: Option<IpBlock>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IpBlock {
    pub cidr: IpRange,
    #[serde(default)]
    pub except: Vec<IpRange>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NetworkPort {
    protocol: Option<String>,
    port: Option<IntOrString>,
    end_port: Option<i32>,
}

/// The port of a pod, as far as it is known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodPort<'a> {
    pub protocol: Protocol,
    pub number: Option<u16>,
    /// Its names in the containers of the pod.
    pub names: Vec<&'a str>,
}

impl NetworkPolicy {
    /// The pods that it applies to, in its namespace.
    pub fn pod_selector(&self) -> &LabelSelector {
        match &self.pod_selector {
            Some(selector) => selector,
            None => LabelSelector::all(),
        }
    }

    /// Whether it can restrict the connections to the pods of a Service with this selector.
    pub fn may_isolate(&self, service_selector: &BTreeMap<String, String>) -> bool {
        self.restricts_ingress() && self.pod_selector().may_match(service_selector)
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

    pub fn ingress(&self) -> &[NetworkRule] {
        self.ingress.as_deref().unwrap_or_default()
    }

    pub fn egress(&self) -> &[NetworkRule] {
        self.egress.as_deref().unwrap_or_default()
    }
}

impl NetworkRule {
    /// Empty: all peers.
    pub fn peers(&self) -> &[NetworkPeer] {
        self.peers.as_deref().unwrap_or_default()
    }

    /// Whether it certainly includes a port.
    pub fn includes(&self, port: &PodPort<'_>) -> bool {
        let listed = self.ports.as_deref().unwrap_or_default();
        listed.is_empty() || listed.iter().any(|it| it.includes(port))
    }
}

impl NetworkPort {
    fn includes(&self, port: &PodPort<'_>) -> bool {
        if self.protocol.as_deref().unwrap_or("TCP") != port.protocol.as_str() {
            return false;
        }

        match &self.port {
            None => true,
            Some(IntOrString::String(name)) => port.names.contains(&name.as_str()),
            Some(IntOrString::Int(first)) => {
                let range = *first..=self.end_port.unwrap_or(*first);
                port.number.is_some_and(|it| range.contains(&it.into()))
            }
        }
    }
}

impl Kind for NetworkPolicy {
    const RESOURCE: Resource = Resource::namespaced(
        "networking.k8s.io",
        &["v1"],
        "NetworkPolicy",
        "NetworkPolicies",
    );

    /// A policy that cannot be read denies all connections to all pods.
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
