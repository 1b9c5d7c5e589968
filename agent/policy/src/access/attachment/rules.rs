//! Combines attached policies with the others, in the stages that proxies of all releases have.

use std::collections::BTreeSet;
use std::num::NonZeroU16;
use std::sync::Arc;

use super::{Attachment, PortMap, Scope};
use crate::access::policy_set::Named;
use crate::access::{
    Attribute, Authorization, AuthorizationPolicy, AuthorizationRule, ClientIdentity, Condition,
    Glob, MatchEffect, NamedRule, RuleSet, Truth,
};

/// Maximum number of pairs of an attached and a shared `ALLOW` rule. With more, no client is
/// allowed.
const MAX_PAIRS: usize = 100;

type Policies<'a> = [&'a [Named<'a, AuthorizationPolicy>]; 2];

impl Attachment {
    /// The stages for the local and the shared policies. `lower` returns those of policies with a
    /// selector.
    pub(in crate::access) fn lower(
        &self,
        [local, shared]: Policies<'_>,
        lower: impl Fn(Policies<'_>) -> Authorization,
    ) -> Authorization {
        let scope =
            |namespace: &str, name: &str| self.scopes.get(&(Arc::from(namespace), Arc::from(name)));
        let mut selecting = local.to_vec();
        selecting.retain(|(namespace, name, _)| scope(namespace, name).is_none());
        let mut stages = lower([selecting.as_slice(), shared]);
        let gateways = self.named_gateways(&stages);
        if let Some((path, ports)) = &self.waypoint {
            change_rules(&mut stages, |rule, effect| {
                stand_for_clients(rule, effect, path, ports)
            });
        }

        let mut allowed = RuleSet::default();
        let mut restricted = Some(BTreeSet::new());
        for policy in local {
            let Some(scope) = scope(policy.0, policy.1) else {
                continue;
            };

            let mut own = lower([std::slice::from_ref(policy), &[]]);
            change_rules(&mut own, |rule, effect| {
                Vec::from_iter(self.limit(rule, effect, scope))
            });

            let Authorization {
                audit,
                custom,
                deny,
                allow: [allow, _],
            } = own;

            if allow.enforced.is_some() {
                match (scope, &mut restricted) {
                    (Scope::Ports(map), Some(ports)) => ports.extend(target_ports(map)),
                    _ => restricted = None,
                }
            }

            append(&mut stages.audit, audit);
            append(&mut stages.custom, custom);
            append(&mut stages.deny, deny);
            append(&mut allowed, allow);
        }
        let [_, second] = &mut stages.allow;
        if let Some(mut rules) = allowed.enforced.take() {
            rules.extend(gateways);
            rules.extend(restricted.map(|ports| {
                let when = vec![on_ports(ports, true)];
                added("other ports", "no attached policy restricts the port", when)
            }));
            second.enforced = Some(match &second.enforced {
                Some(shared) => pairs(&rules, shared),
                None => rules,
            });
        }
        append(second, allowed);
        stages
    }

    /// A rule for the ingress gateways that a local policy allows by name. Istio's guide relies on
    /// their avoiding the waypoint.
    fn named_gateways(&self, stages: &Authorization) -> Option<NamedRule> {
        let [local, _] = &stages.allow;
        let conditions = local
            .enforced
            .iter()
            .flatten()
            .flat_map(|named| named.rule.conditions());

        let clients = conditions.filter_map(|condition| match &condition.attribute {
            Attribute::Identity(clients) if !condition.is_negated => Some(clients),
            _ => None,
        });
        let is_gateway = |client: &&ClientIdentity| {
            account(client).is_some_and(|(_, path)| self.gateways.contains(&path))
        };

        let clients: Vec<_> = clients.flatten().filter(is_gateway).cloned().collect();
        if clients.is_empty() {
            return None;
        }

        let when = vec![Condition::new(Attribute::Identity(clients), false)];

        Some(added(
            "ingress gateways",
            "a policy with a selector allows this ingress gateway",
            when,
        ))
    }

    /// The rule of an attached policy for the proxy. Its conditions name the ports of Services.
    fn limit(&self, mut named: NamedRule, effect: MatchEffect, scope: &Scope) -> Option<NamedRule> {
        // Until the Services of the pod are known, the policy may not apply to it.
        if effect.grants() && *scope == Scope::Unknown {
            return None;
        }

        named.rule = named.rule.simplify(|condition| {
            match (&condition.attribute, self.routed) {
                // The routes of a waypoint are for one port of a Service.
                (Attribute::Port(ports), Some(port)) => {
                    Truth::from(ports.contains(&port)).negate_if(condition.is_negated)
                }
                // The ports of the pod behind the listed ones are not known.
                (Attribute::Port(_), None) if *scope == Scope::Unknown => {
                    Truth::fail_closed(effect)
                }
                // The waypoint has not selected a pod yet.
                (Attribute::Destination(_), Some(_)) => Truth::fail_closed(effect),
                _ => Truth::Unknown,
            }
        })?;

        if let Scope::Ports(map) | Scope::Workload(map) = scope {
            for condition in conditions_mut(&mut named.rule) {
                if let Attribute::Port(ports) = &mut condition.attribute {
                    *ports = behind(ports, map);
                }
            }
        }

        if let Scope::Ports(map) = scope {
            named
                .rule
                .when
                .push(on_ports(target_ports(map).collect(), false));
        }

        Some(named)
    }
}

/// The trust domain and the path of a single service account. `None` as the domain is the local
/// one.
pub(super) fn account(client: &ClientIdentity) -> Option<(Option<&str>, String)> {
    match client {
        ClientIdentity::Principal(Glob::Exact(text)) => {
            let (domain, path) = text.split_once("/ns/")?;
            Some((Some(domain), format!("/ns/{path}")))
        }
        ClientIdentity::Principal(Glob::Suffix(path)) if path.starts_with("/ns/") => {
            Some((None, path.clone()))
        }
        ClientIdentity::Account { namespace, name } => {
            Some((None, format!("/ns/{namespace}/sa/{name}")))
        }
        _ => None,
    }
}

/// In Istio, a pod sees the waypoint in place of each client of its Services. So on their ports,
/// what a rule grants the waypoint with this path holds for all workloads of its trust domain.
fn stand_for_clients(
    mut named: NamedRule,
    effect: MatchEffect,
    path: &str,
    ports: &BTreeSet<NonZeroU16>,
) -> Vec<NamedRule> {
    let mut wide = named.clone();
    for Condition {
        attribute,
        is_negated,
        ..
    } in conditions_mut(&mut wide.rule)
    {
        let Attribute::Identity(clients) = attribute else {
            continue;
        };

        for client in clients {
            *client = match account(client) {
                Some((domain, own)) if own == path && effect.of_values(*is_negated).grants() => {
                    match domain {
                        Some(domain) => {
                            ClientIdentity::Principal(Glob::Prefix(format!("{domain}/ns/")))
                        }
                        None => ClientIdentity::Namespace(Glob::Any),
                    }
                }
                _ => continue,
            };
        }
    }

    if wide == named {
        return vec![named];
    }

    wide.id.push_str("-waypoint");
    wide.rule.when.push(on_ports(ports.clone(), false));
    named.rule.when.push(on_ports(ports.clone(), true));
    vec![named, wide]
}

/// Replaces each rule. The second argument of `change` is the effect of its stage.
fn change_rules(
    stages: &mut Authorization,
    change: impl Fn(NamedRule, MatchEffect) -> Vec<NamedRule>,
) {
    let Authorization {
        audit,
        custom,
        deny,
        allow: [local, shared],
    } = stages;

    for (set, effect) in [
        (audit, MatchEffect::Restricts),
        (custom, MatchEffect::Restricts),
        (deny, MatchEffect::Restricts),
        (local, MatchEffect::Grants),
        (shared, MatchEffect::Grants),
    ] {
        for rules in set.enforced.iter_mut().chain(&mut set.dry_run) {
            *rules = std::mem::take(rules)
                .into_iter()
                .flat_map(|rule| change(rule, effect))
                .collect();
        }
    }
}

fn append(set: &mut RuleSet, RuleSet { enforced, dry_run }: RuleSet) {
    for (rules, more) in [(&mut set.enforced, enforced), (&mut set.dry_run, dry_run)] {
        if let Some(more) = more {
            rules.get_or_insert_default().extend(more);
        }
    }
}

/// The rules that match if one rule of each list does.
fn pairs(first: &[NamedRule], second: &[NamedRule]) -> Vec<NamedRule> {
    let size = |rules: &[NamedRule]| -> usize {
        rules
            .iter()
            .map(|named| named.rule.from.len().max(named.rule.to.len()).max(1))
            .sum()
    };
    if size(first).saturating_mul(size(second)) > MAX_PAIRS {
        return Vec::new();
    }

    let both = |a: &[Vec<Condition>], b: &[Vec<Condition>]| -> Vec<Vec<Condition>> {
        if a.is_empty() || b.is_empty() {
            return [a, b].concat();
        }
        a.iter()
            .flat_map(|a| b.iter().map(move |b| [a.as_slice(), b.as_slice()].concat()))
            .collect()
    };

    let pair = |a: &NamedRule, b: &NamedRule| NamedRule {
        id: format!("{}+{}", a.id, b.id),
        description: format!("{}, and {}", a.description, b.description),
        rule: AuthorizationRule {
            from: both(&a.rule.from, &b.rule.from),
            to: both(&a.rule.to, &b.rule.to),
            when: [a.rule.when.as_slice(), b.rule.when.as_slice()].concat(),
        },
    };

    first
        .iter()
        .flat_map(|a| second.iter().map(move |b| (a, b)))
        .map(|(a, b)| pair(a, b))
        .collect()
}

fn added(id: &str, description: &str, when: Vec<Condition>) -> NamedRule {
    let rule = AuthorizationRule {
        when,
        ..AuthorizationRule::default()
    };

    NamedRule {
        id: id.to_owned(),
        description: description.to_owned(),
        rule,
    }
}

fn on_ports(ports: BTreeSet<NonZeroU16>, is_negated: bool) -> Condition {
    Condition::new(Attribute::Port(ports.into_iter().collect()), is_negated)
}

fn target_ports(map: &PortMap) -> impl Iterator<Item = NonZeroU16> {
    map.iter().map(|(_, target)| *target)
}

/// The ports of the pod behind service ports. Other numbers stay.
fn behind(ports: &[NonZeroU16], map: &PortMap) -> Vec<NonZeroU16> {
    let targets = map
        .iter()
        .filter(|(port, _)| ports.contains(port))
        .map(|(_, target)| *target);
    let others = ports
        .iter()
        .copied()
        .filter(|listed| map.iter().all(|(port, _)| port != listed));
    targets.chain(others).collect()
}

fn conditions_mut(rule: &mut AuthorizationRule) -> impl Iterator<Item = &mut Condition> {
    rule.from
        .iter_mut()
        .chain(&mut rule.to)
        .flatten()
        .chain(&mut rule.when)
}
