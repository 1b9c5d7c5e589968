//! The security policies of each class of workloads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_policy::{EffectivePolicies, GatewayTarget, PolicyTarget, SecurityPolicies};
use federation_model::Namespace;

/// Workloads that no selector can tell apart.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum WorkloadClass {
    /// Pods with these labels. `None`: the labels are unknown.
    Pods(Namespace, Option<Arc<BTreeMap<String, String>>>),
    /// An ingress gateway.
    Ingress(Namespace, GatewayTarget),
}

impl WorkloadClass {
    /// Its namespace, and what selectors see.
    pub fn target(&self) -> (&Namespace, PolicyTarget<'_>) {
        match self {
            Self::Pods(namespace, labels) => (namespace, PolicyTarget::Pod(labels.as_deref())),
            Self::Ingress(namespace, gateway) => (namespace, PolicyTarget::Gateway(gateway)),
        }
    }
}

/// All policies, and the effective ones of the known classes.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Policies {
    /// All policies.
    pub all: Arc<SecurityPolicies>,
    effective: BTreeMap<WorkloadClass, Arc<EffectivePolicies>>,
}

impl Policies {
    /// Selects the policies of each class. If no policy has changed since `last`, only those of new classes.
    pub fn new(all: Arc<SecurityPolicies>, classes: &BTreeSet<WorkloadClass>, last: Option<&Self>) -> Self {
        let empty = Self { all, effective: BTreeMap::new() };
        let known = last.filter(|last| last.all == empty.all).unwrap_or(&empty);
        Self {
            all: Arc::clone(&known.all),
            effective: classes.iter().map(|class| (class.clone(), known.get(class))).collect(),
        }
    }

    /// The policies of a class. That of a standalone Envoy is known only when it connects.
    pub fn get(&self, class: &WorkloadClass) -> Arc<EffectivePolicies> {
        let (namespace, target) = class.target();
        self.effective.get(class).cloned().unwrap_or_else(|| self.all.effective(namespace, target).into())
    }
}
