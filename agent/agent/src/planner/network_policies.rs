//! Remembers in which namespaces a NetworkPolicy has changed recently.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_objects::{NetworkPolicy, Table};
use agent_translate::NewNetworkPolicies;
use tokio::time::Instant;

/// How long a CNI may need to enforce a change. A connection from that time is not kept either.
const ENFORCEMENT_DELAY: Duration = Duration::from_secs(30);

/// Until when the policies of each namespace count as new.
type Deadlines = BTreeMap<Arc<str>, Instant>;

#[derive(Debug, Default)]
pub(super) struct NetworkPolicyTracker {
    /// `None` before the first update, so that a restart of the agent changes no Envoy.
    last: Option<Table<NetworkPolicy>>,
    ingress: Deadlines,
    egress: Deadlines,
}

impl NetworkPolicyTracker {
    pub(super) fn update(
        &mut self,
        policies: &Table<NetworkPolicy>,
        now: Instant,
    ) -> NewNetworkPolicies {
        let last = self.last.replace(policies.clone());

        // A removed policy counts too, because it can have allowed a client.
        for change in policies.changes(last.as_ref().unwrap_or(policies)) {
            let namespace = &change.key.namespace;
            if change.values().any(|policy| policy.restricts_ingress()) {
                self.ingress
                    .insert(Arc::clone(namespace), now + ENFORCEMENT_DELAY);
            }
            if change.values().any(|policy| policy.restricts_egress()) {
                self.egress
                    .insert(Arc::clone(namespace), now + ENFORCEMENT_DELAY);
            }
        }

        self.ingress.retain(|_, until| *until > now);
        self.egress.retain(|_, until| *until > now);

        NewNetworkPolicies {
            ingress: self.ingress.keys().cloned().collect(),
            egress: self.egress.keys().cloned().collect(),
        }
    }

    /// When the result changes without a new policy.
    pub(super) fn next_change(&self) -> Option<Instant> {
        let deadlines = self.ingress.values().chain(self.egress.values());
        deadlines.min().copied()
    }
}

#[cfg(test)]
mod tests {
    use agent_objects::{Document, ObjectKey};
    use serde_json::{Value, json};

    use super::*;

    fn policies(spec: Value) -> Table<NetworkPolicy> {
        let object = json!({"metadata": {"namespace": "demo", "name": "a"}, "spec": spec});
        let policy = agent_objects::decode(&Document::from_value(&object).unwrap()).unwrap();
        [(ObjectKey::from("demo/a".to_owned()), Arc::new(policy))].into()
    }

    #[test]
    fn changed_rule_counts_as_new_until_the_cni_enforces_it() {
        let mut tracker = NetworkPolicyTracker::default();
        let start = Instant::now();
        let allow_all = policies(json!({"ingress": [{}]}));
        assert_eq!(tracker.update(&allow_all, start), Default::default());

        let deny_all = policies(json!({"ingress": []}));
        let new = tracker.update(&deny_all, start);
        assert!(new.ingress.contains("demo") && new.egress.is_empty());

        let end = tracker.next_change().unwrap();
        assert_eq!(tracker.update(&deny_all, end), Default::default());
        assert_eq!(tracker.next_change(), None);
    }

    #[test]
    fn removed_egress_policy_counts_as_new() {
        let mut tracker = NetworkPolicyTracker::default();
        let now = Instant::now();
        tracker.update(&policies(json!({"policyTypes": ["Egress"]})), now);

        let new = tracker.update(&Table::default(), now);
        assert!(new.egress.contains("demo") && new.ingress.is_empty());
    }
}
