//! Remembers in which namespaces a NetworkPolicy or a Telemetry has changed recently.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use agent_objects::{LocalObjects, NetworkPolicy, Table};
use agent_policy::telemetry::Telemetry;
use agent_translate::NewPolicies;
use tokio::time::Instant;

/// How long a CNI or a sidecar may need to apply a change. A connection from that time is not kept
/// either.
const ENFORCEMENT_DELAY: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct PolicyTracker {
    /// `None` before the first update, so that a restart of the agent changes no Envoy.
    last: Option<Policies>,
    ingress: Deadlines,
    egress: Deadlines,
    telemetry: Deadlines,
}

#[derive(Debug)]
struct Policies {
    network: Table<NetworkPolicy>,
    telemetry: Table<Telemetry>,
}

/// Until when the policies of each namespace count as new.
#[derive(Debug, Default)]
struct Deadlines(BTreeMap<Arc<str>, Instant>);

impl PolicyTracker {
    pub(super) fn update(&mut self, objects: &LocalObjects, now: Instant) -> NewPolicies {
        let policies = Policies {
            network: objects.network_policies.clone(),
            telemetry: objects.telemetries.clone(),
        };
        if let Some(last) = self.last.take() {
            self.add_changes(&last, &policies, now);
        }
        self.last = Some(policies);

        NewPolicies {
            ingress: self.ingress.remaining(now),
            egress: self.egress.remaining(now),
            telemetry: self.telemetry.remaining(now),
        }
    }

    /// When the result changes without a new policy.
    pub(super) fn next_change(&self) -> Option<Instant> {
        let all = [&self.ingress, &self.egress, &self.telemetry];
        all.iter().flat_map(|it| it.0.values()).min().copied()
    }

    fn add_changes(&mut self, before: &Policies, after: &Policies, now: Instant) {
        // A removed policy counts too, because it can have allowed a client.
        for change in after.network.changes(&before.network) {
            if change.values().any(|policy| policy.restricts_ingress()) {
                self.ingress.start(&change.key.namespace, now);
            }
            if change.values().any(|policy| policy.restricts_egress()) {
                self.egress.start(&change.key.namespace, now);
            }
        }

        for change in after.telemetry.changes(&before.telemetry) {
            self.telemetry.start(&change.key.namespace, now);
        }
    }
}

impl Deadlines {
    fn start(&mut self, namespace: &Arc<str>, now: Instant) {
        self.0
            .insert(Arc::clone(namespace), now + ENFORCEMENT_DELAY);
    }

    /// Forgets the deadlines that have passed, and returns the namespaces of the others.
    fn remaining(&mut self, now: Instant) -> BTreeSet<Arc<str>> {
        self.0.retain(|_, until| *until > now);
        self.0.keys().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use agent_objects::{Document, Kind, ObjectKey};
    use serde_json::{Value, json};

    use super::*;

    fn table<K: Kind>(spec: Value) -> Table<K> {
        let object = json!({"metadata": {"namespace": "demo", "name": "a"}, "spec": spec});
        let policy = agent_objects::decode(&Document::from_value(&object).unwrap()).unwrap();
        [(ObjectKey::from("demo/a".to_owned()), Arc::new(policy))].into()
    }

    fn policies(spec: Value) -> LocalObjects {
        LocalObjects {
            network_policies: table(spec),
            ..LocalObjects::default()
        }
    }

    #[test]
    fn changed_telemetry_counts_as_new_for_a_while() {
        let mut tracker = PolicyTracker::default();
        let now = Instant::now();
        tracker.update(&LocalObjects::default(), now);

        let objects = LocalObjects {
            telemetries: table(json!({"accessLogging": [{"disabled": true}]})),
            ..LocalObjects::default()
        };
        assert!(tracker.update(&objects, now).telemetry.contains("demo"));

        let end = tracker.next_change().unwrap();
        assert_eq!(tracker.update(&objects, end), Default::default());
    }

    #[test]
    fn changed_rule_counts_as_new_until_the_cni_enforces_it() {
        let mut tracker = PolicyTracker::default();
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
        let mut tracker = PolicyTracker::default();
        let now = Instant::now();
        tracker.update(&policies(json!({"policyTypes": ["Egress"]})), now);

        let new = tracker.update(&LocalObjects::default(), now);
        assert!(new.egress.contains("demo") && new.ingress.is_empty());
    }
}
