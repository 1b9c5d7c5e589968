//! The rules that follow from the FailoverPolicies of this cluster.

use std::collections::BTreeMap;

use agent_objects::{FailoverPolicyResource, Table};
use federation_model::Namespace;
use federation_model::failover_inputs::MAX_POLICIES;
use federation_model::policy::{FailoverPolicy, MAX_NAMED, Scope};
use federation_model::turns::take_turns;

/// Policies by namespace and name.
pub type Policies = Table<FailoverPolicyResource>;

/// The policy in effect for each scope. The first policy of a scope by name sets the order. Limits
/// add up: the result has the limits of all policies of that scope and of the wider scopes.
pub fn effective_policies(policies: &Policies) -> BTreeMap<Scope, FailoverPolicy> {
    let mut by_scope: BTreeMap<Scope, FailoverPolicy> = BTreeMap::new();
    for object in policies.values() {
        for scope in &object.scopes {
            by_scope
                .entry(scope.clone())
                .or_insert_with(|| object.policy.clone())
                .add_limits(&object.policy);
        }
    }

    let mut effective = by_scope.clone();
    for (scope, policy) in &mut effective {
        let namespace = namespace_of(scope).cloned().map(Scope::Namespace);
        for wider in namespace.iter().chain([&Scope::All]) {
            if let Some(wider) = by_scope.get(wider) {
                policy.add_limits(wider);
            }
        }
    }
    effective
}

/// The policies that the agent reports to the servers, which reject a report with more than
/// [`MAX_POLICIES`]. The namespaces take turns.
pub fn reported(effective: &BTreeMap<Scope, FailoverPolicy>) -> BTreeMap<Scope, FailoverPolicy> {
    let by_namespace = effective.iter().map(|(scope, policy)| {
        // The servers also reject a longer list, which several policies can have together.
        let excluded = policy.excluded_clusters.iter().take(MAX_NAMED);
        let policy = FailoverPolicy {
            excluded_clusters: excluded.cloned().collect(),
            ..policy.clone()
        };
        (namespace_of(scope), (scope.clone(), policy))
    });
    take_turns(by_namespace).take(MAX_POLICIES).collect()
}

fn namespace_of(scope: &Scope) -> Option<&Namespace> {
    match scope {
        Scope::All => None,
        Scope::Namespace(namespace) => Some(namespace),
        Scope::Service(service) => Some(&service.namespace),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use agent_objects::{Document, ObjectKey, decode};
    use serde_json::{Value, json};

    use super::*;

    fn object(spec: Value) -> Arc<FailoverPolicyResource> {
        object_in("shop", spec)
    }

    fn object_in(namespace: &str, spec: Value) -> Arc<FailoverPolicyResource> {
        let object = json!({"metadata": {"namespace": namespace, "name": "policy"}, "spec": spec});
        Arc::new(decode(&Document::from_value(&object).unwrap()).unwrap())
    }

    fn merge(specs: &[(&str, Value)]) -> BTreeMap<Scope, FailoverPolicy> {
        let policies = specs.iter().enumerate().map(|(index, (namespace, spec))| {
            let key = ObjectKey::from(format!("{namespace}/p{index}"));
            (key, object_in(namespace, spec.clone()))
        });
        effective_policies(&policies.collect())
    }

    #[test]
    fn most_specific_policy_sets_the_order_and_limits_add_up() {
        let effective = merge(&[
            ("isthmus-system", json!({"allowedRegions": ["eu", "uk"]})),
            ("shop", json!({"excludedClusters": ["a"]})),
            ("shop", json!({"excludedClusters": ["b"]})),
            ("shop", json!({"services": ["web"], "order": "Latency"})),
            (
                "shop",
                json!({"services": ["web"], "allowedRegions": ["eu", "us"]}),
            ),
            ("demo", json!({"allowedRegions": ["us"]})),
        ]);
        let policy = |scope: &str| &effective[&scope.parse().unwrap()];

        let web =
            json!({"order": "Latency", "allowedRegions": ["eu"], "excludedClusters": ["a", "b"]});
        assert_eq!(*policy("shop/web"), object(web).policy);
        let shop = json!({"allowedRegions": ["eu", "uk"], "excludedClusters": ["a", "b"]});
        assert_eq!(*policy("shop/*"), object(shop).policy);
        assert_eq!(policy("demo/*").allowed_regions, Some([].into()));
        assert!(policy("*").excluded_clusters.is_empty());
    }

    #[test]
    fn report_stays_within_the_limit_of_excluded_clusters() {
        let excluding = |prefix: &str| {
            let names = Vec::from_iter((0..MAX_NAMED).map(|number| format!("{prefix}{number}")));
            ("shop", json!({"excludedClusters": names}))
        };
        let count = |policies: &BTreeMap<Scope, FailoverPolicy>| -> usize {
            policies.values().map(|it| it.excluded_clusters.len()).sum()
        };

        let effective = merge(&[excluding("a"), excluding("b")]);
        assert_eq!(count(&effective), 2 * MAX_NAMED);
        assert_eq!(count(&reported(&effective)), MAX_NAMED);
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
    fn first_policy_by_name_sets_the_order() {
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
