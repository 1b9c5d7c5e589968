//! Access to exported services whose pods have no sidecar: the gateways decide about clients of
//! other clusters.
//!
//! An east-west gateway knows the identity of the client and the port.
//! Other conditions allow nothing there, and are ignored where they deny,
//! so that no client gets in that it should not.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::client_rules::{ClientCondition, ClientRule, ClientRules};
use agent_exports::local::{LocalExport, LocalView};
use agent_ir::{Workload, Workloads};
use agent_objects::LocalObjects;
use agent_policy::{
    Attribute, AuthorizationPolicy, AuthorizationRule, Condition, MatchEffect, PolicyAction,
    PolicyTarget, SecurityPolicies, Selection, Truth, matches_labels, selects_gateways,
};
use federation_model::export::Protocol;
use federation_model::{Namespace, ServiceId, ServicePort};

use crate::security::shared::{export_label, selector};

/// Adds authorization rules to exports, and warns about rules that the gateways must check but
/// cannot. Exports with sidecars need the rules too: the gateway terminates mTLS for a client that
/// opens a session with it.
///
/// A pod of another namespace adds the policies of that namespace. A virtual machine does not: any
/// namespace can register its address.
pub(super) fn add_gateway_access(
    view: &mut LocalView,
    objects: &LocalObjects,
    policies: &SecurityPolicies,
    workloads: &Workloads,
) {
    if policies.rules.is_empty() && policies.shared.is_empty() {
        return;
    }

    let sources = view.exports.clone();
    for (id, own) in view.exports.iter_mut() {
        let source = sources.get(&own.source).unwrap_or(own);
        let pods: Vec<&Workload> = own
            .backends
            .iter()
            .chain(&own.udp_backends)
            .filter_map(|backend| workloads.at(backend.address.ip()))
            .map(Arc::as_ref)
            .collect();
        let attached = attached(policies, &own.source, &pods);
        let groups = candidate_groups(policies, objects, id, own, &pods);
        if attached.is_empty() && groups.iter().all(Vec::is_empty) {
            continue;
        }

        let mut unchecked = BTreeSet::new();
        let mut clients = BTreeMap::new();
        for &ServicePort { port, .. } in &own.export.ports {
            clients.insert(
                port,
                port_rules(own, source, port, &groups, &attached, &mut unchecked),
            );
        }
        *own = Arc::new(LocalExport {
            clients,
            ..own.as_ref().clone()
        });

        // Gateways always decrypt datagrams.
        let is_deciding = !own.gateways_forward
            || own
                .export
                .ports
                .iter()
                .any(|port| port.protocol == Protocol::Udp);
        if is_deciding && !unchecked.is_empty() {
            let names = unchecked.into_iter().collect::<Vec<_>>().join(", ");
            let warning = format!(
                "east-west gateways deny clients of other clusters because of AuthorizationPolicies that only a sidecar can check: {names}"
            );
            super::warn(
                view.warnings.entry(own.source.clone()).or_default(),
                &warning,
            );
        }
    }
}

/// The local and the shared policies that can select the pods of an export, by namespace.
fn candidate_groups<'a>(
    policies: &'a SecurityPolicies,
    objects: &LocalObjects,
    id: &'a ServiceId,
    own: &LocalExport,
    pods: &[&'a Workload],
) -> Vec<Vec<Candidate<'a>>> {
    let labels = known_labels(objects, &own.source);
    let mut groups = Vec::from(selecting(policies, &id.namespace, &labels));

    let foreign: BTreeSet<_> = pods
        .iter()
        .filter(|pod| pod.namespace != id.namespace && !pod.is_machine())
        .map(|pod| (&pod.namespace, &pod.labels))
        .collect();

    for (namespace, labels) in foreign {
        let [mut of_pod, shared] = selecting(policies, namespace, labels);
        // All labels of the pod are known.
        of_pod.retain(|candidate| candidate.is_certain);
        groups.extend([of_pod, shared]);
    }

    groups
}

/// Adds the names of the policies that a gateway cannot check to `unchecked`.
fn port_rules(
    own: &LocalExport,
    source: &LocalExport,
    number: NonZeroU16,
    groups: &[Vec<Candidate<'_>>],
    attached: &[Candidate<'_>],
    unchecked: &mut BTreeSet<String>,
) -> ClientRules {
    let backends = own.backends.iter().chain(&own.udp_backends);
    let of_port = backends.filter(|backend| backend.port == number);
    let ports = of_port.map(|backend| backend.address.port()).collect();
    let mut gateway = Gateway { ports, unchecked };

    // Each group must allow a client.
    let mut all = ClientRules::default();
    let mut rules: Vec<_> = groups
        .iter()
        .map(|candidates| gateway.rules(candidates))
        .collect();

    // The conditions of an attached policy name the port of its Service. That of
    // another Service is not known here.
    if attached.iter().all(|candidate| candidate.is_certain) {
        gateway.ports.clear();
    }

    gateway.ports.extend(service_ports(own, source, number));
    rules.push(gateway.rules(attached));
    for part in rules {
        all.deny.extend(part.deny);
        all.deny_policies.extend(part.deny_policies);
        all.allow.extend(part.allow);
        all.allow_policies.extend(part.allow_policies);
    }

    all
}

/// The ports of the Service that the port `number` of an export stands for. They differ if the
/// export of a single pod offers a target port.
fn service_ports(own: &LocalExport, source: &LocalExport, number: NonZeroU16) -> BTreeSet<u16> {
    let backends = own.backends.iter().chain(&own.udp_backends);
    let addresses: BTreeSet<_> = backends
        .filter(|backend| backend.port == number)
        .map(|backend| backend.address)
        .collect();

    let of_service = source.backends.iter().chain(&source.udp_backends);
    let ports: BTreeSet<u16> = of_service
        .filter(|backend| addresses.contains(&backend.address))
        .map(|backend| backend.port.get())
        .collect();

    if ports.is_empty() || ports.contains(&number.get()) {
        return [number.get()].into();
    }
    ports
}

/// A policy, and whether it certainly applies.
struct Candidate<'a> {
    name: String,
    policy: &'a AuthorizationPolicy,
    is_certain: bool,
}

/// The policies that can apply to pods with these labels, and possibly more.
fn candidates<'a>(
    policies: impl Iterator<Item = (&'a str, &'a str, &'a AuthorizationPolicy)>,
    known: &BTreeMap<String, String>,
) -> Vec<Candidate<'a>> {
    let candidates = policies.filter_map(|(namespace, name, policy)| {
        let Selection::Pods(selector) = &policy.selection else {
            return None;
        };

        if policy.can_deny() && may_select(selector, known) {
            Some(Candidate {
                name: format!("{namespace}/{name}"),
                policy,
                is_certain: matches_labels(selector, known),
            })
        } else {
            None
        }
    });

    candidates.collect()
}

/// The exported Services for which the east-west gateways enforce each policy, by the policy's
/// `namespace/name`. The name of a policy that another cluster shares includes that cluster.
pub fn protected_exports(
    objects: &LocalObjects,
    policies: &SecurityPolicies,
) -> BTreeMap<String, BTreeSet<ServiceId>> {
    let mut protected: BTreeMap<String, BTreeSet<ServiceId>> = BTreeMap::new();
    for id in objects.exports.keys() {
        let [local, shared] = selecting(policies, &id.namespace, &known_labels(objects, id));
        for candidate in local
            .into_iter()
            .chain(shared)
            .chain(attached(policies, id, &[]))
        {
            protected
                .entry(candidate.name)
                .or_default()
                .insert(id.clone());
        }
    }
    protected
}

/// Whether the gateways deny because of the policy without evaluating all of it.
pub(crate) fn has_unchecked_rules(policy: &AuthorizationPolicy) -> bool {
    let mut conditions = policy.rules.iter().flat_map(AuthorizationRule::conditions);
    matches!(policy.action, PolicyAction::Custom(_))
        || conditions.any(|it| !matches!(it.attribute, Attribute::Identity(_) | Attribute::Port(_)))
}

/// The local and the shared policies that can select the pods with these labels.
fn selecting<'a>(
    policies: &'a SecurityPolicies,
    namespace: &'a Namespace,
    labels: &BTreeMap<String, String>,
) -> [Vec<Candidate<'a>>; 2] {
    [
        candidates(policies.in_scope(&policies.rules, namespace), labels),
        candidates(policies.shared_in(namespace), labels),
    ]
}

/// The labels that all pods of an exported Service have.
fn known_labels(objects: &LocalObjects, service: &ServiceId) -> BTreeMap<String, String> {
    let mut labels = selector(objects, service).clone();
    labels.extend([export_label(service)]);
    labels
}

fn may_select(selector: &BTreeMap<String, String>, known: &BTreeMap<String, String>) -> bool {
    let contradicts =
        |(key, value): (&String, &String)| known.get(key).is_some_and(|own| own != value);

    // A policy for an ingress gateway in a root namespace would otherwise close the exports of all
    // namespaces.
    let is_for_ingress = !matches_labels(selector, known) && selects_gateways(selector);

    !is_for_ingress && !selector.iter().any(contradicts)
}

/// The policies whose `targetRefs` name the Service, or another Service of its pods. Of those for
/// their waypoints, only the ones that deny.
fn attached<'a>(
    policies: &'a SecurityPolicies,
    id: &'a ServiceId,
    pods: &[&Workload],
) -> Vec<Candidate<'a>> {
    let mut found = Vec::new();
    for (namespace, name, policy) in policies.in_scope(&policies.rules, &id.namespace) {
        if policy.selection.labels().is_some() || !policy.can_deny() {
            continue;
        }

        let is_named = |service: &ServiceId| {
            service.namespace.as_str() == namespace
                && policy
                    .selection
                    .services()
                    .iter()
                    .any(|name| name == service.name.as_str())
        };

        let reaches = |pod: &&Workload| {
            pod.services.keys().any(|port| is_named(&port.service))
                || (policy.action != PolicyAction::Allow
                    && policy
                        .selection
                        .includes(PolicyTarget::Pod(Some(&pod.labels)))
                        == Truth::True)
        };

        if is_named(id) || pods.iter().any(reaches) {
            found.push(Candidate {
                name: format!("{namespace}/{name}"),
                policy,
                is_certain: is_named(id),
            });
        }
    }

    found
}

/// What a gateway can check.
struct Gateway<'a> {
    /// The ports of the pods behind a service port.
    ports: BTreeSet<u16>,
    /// The names of policies with other conditions.
    unchecked: &'a mut BTreeSet<String>,
}

impl Gateway<'_> {
    fn rules(&mut self, candidates: &[Candidate<'_>]) -> ClientRules {
        let mut result = ClientRules::default();
        let mut certain = Vec::new();
        let mut certain_names = Vec::new();

        for Candidate {
            name,
            policy,
            is_certain,
        } in candidates
        {
            let effect = policy.action.effect();
            let rules = policy
                .rules
                .iter()
                .flat_map(|rule| self.rule(rule, name, effect));
            let rules: Vec<ClientRule> = rules.collect();

            match (effect, is_certain) {
                (MatchEffect::Restricts, _) => {
                    result.deny.extend(rules);
                    result.deny_policies.resize(result.deny.len(), name.clone());
                }
                (MatchEffect::Grants, true) => {
                    certain.extend(rules);
                    certain_names.push(name.as_str());
                }
                (MatchEffect::Grants, false) => {
                    result.allow.push(rules);
                    result.allow_policies.push(name.clone());
                }
            }

            if matches!(policy.action, PolicyAction::Custom(_)) {
                self.unchecked.insert(name.clone());
            }
        }

        // A client that these allow is allowed with and without the others.
        if !certain_names.is_empty() {
            result.allow = vec![certain];
            result.allow_policies = vec![certain_names.join(", ")];
        }
        result
    }

    /// One rule for each entry of `from`.
    fn rule(
        &mut self,
        rule: &AuthorizationRule,
        policy: &str,
        effect: MatchEffect,
    ) -> Vec<ClientRule> {
        let Some(AuthorizationRule { mut from, when, .. }) =
            rule.simplify(|condition| self.value(condition, policy, effect))
        else {
            return Vec::new();
        };

        from.resize(from.len().max(1), Vec::new());

        from.iter()
            .map(|from| {
                when.iter()
                    .chain(from)
                    .filter_map(client_condition)
                    .collect()
            })
            .collect()
    }

    /// The value of a condition. The identity stays unknown: the gateway evaluates it for each
    /// connection.
    fn value(&mut self, condition: &Condition, policy: &str, effect: MatchEffect) -> Truth {
        match &condition.attribute {
            Attribute::Identity(_) => Truth::Unknown,
            Attribute::Port(listed) => self.has_port(listed, condition.is_negated, effect).into(),
            _ => {
                self.unchecked.insert(policy.to_owned());
                Truth::fail_closed(effect)
            }
        }
    }

    /// Pods can have different ports, and the gateway decides before it selects a pod. So a
    /// condition must be true for all ports to grant access, and for one port to restrict it.
    fn has_port(&self, listed: &[NonZeroU16], is_negated: bool, effect: MatchEffect) -> bool {
        let ports = self.ports.iter();
        let matching =
            ports.filter(|port| listed.iter().any(|it| it.get() == **port) != is_negated);
        let matching = matching.count();

        matching > 0 && (effect == MatchEffect::Restricts || matching == self.ports.len())
    }
}

fn client_condition(condition: &Condition) -> Option<ClientCondition> {
    let Attribute::Identity(clients) = &condition.attribute else {
        return None;
    };

    Some(ClientCondition {
        clients: clients.clone(),
        is_negated: condition.is_negated,
    })
}

#[cfg(test)]
mod tests;
