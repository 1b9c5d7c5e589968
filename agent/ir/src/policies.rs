//! The security policies of each class of workloads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_policy::{
    EffectivePolicies, GatewayTarget, PolicySet, PolicyTarget, RoutedPort, SecurityPolicies,
};
use federation_model::Namespace;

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
pub type PolicySets = BTreeMap<WorkloadClass, Arc<PolicySet>>;

/// All policies, and the effective ones of the known classes.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Policies {
    /// All policies.
    pub all: Arc<SecurityPolicies>,
    sets: PolicySets,
    effective: BTreeMap<Arc<PolicySet>, Arc<EffectivePolicies>>,
}

impl Policies {
    /// Lowers each set once. If no policy has changed since `last`, only the new sets.
    pub fn new(all: Arc<SecurityPolicies>, sets: PolicySets, last: Option<&Self>) -> Self {
        let empty = Self {
            all,
            ..Self::default()
        };

        let known = last.filter(|last| last.all == empty.all).unwrap_or(&empty);
        let distinct: BTreeSet<_> = sets.values().collect();
        let effective = distinct
            .into_iter()
            .map(|set| (Arc::clone(set), known.lower(set)))
            .collect();

        Self {
            all: Arc::clone(&known.all),
            sets,
            effective,
        }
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
        self.lower(&self.set(class))
    }

    fn lower(&self, set: &PolicySet) -> Arc<EffectivePolicies> {
        self.effective
            .get(set)
            .cloned()
            .unwrap_or_else(|| self.all.lower(set).into())
    }
}
