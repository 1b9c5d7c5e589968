//! The rules that follow from the FailoverPolicies of this cluster.

use std::collections::BTreeMap;

use agent_objects::{FailoverPolicyResource, ObjectKey, Table};
use federation_model::failover_inputs::MAX_POLICIES;
use federation_model::policy::{FailoverPolicy, Order, Scope};
use federation_model::turns::take_turns;
use federation_model::{Cluster, ClusterId, SharedMap};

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

/// Warnings by policy: scopes that an earlier policy already covers, and clusters that have not
/// joined.
pub fn policy_warnings(
    policies: &Policies,
    clusters: &SharedMap<ClusterId, Cluster>,
) -> BTreeMap<ObjectKey, Vec<String>> {
    let mut owners: BTreeMap<&Scope, &ObjectKey> = BTreeMap::new();

    let mut warnings: BTreeMap<ObjectKey, Vec<String>> = BTreeMap::new();
    for (name, object) in policies {
        let mut found = Vec::new();
        for scope in &object.scopes {
            match owners.get(scope) {
                Some(first) => found.push(format!("policy {first} already applies to {scope}")),
                None => drop(owners.insert(scope, name)),
            }
        }

        let named: Vec<&ClusterId> = match &object.policy.order {
            Order::Region | Order::Latency => Vec::new(),
            Order::Clusters(named) => named.iter().collect(),
            Order::Weights(weights) => weights.keys().collect(),
        };

        let unknown = named
            .into_iter()
            .filter(|named| !clusters.contains_key(named));
        found.extend(unknown.map(|cluster| format!("no cluster named {cluster} has joined")));

        let regions = object.policy.allowed_regions.iter().flatten();
        for region in regions.filter(|region| {
            clusters
                .values()
                .all(|known| known.region.as_ref() != Some(*region))
        }) {
            found.push(format!("no cluster is in region {region}"));
        }

        if !found.is_empty() {
            warnings.insert(name.clone(), found);
        }
    }

    warnings
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use agent_objects::{Document, decode};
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
    fn first_policy_by_name_wins_and_the_other_has_a_warning() {
        let [a, b] = ["shop/a", "shop/b"].map(|key| ObjectKey::from(key.to_owned()));
        let policies = Policies::from([
            (b.clone(), object(json!({"threshold": 20}))),
            (
                a.clone(),
                object(json!({"clusters": ["nowhere"], "allowedRegions": ["eu-9"]})),
            ),
        ]);

        let effective = effective_policies(&policies);
        assert_eq!(effective.len(), 1);
        assert!(effective.values().all(|policy| policy.threshold == 70));

        let warnings = policy_warnings(&policies, &SharedMap::new());
        assert_eq!(
            warnings[&a],
            [
                "no cluster named nowhere has joined",
                "no cluster is in region eu-9"
            ]
        );
        assert_eq!(warnings[&b], ["policy shop/a already applies to shop/*"]);
    }
}
