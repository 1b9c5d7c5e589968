//! The security policies of each class of workloads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_policy::{
    EffectivePolicies, GatewayTarget, PolicySet, PolicyTarget, RoutedPort, SecurityPolicies,
};
use federation_model::{Namespace, SharedMap};

use crate::memo;

/// Workloads that no selector can tell apart.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum WorkloadClass {
    /// Pods with these labels. `None`: the labels are unknown.
    Pods(Namespace, Option<Arc<BTreeMap<String, String>>>),
    /// An ingress gateway.
    Ingress(Namespace, GatewayTarget),
    /// The routes of a service port in a waypoint.
    Routes(Namespace, RoutedPort),
}

impl WorkloadClass {
    /// Its namespace, and what selectors see.
    pub fn target(&self) -> (&Namespace, PolicyTarget<'_>) {
        match self {
            Self::Pods(namespace, labels) => (namespace, PolicyTarget::Pod(labels.as_deref())),
            Self::Ingress(namespace, gateway) => (namespace, PolicyTarget::Gateway(gateway)),
            Self::Routes(namespace, port) => (namespace, PolicyTarget::Routes(port)),
        }
    }
}

/// The policies that apply to each class.
pub type PolicySets = SharedMap<WorkloadClass, Arc<PolicySet>>;

/// All policies, and the effective ones of the known classes. Many classes have the same set of
/// policies, so each set is lowered to rules once.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Policies {
    /// All policies.
    pub all: Arc<SecurityPolicies>,
    sets: PolicySets,
    /// A cache. A missing entry costs time, but changes no result.
    effective: SharedMap<Arc<PolicySet>, CachedRules>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct CachedRules {
    policies: Arc<EffectivePolicies>,
    /// The number of classes with this set. Counting them spares a pass over all classes for each
    /// new pod.
    classes: usize,
}

impl Policies {
    /// The result does not depend on `previous`, which only saves work. Equal rules keep the
    /// pointer that they have there, so that proxies get no update.
    pub fn new(all: Arc<SecurityPolicies>, sets: PolicySets, previous: &Self) -> Self {
        // A set only names its policies. After a change of any policy, no cached rules are valid.
        let empty = Self::default();
        let valid = if previous.all == all {
            previous
        } else {
            &empty
        };

        let mut policies = Self {
            all,
            sets: sets.clone(),
            effective: valid.effective.clone(),
        };

        // Additions come first, so that a set which moves between classes stays in the cache.
        let changes = Vec::from_iter(sets.changes(&valid.sets));
        for set in changes.iter().filter_map(|change| change.after) {
            policies.add_class(set, previous);
        }
        for set in changes.iter().filter_map(|change| change.before) {
            policies.remove_class(set);
        }

        policies
    }

    fn add_class(&mut self, set: &Arc<PolicySet>, previous: &Self) {
        let cached = self.effective.get_or_insert_with(set, || {
            let before = previous.effective.get(set).map(|it| &it.policies);
            CachedRules {
                policies: memo::reuse(before, self.all.lower(set)),
                classes: 0,
            }
        });
        cached.classes += 1;
    }

    fn remove_class(&mut self, set: &Arc<PolicySet>) {
        let Some(cached) = self.effective.get_mut(set) else {
            return;
        };

        cached.classes -= 1;
        if cached.classes == 0 {
            self.effective.remove(set);
        }
    }

    /// The namespaces in which a class has other policies than in `before`. New and removed
    /// classes do not count.
    pub fn changed_namespaces<'a>(&'a self, before: &'a Self) -> BTreeSet<&'a Namespace> {
        let candidates: Vec<_> = if self.all == before.all {
            self.sets.changed_keys(&before.sets).collect()
        } else {
            self.sets.keys().collect()
        };

        let changed = candidates.into_iter().filter(|class| {
            self.sets.contains_key(class)
                && before.sets.contains_key(class)
                && self.get(class) != before.get(class)
        });
        changed.map(|class| class.target().0).collect()
    }

    /// Names the policies of a class. The class of a standalone Envoy is known only when it
    /// connects.
    pub fn set(&self, class: &WorkloadClass) -> Arc<PolicySet> {
        let (namespace, target) = class.target();
        self.sets
            .get(class)
            .cloned()
            .unwrap_or_else(|| self.all.policy_set(namespace, target).into())
    }

    /// The policies of a class.
    pub fn get(&self, class: &WorkloadClass) -> Arc<EffectivePolicies> {
        let set = self.set(class);
        match self.effective.get(&set) {
            Some(cached) => Arc::clone(&cached.policies),
            None => Arc::new(self.all.lower(&set)),
        }
    }
}
