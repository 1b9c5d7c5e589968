//! Limits the copies of the security policies of a namespace. The workloads that cost most deny all
//! clients if not all fit.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_ir::{Policies, PolicySets, WorkloadClass};
use agent_objects::source_state::{Problem, Reason, Severity};
use agent_objects::{FieldPath, Kind, ObjectKey, Resource};
use agent_policy::{
    AuthorizationPolicy, ByNamespace, GatewayTarget, PolicyKey, PolicySet, RateLimitPolicy,
    RequestAuthentication, SecurityPolicies, SelectedPolicies,
};
use federation_model::Namespace;

use crate::routing::cost::{product, size, sum};
use crate::routing::quota::NAMESPACE_QUOTA;

/// Each distinct set has this many copies: the rules for HTTP and for TCP, before and after
/// encoding.
const COPIES_PER_SET: usize = 4;

/// The classes of one namespace, each with the number of its pods and service ports in waypoints.
/// A waypoint has a copy for each. Sidecars and node proxies share theirs, so scaling up costs
/// nothing.
pub(super) type Classes = BTreeMap<WorkloadClass, usize>;

/// The policies of the classes of one namespace.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Admitted {
    pub(super) sets: PolicySets,
    /// The largest policy of each set that does not fit.
    pub(super) findings: Vec<Problem>,
}

/// Selects the policies of each class, as long as they fit. `known` has the sets of earlier classes
/// with the same policies.
pub(super) fn admit(
    all: &SecurityPolicies,
    namespace: &Namespace,
    classes: &Classes,
    known: Option<&Policies>,
) -> Admitted {
    let sizes = Sizes::new(all, namespace);
    let select = |class: &WorkloadClass| match known.map(|known| known.set(class)) {
        Some(set) if *set != PolicySet::OverQuota => set,
        _ => Arc::new(all.policy_set(namespace, class.target().1)),
    };

    // Envoys get these before their pod or Gateway is known.
    let unknown = [
        WorkloadClass::Pods(namespace.clone(), None),
        WorkloadClass::Ingress(namespace.clone(), GatewayTarget::default()),
    ];
    let mut order: Vec<_> = classes
        .iter()
        .chain(unknown.iter().map(|class| (class, &0)))
        .collect();

    let admitted = admit_in_order(&order, &sizes, select);
    if admitted
        .sets
        .values()
        .all(|set| **set != PolicySet::OverQuota)
    {
        return admitted;
    }

    order.sort_by_cached_key(|(class, pods)| {
        product([COPIES_PER_SET + **pods, sum(sizes.totals(&select(class)))])
    });
    admit_in_order(&order, &sizes, select)
}

/// The policies of other clusters have their own quota, so that they affect only the endpoints of
/// exports.
fn admit_in_order(
    classes: &[(&WorkloadClass, &usize)],
    sizes: &Sizes,
    select: impl Fn(&WorkloadClass) -> Arc<PolicySet>,
) -> Admitted {
    let mut distinct: BTreeMap<Arc<PolicySet>, Arc<PolicySet>> = BTreeMap::new();
    let mut admitted = Admitted::default();
    let mut local_rest = NAMESPACE_QUOTA;
    let mut shared_rest = NAMESPACE_QUOTA;

    for &(class, in_waypoints) in classes {
        let mut set = select(class);
        let copies = in_waypoints
            + if distinct.contains_key(&set) {
                0
            } else {
                COPIES_PER_SET
            };

        let [local, shared] = sizes.totals(&set).map(|size| product([copies, size]));

        if local <= local_rest && shared <= shared_rest {
            local_rest -= local;
            shared_rest -= shared;
        } else {
            if local > local_rest {
                let largest = sizes.largest(&set).map(finding);
                admitted
                    .findings
                    .extend(largest.filter(|finding| !admitted.findings.contains(finding)));
            }
            set = Arc::new(PolicySet::OverQuota);
        }

        admitted.sets.insert(
            class.clone(),
            Arc::clone(distinct.entry(Arc::clone(&set)).or_insert(set)),
        );
    }

    admitted
}

type LocalPolicy<'a> = (&'static Resource, &'a PolicyKey);

fn finding((kind, (namespace, name)): LocalPolicy<'_>) -> Problem {
    Problem::in_field(
        Severity::Error,
        Reason::QuotaExceeded,
        kind,
        ObjectKey {
            namespace: Arc::clone(namespace),
            name: Arc::clone(name),
        },
        FieldPath::of(&["spec"]),
        format!(
            "denies all clients of some of its workloads, because the policies × workloads of the namespace cost more than \
             {NAMESPACE_QUOTA}: make it smaller, or select fewer workloads"
        ),
    )
}

/// The size of each policy of one namespace, in the order of the fields of [`SelectedPolicies`].
/// Those of root namespaces are free.
struct Sizes([BTreeMap<PolicyKey, usize>; 4]);

impl Sizes {
    fn new(all: &SecurityPolicies, namespace: &Namespace) -> Self {
        fn sizes<T>(
            table: &ByNamespace<T>,
            namespace: &str,
            size: impl Fn(&T) -> usize,
        ) -> BTreeMap<PolicyKey, usize> {
            let policies = table.get(namespace).into_iter().flatten();
            policies
                .map(|(name, policy)| ((namespace.into(), Arc::clone(name)), size(policy)))
                .collect()
        }

        let namespace = namespace.as_str();
        if all.root.contains(namespace) {
            return Self(Default::default());
        }
        // Otherwise, the pods of a denied namespace could make a policy deny all clients.
        let rules = |policy: &AuthorizationPolicy| {
            size(serde_json::to_vec(&policy.rules_without_pod_addresses()))
        };
        // Envoy gets a copy of the JWKS for each issuer.
        let keys = |url: String| {
            all.jwks
                .get(&url)
                .map_or(0, |keys| keys.len().div_ceil(100))
        };
        Self([
            sizes(&all.rules, namespace, rules),
            sizes(&all.shared, namespace, rules),
            sizes(&all.tokens, namespace, |policy| {
                size(serde_json::to_vec(policy)) + sum(policy.urls().map(keys))
            }),
            sizes(&all.limits, namespace, |policy| {
                size(serde_json::to_vec(policy))
            }),
        ])
    }

    /// The sizes of the local and of the shared policies of a set.
    fn totals(&self, set: &PolicySet) -> [usize; 2] {
        let PolicySet::Selected(selected) = set else {
            return [0; 2];
        };

        let total = |is_local| {
            sum(self
                .of(selected)
                .filter(|(_, it)| it.is_some() == is_local)
                .map(|(size, _)| size))
        };
        [total(true), total(false)]
    }

    fn largest<'a>(&self, set: &'a PolicySet) -> Option<LocalPolicy<'a>> {
        let PolicySet::Selected(selected) = set else {
            return None;
        };

        let local = self
            .of(selected)
            .filter_map(|(size, policy)| Some((size, policy?)));
        local
            .max_by_key(|(size, _)| *size)
            .map(|(_, policy)| policy)
    }

    /// The size of each selected policy, with the policy unless it belongs to another cluster.
    fn of<'a>(
        &self,
        selected: &'a SelectedPolicies,
    ) -> impl Iterator<Item = (usize, Option<LocalPolicy<'a>>)> {
        let tables = [
            (&selected.rules, Some(&AuthorizationPolicy::RESOURCE)),
            (&selected.shared, None),
            (&selected.tokens, Some(&RequestAuthentication::RESOURCE)),
            (&selected.limits, Some(&RateLimitPolicy::RESOURCE)),
        ];

        tables
            .into_iter()
            .zip(&self.0)
            .flat_map(|((keys, kind), sizes)| {
                keys.iter()
                    .filter_map(move |key| Some((*sizes.get(key)?, kind.map(|kind| (kind, key)))))
            })
    }
}
