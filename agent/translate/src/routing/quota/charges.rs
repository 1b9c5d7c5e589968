//! Charges DestinationRules and routes to their namespaces.
//!
//! What the objects of other namespaces add to a cost has a quota of its own, in which the smallest
//! amounts count first. So a namespace that inflates such an object affects only the resources that
//! use it.

use std::sync::Arc;

use agent_objects::source_state::Problem;
use agent_objects::{
    GrpcRoute, HttpRoute, Kind, LocalObjects, ObjectKey, Resource, TABLE_KINDS, TcpRoute, TlsRoute,
    UdpRoute, VirtualService,
};
use agent_policy::{Clients, DestinationRule, RootNamespaces};

use super::{Quota, RuleCosts};
use crate::routing::cost::{self, Targets};

/// What happens to a resource that does not fit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Remedy {
    Remove,
    /// A DestinationRule keeps its traffic policy, so that the clients in its namespace do not fall
    /// back to plaintext.
    RemoveSubsets,
    /// A VirtualService keeps its other rules and delegates.
    RemoveDelegate(ObjectKey),
    /// A Sidecar with `REGISTRY_ONLY` keeps that mode, so that its pods gain no destination.
    RemoveHosts,
}

impl Remedy {
    pub(super) fn apply(&self, objects: &mut LocalObjects, kind: &Resource, key: &ObjectKey) {
        match self {
            Self::Remove => {
                if let Some(table) = TABLE_KINDS
                    .iter()
                    .find(|table| table.kind.resource == *kind)
                {
                    (table.remove)(objects, key);
                }
            }
            Self::RemoveSubsets => {
                if let Some(rule) = objects.destination_rules.get_mut(key) {
                    *rule = without_subsets(key, rule).into();
                }
            }
            Self::RemoveHosts => {
                if let Some(sidecar) = objects.sidecars.get_mut(key) {
                    let sidecar = Arc::make_mut(sidecar);
                    sidecar.hosts = Some(Vec::new());
                    sidecar.excluded = Vec::new();
                }
            }
            Self::RemoveDelegate(delegate) => {
                if let Some(service) = objects.virtual_services.get_mut(key) {
                    Arc::make_mut(service).remove_delegate(delegate);
                }
            }
        }
    }

    /// Says what remains of a resource. The message of `finding` is for [`Self::Remove`].
    pub(super) fn explain(self, mut finding: Problem) -> (Problem, Self) {
        let effect = match &self {
            Self::Remove => return (finding, self),
            Self::RemoveSubsets => {
                "applies without its subsets and its list in exportTo".to_owned()
            }
            Self::RemoveHosts => "allows no destination".to_owned(),
            Self::RemoveDelegate(delegate) => format!("applies without its delegate {delegate}"),
        };

        finding.message = finding.message.replacen("is ignored", &effect, 1);
        (finding, self)
    }
}

fn without_subsets(key: &ObjectKey, rule: &DestinationRule) -> DestinationRule {
    let mut rule = DestinationRule {
        subsets: Default::default(),
        ..rule.clone()
    };
    if let Clients::In(namespaces) = &mut rule.clients {
        namespaces.retain(|namespace| *namespace.as_str() == *key.namespace);
    }
    rule
}

/// A resource with its cost for its own namespace, and with all namespaces.
struct Charge<'a> {
    created: &'a str,
    kind: &'static Resource,
    key: &'a ObjectKey,
    /// The cost for the hosts of its namespace.
    own_cost: usize,
    /// The cost for the hosts of all namespaces.
    total: usize,
}

/// The part of a cost that the hosts or delegates of other namespaces cause.
struct ForeignCharge<'a> {
    cost: usize,
    kind: &'static Resource,
    key: &'a ObjectKey,
    remedy: Remedy,
}

/// The DestinationRules and routes that do not fit. `own` counts only the objects of a resource's
/// namespace.
pub(super) fn over_quota(
    objects: &LocalObjects,
    http_rules: &RuleCosts,
    own: &Targets<'_>,
    root: &RootNamespaces,
) -> Vec<(Problem, Remedy)> {
    let mut all = own.clone();
    all.counts_foreign = true;

    let mut charges = charges(objects, http_rules, own, &all);
    charges.retain(|charge| !root.contains(&charge.key.namespace));
    charges.sort_by_key(|charge| (charge.created, charge.key));
    let mut foreign = delegate_charges(objects, &all, root);
    let mut rules = Quota::default();
    let mut routes = Quota::default();
    let mut rejected = Vec::new();
    for Charge {
        kind,
        key,
        own_cost,
        total,
        ..
    } in charges
    {
        let rule = if *kind == DestinationRule::RESOURCE {
            objects.destination_rules.get(key)
        } else {
            None
        };

        let (quota, factors, remedy) = match rule {
            Some(_) => (
                &mut rules,
                "hosts × ports × subsets × exportTo",
                Remedy::RemoveSubsets,
            ),
            None => (&mut routes, "hosts × ports × matches", Remedy::Remove),
        };

        match quota.charge((kind, key), own_cost, factors) {
            None => foreign.push(ForeignCharge {
                cost: total.saturating_sub(own_cost),
                kind,
                key,
                remedy,
            }),
            Some(finding) => {
                let rest = rule.map(|rule| own.destination_rule(key, &without_subsets(key, rule)));
                let fits =
                    rest.is_some_and(|cost| quota.charge((kind, key), cost, factors).is_none());
                rejected.push(if fits {
                    remedy.explain(finding)
                } else {
                    (finding, Remedy::Remove)
                });
            }
        }
    }

    rejected.extend(over_foreign_quota(foreign));
    rejected
}

fn charges<'a>(
    objects: &'a LocalObjects,
    http_rules: &RuleCosts,
    own: &Targets<'_>,
    all: &Targets<'_>,
) -> Vec<Charge<'a>> {
    let mut charges = Vec::new();
    let mut add = |kind, key, created, cost: &dyn Fn(&Targets<'_>) -> usize| {
        charges.push(Charge {
            created,
            kind,
            key,
            own_cost: cost(own),
            total: cost(all),
        });
    };
    for (key, rule) in &objects.destination_rules {
        add(&DestinationRule::RESOURCE, key, &rule.created, &|targets| {
            targets.destination_rule(key, rule)
        });
    }
    for (key, service) in &objects.virtual_services {
        let kind = &VirtualService::RESOURCE;
        add(kind, key, &service.routes.created, &|targets| {
            targets.virtual_service(key, service).rules
        });
    }
    for ((key, route), one_copy) in objects.http_routes.iter().zip(http_rules.values()) {
        let cost = |targets: &Targets<'_>| {
            targets.route(
                key,
                &route.routes,
                [&route.gateways, &route.service_entries],
                &route.hostnames,
                *one_copy,
            )
        };
        add(&HttpRoute::RESOURCE, key, &route.routes.created, &cost);
    }
    for (key, route) in &objects.grpc_routes {
        let cost = |targets: &Targets<'_>| {
            targets.route(
                key,
                &route.routes,
                [&route.gateways, &route.service_entries],
                &route.hostnames,
                cost::routes::rules(&route.routes),
            )
        };
        add(&GrpcRoute::RESOURCE, key, &route.routes.created, &cost);
    }
    let tls = objects
        .tls_routes
        .iter()
        .map(|(key, route)| (&TlsRoute::RESOURCE, key, &route.0));
    let tcp = objects
        .tcp_routes
        .iter()
        .map(|(key, route)| (&TcpRoute::RESOURCE, key, &route.0));
    let udp = objects
        .udp_routes
        .iter()
        .map(|(key, route)| (&UdpRoute::RESOURCE, key, &route.0));
    for (kind, key, route) in tls.chain(tcp).chain(udp) {
        add(kind, key, &route.created, &|targets| {
            targets.stream_route(key, route)
        });
    }

    charges
}

fn delegate_charges<'a>(
    objects: &'a LocalObjects,
    all: &Targets<'_>,
    root: &RootNamespaces,
) -> Vec<ForeignCharge<'a>> {
    let mut charges = Vec::new();
    for (key, service) in &objects.virtual_services {
        if service.is_delegate() || root.contains(&key.namespace) {
            continue;
        }

        for (delegate, cost) in all.virtual_service(key, service).delegates {
            charges.push(ForeignCharge {
                cost,
                kind: &VirtualService::RESOURCE,
                key,
                remedy: Remedy::RemoveDelegate(delegate),
            });
        }
    }

    charges
}

/// The smallest charges get the quota first.
fn over_foreign_quota(mut charges: Vec<ForeignCharge<'_>>) -> Vec<(Problem, Remedy)> {
    const FACTORS: &str = "copies for the hosts and delegates of other namespaces";

    charges.sort_by_key(|charge| (charge.cost, charge.key));
    let mut quota = Quota::default();
    let mut rejected = Vec::new();
    for charge in charges {
        if let Some(finding) = quota.charge((charge.kind, charge.key), charge.cost, FACTORS) {
            rejected.push(charge.remedy.explain(finding));
        }
    }

    rejected
}
