//! Names the policies that apply to a workload.

use std::sync::Arc;

use federation_model::Namespace;

use super::{Attachment, ByNamespace, PolicyTarget, SecurityPolicies};

/// The namespace and name of a policy.
pub type PolicyKey = (Arc<str>, Arc<str>);

/// A policy with its namespace and name.
pub(super) type Named<'a, T> = (&'a str, &'a str, &'a T);

/// The policies of a workload. Workloads with equal sets share their [`super::EffectivePolicies`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum PolicySet {
    /// These policies apply.
    Selected(SelectedPolicies),
    /// A selector needs the labels of the pod, which are not known yet. All clients are denied.
    UnknownLabels,
    /// The policies do not fit into the quota of the namespace. All clients are denied.
    OverQuota,
}

/// Keys in the tables of [`SecurityPolicies`] with the same names.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SelectedPolicies {
    /// Whether the workload is an ingress gateway.
    pub is_ingress: bool,
    /// Local AuthorizationPolicies.
    pub rules: Vec<PolicyKey>,
    /// AuthorizationPolicies of other clusters.
    pub shared: Vec<PolicyKey>,
    /// RequestAuthentications.
    pub tokens: Vec<PolicyKey>,
    /// RateLimitPolicies.
    pub limits: Vec<PolicyKey>,
    /// How those with `targetRefs` apply.
    pub attachment: Attachment,
}

impl SecurityPolicies {
    /// Selects the policies of a workload.
    pub fn policy_set(&self, namespace: &Namespace, workload: PolicyTarget<'_>) -> PolicySet {
        let selected = || {
            let mut selected = SelectedPolicies {
                is_ingress: matches!(workload, PolicyTarget::Gateway(_)),
                rules: keys(self.select(&self.rules, namespace, workload)?),
                shared: keys(self.select_shared(namespace, workload)?),
                tokens: keys(self.select(&self.tokens, namespace, workload)?),
                limits: keys(self.select(&self.limits, namespace, workload)?),
                attachment: Attachment::default(),
            };

            self.attach(namespace, workload, &mut selected)?;
            Some(selected)
        };

        selected().map_or(PolicySet::UnknownLabels, PolicySet::Selected)
    }
}

fn keys<T>(policies: Vec<Named<'_, T>>) -> Vec<PolicyKey> {
    policies
        .into_iter()
        .map(|(namespace, name, _)| (namespace.into(), name.into()))
        .collect()
}

/// The policies of a table with these keys.
pub(super) fn find<'a, T>(table: &'a ByNamespace<T>, keys: &'a [PolicyKey]) -> Vec<Named<'a, T>> {
    let find = |(namespace, name): &'a PolicyKey| {
        Some((&**namespace, &**name, &**table.get(namespace)?.get(name)?))
    };
    keys.iter().filter_map(find).collect()
}
