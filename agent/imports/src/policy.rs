//! The rules that follow from the FailoverPolicies of this cluster.

use std::collections::BTreeMap;

use agent_objects::{FailoverPolicyResource, Table};
use federation_model::failover_inputs::MAX_POLICIES;
use federation_model::policy::{FailoverPolicy, Scope};
use federation_model::turns::take_turns;

/// Policies by namespace and name.
pub type Policies = Table<FailoverPolicyResource>;

/// The policy in effect for each scope. If several have the same scope, the first by name wins.
pub fn effective_policies(policies: &Policies) -> BTreeMap<Scope, FailoverPolicy> {
    let mut by_scope = BTreeMap::new();
    for object in policies.values() {
        for scope in &object.scopes {
            by_scope
                .entry(scope.clone())
                .or_insert_with(|| object.policy.clone());
        }
    }

    by_scope
}

/// The policies that the agent reports to the servers, which reject a report with more than
/// [`MAX_POLICIES`]. The namespaces take turns.
pub fn reported(effective: &BTreeMap<Scope, FailoverPolicy>) -> BTreeMap<Scope, FailoverPolicy> {
    let by_namespace = effective.iter().map(|(scope, policy)| {
        let namespace = match scope {
            Scope::All => None,
            Scope::Namespace(namespace) => Some(namespace),
            Scope::Service(service) => Some(&service.namespace),
        };
        (namespace, (scope.clone(), policy.clone()))
    });
    take_turns(by_namespace).take(MAX_POLICIES).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use agent_objects::{Document, ObjectKey, decode};
    use serde_json::{Value, json};

    use super::*;

    fn object(spec: Value) -> Arc<FailoverPolicyResource> {
        let object = json!({"metadata": {"namespace": "shop", "name": "policy"}, "spec": spec});
        Arc::new(decode(&Document::from_value(&object).unwrap()).unwrap())
    }

    #[test]
    fn policies_of_one_namespace_do_not_displace_others_from_the_report() {
        let many = (0..2 * MAX_POLICIES).map(|number| format!("a/s{number}"));
        let scopes = many.chain(["*", "shop/web"].map(String::from));
        let reported = reported(
            &scopes
                .map(|it| (it.parse().unwrap(), FailoverPolicy::default()))
                .collect(),
        );

        assert_eq!(reported.len(), MAX_POLICIES);
        assert!(
            ["*", "shop/web"]
                .iter()
                .all(|scope| reported.contains_key(&scope.parse().unwrap()))
        );
    }

    #[test]
    fn first_policy_by_name_wins() {
        let [a, b] = ["shop/a", "shop/b"].map(|key| ObjectKey::from(key.to_owned()));
        let policies = Policies::from([
            (b, object(json!({"threshold": 20}))),
            (
                a,
                object(json!({"clusters": ["nowhere"], "allowedRegions": ["eu-9"]})),
            ),
        ]);

        let effective = effective_policies(&policies);
        assert_eq!(effective.len(), 1);
        assert!(effective.values().all(|policy| policy.threshold == 70));
    }
}
