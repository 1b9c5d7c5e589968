//! AuthorizationPolicies that hold in all clusters (label `isthmus.dev/share: clusterset`).
//!
//! A cluster publishes them with its exports, so that they can only affect services that it exports
//! itself. The other clusters apply them to their own pods of these services. They can deny clients
//! there, but never let one in that a local policy denies.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use agent_exports::local::{LocalExport, LocalView};
use agent_objects::{Document, LocalObjects, ObjectKey};
use agent_policy::{
    Attribute, AuthorizationPolicy, AuthorizationRule, ByNamespace, Condition, PolicyAction,
    Selection,
};
use federation_model::export::{MAX_POLICIES, MAX_POLICY_SPEC, SharedPolicy};
use federation_model::{Cluster, ClusterId, Export, FederationView, ServiceId, TrustDomain};
use serde_json::{Value, json};

use crate::cluster::MeshObjects;

/// Adds the shared policies of the cluster to its exports. Dry runs stay local, because only the
/// `spec` is published.
pub fn share_policies(view: &mut LocalView, objects: &LocalObjects) {
    let shared = objects
        .authorization_policies
        .iter()
        .filter(|(_, policy)| !policy.is_dry_run)
        .filter_map(|(key, policy)| {
            Some((key, policy.selection.labels()?, policy.shared.as_ref()?))
        });

    let shared: Vec<_> = shared.collect();
    if shared.is_empty() {
        return;
    }

    for (id, own) in view
        .exports
        .iter_mut()
        .filter(|(id, own)| own.source == **id)
    {
        let labels = selector(objects, id);
        let of_service = shared.iter().filter(|(key, selector, _)| {
            *key.namespace == *id.namespace.as_str() && merge(selector, labels).is_some()
        });
        let policy = |(key, _, spec): &(&ObjectKey, _, &Arc<str>)| SharedPolicy {
            name: key.name.to_string(),
            spec: spec.to_string(),
        };
        let mut policies: Vec<_> = of_service.take(MAX_POLICIES + 1).map(policy).collect();

        if policies.len() > MAX_POLICIES
            || policies
                .iter()
                .any(|policy| policy.spec.len() > MAX_POLICY_SPEC)
        {
            // Omitting a policy could admit the clients that it denies.
            let spec = json!({ "action": "DENY", "rules": [{}] }).to_string();
            policies = vec![SharedPolicy {
                name: "shared-policies-exceed-limit".to_owned(),
                spec,
            }];

            let warning = format!(
                "other clusters that export this service deny all its clients: share at most {MAX_POLICIES} \
                 AuthorizationPolicies of at most {MAX_POLICY_SPEC} bytes each"
            );
            view.warnings.insert(id.clone(), warning);
        }

        if !policies.is_empty() {
            let export = Arc::new(Export {
                policies,
                ..own.export.as_ref().clone()
            });
            *own = Arc::new(LocalExport {
                export,
                ..own.as_ref().clone()
            });
        }
    }
}

/// The policies of other clusters for the pods of the cluster `own`. Invalid ones deny everything,
/// because it is unknown what they would deny.
pub fn shared_policies(
    view: &FederationView,
    own: &ClusterId,
    objects: &LocalObjects,
    mesh: Option<&MeshObjects>,
) -> ByNamespace<AuthorizationPolicy> {
    let mut policies = ByNamespace::new();
    let exported = view
        .exports
        .iter()
        .filter(|(id, _)| objects.exports.contains_key(id));
    let exports =
        exported.flat_map(|(id, exports)| exports.values().map(move |export| (id, export)));

    for (id, export) in
        exports.filter(|(_, export)| !export.policies.is_empty() && export.cluster != *own)
    {
        let Some(Cluster { trust_domain, .. }) = view.clusters.get(&export.cluster) else {
            continue;
        };

        let endpoints = endpoint_labels(objects, mesh, id);

        for SharedPolicy { name, spec } in &export.policies {
            let policy = decode(id, name, spec, trust_domain).unwrap_or_else(deny_all);
            let selector = policy.selection.labels().cloned().unwrap_or_default();

            for (index, selector) in endpoints
                .iter()
                .filter_map(|labels| merge(&selector, labels))
                .enumerate()
            {
                let policy = AuthorizationPolicy {
                    selection: Selection::Pods(selector),
                    ..policy.clone()
                };

                let suffix = if index == 0 {
                    String::new()
                } else {
                    format!(" ({index})")
                };

                let name = format!("{name} of {} for {}{suffix}", export.cluster, id.name);
                let of_namespace: &mut BTreeMap<_, _> =
                    policies.entry(id.namespace.as_str().into()).or_default();
                of_namespace.insert(name.into(), Arc::new(policy));
            }
        }
    }

    policies
}

/// Selectors for the endpoints of a Service. Without a selector of its own, these are the labels of
/// each pod among its endpoints, and the label by which east-west gateways know the export.
fn endpoint_labels(
    objects: &LocalObjects,
    mesh: Option<&MeshObjects>,
    id: &ServiceId,
) -> BTreeSet<BTreeMap<String, String>> {
    let selector = selector(objects, id);
    if !selector.is_empty() {
        return [selector.clone()].into();
    }

    let mut all = BTreeSet::from([[export_label(id)].into()]);
    if let Some((mesh, service)) = mesh.and_then(|mesh| Some((mesh, mesh.services.get(id)?))) {
        let endpoints = service
            .ports
            .iter()
            .flat_map(|port| port.endpoints.iter().chain(&port.unready));
        let addresses: BTreeSet<_> = endpoints.map(SocketAddr::ip).collect();
        let of_namespace = mesh
            .pods
            .group(|key| (*key.namespace).cmp(id.namespace.as_str()));
        let pods = of_namespace
            .map(|(_, pod)| pod)
            .filter(|pod| pod.addresses.iter().any(|ip| addresses.contains(ip)));
        all.extend(pods.map(|pod| pod.labels.as_ref().clone()));
    }

    all
}

/// Selects an export at the east-west gateways. No pod can have a label whose name has spaces.
pub(crate) fn export_label(id: &ServiceId) -> (String, String) {
    ("endpoint of the export".to_owned(), id.name.to_string())
}

/// The labels of all pods of a Service. Without a selector, they are unknown.
pub(crate) fn selector<'a>(
    objects: &'a LocalObjects,
    id: &ServiceId,
) -> &'a BTreeMap<String, String> {
    static NONE: BTreeMap<String, String> = BTreeMap::new();
    let service = objects.services.get(id);
    service
        .and_then(|service| service.spec.as_ref()?.selector.as_ref())
        .unwrap_or(&NONE)
}

/// `None` if no pod can have the labels of both.
fn merge(
    a: &BTreeMap<String, String>,
    b: &BTreeMap<String, String>,
) -> Option<BTreeMap<String, String>> {
    let is_possible = a
        .iter()
        .all(|(key, value)| b.get(key).is_none_or(|other| other == value));
    if !is_possible {
        return None;
    }

    Some(
        a.iter()
            .chain(b)
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect(),
    )
}

fn decode(
    id: &ServiceId,
    name: &str,
    spec: &str,
    origin: &TrustDomain,
) -> Option<AuthorizationPolicy> {
    let spec: Value = serde_json::from_str(spec).ok()?;
    let object = json!({ "metadata": { "namespace": id.namespace, "name": name }, "spec": spec });
    let document = Document::from_value(&object).ok()?;
    let mut policy: AuthorizationPolicy = agent_objects::decode(&document).ok()?;

    // No agent shares such a policy. It would send requests to an authorizer of this cluster.
    if matches!(policy.action, PolicyAction::Custom(_)) {
        return None;
    }

    let effect = policy.action.effect();

    for rule in &mut policy.rules {
        let AuthorizationRule { from, to, when } = rule;

        for Condition {
            attribute,
            is_negated,
            ..
        } in from.iter_mut().chain(to).flatten().chain(when)
        {
            if let Attribute::Identity(clients) = attribute {
                // `cluster.local` means the cluster of the resource.
                let effect = effect.of_values(*is_negated);
                *clients = clients
                    .iter()
                    .filter_map(|client| client.seen_from(origin, effect))
                    .collect();
            }
        }
    }

    Some(policy)
}

fn deny_all() -> AuthorizationPolicy {
    AuthorizationPolicy {
        selection: Selection::Pods(BTreeMap::new()),
        action: PolicyAction::Deny,
        is_dry_run: false,
        shared: None,
        rules: vec![AuthorizationRule::default()],
    }
}

#[cfg(test)]
mod previous_release;
#[cfg(test)]
mod tests;
