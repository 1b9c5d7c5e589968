//! What the resources of a cluster say about access to workloads.

pub mod shared;

use std::sync::Arc;

use agent_objects::{LocalObjects, Table};
use agent_policy::{ByNamespace, RootNamespaces, SecurityPolicies};

/// All policies. Those of `root` apply to all namespaces.
pub fn security_policies(objects: &LocalObjects, root: &RootNamespaces) -> SecurityPolicies {
    SecurityPolicies {
        root: root.clone(),
        rules: by_namespace(&objects.authorization_policies),
        tokens: by_namespace(&objects.request_authentications),
        limits: by_namespace(&objects.rate_limit_policies),
        ..SecurityPolicies::default()
    }
}

pub(crate) fn by_namespace<T>(table: &Table<T>) -> ByNamespace<T> {
    let mut policies = ByNamespace::new();
    for (key, policy) in table {
        policies
            .entry(Arc::clone(&key.namespace))
            .or_default()
            .insert(Arc::clone(&key.name), Arc::clone(policy));
    }
    policies
}
