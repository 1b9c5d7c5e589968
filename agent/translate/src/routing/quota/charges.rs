//! Charges DestinationRules and routes to their namespaces.
//!
//! What the objects of other namespaces add to a cost has a quota of its own, in which the smallest
//! amounts count first. So a namespace that inflates such an object affects only the resources that
//! use it.

use std::sync::Arc;

use agent_objects::{
    GrpcRoute, HttpRoute, Kind, LocalObjects, ObjectKey, Resource, TABLE_KINDS, TcpRoute, TlsRoute,
    UdpRoute, VirtualService,
};
use agent_policy::{Clients, DestinationRule, RootNamespaces};

use super::Quota;
use crate::analysis::AnalysisFinding;
use crate::routing::cost::Targets;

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
    pub(super) fn explain(self, mut finding: AnalysisFinding) -> (AnalysisFinding, Self) {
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
    costs: [usize; 2],
}

/// The DestinationRules and routes that do not fit. `own` counts only the objects of a resource's
/// namespace.
pub(super) fn over_quota(
    objects: &LocalObjects,
    own: &Targets<'_>,
    root: &RootNamespaces,
) -> Vec<(AnalysisFinding, Remedy)> {
    let mut all = own.clone();
    all.counts_foreign = true;
    let mut charges = Vec::new();
    let mut foreign = Vec::new();
    let mut add = |kind, key, created, cost: &dyn Fn(&Targets<'_>) -> usize| {
        charges.push(Charge {
            created,
            kind,
            key,
            costs: [own, &all].map(cost),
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

        if !service.is_delegate() && !root.contains(&key.namespace) {
            let delegates = all.virtual_service(key, service).delegates.into_iter();
            foreign.extend(
                delegates
                    .map(|(delegate, cost)| (cost, kind, key, Remedy::RemoveDelegate(delegate))),
            );
        }
    }
    for (key, it) in &objects.http_routes {
        let cost = |targets: &Targets<'_>| {
            targets.route(
                key,
                &it.routes,
                [&it.gateways, &it.service_entries],
                &it.hostnames,
            )
        };
        add(&HttpRoute::RESOURCE, key, &it.routes.created, &cost);
    }
    for (key, it) in &objects.grpc_routes {
        let cost = |targets: &Targets<'_>| {
            targets.route(
                key,
                &it.routes,
                [&it.gateways, &it.service_entries],
                &it.hostnames,
            )
        };
        add(&GrpcRoute::RESOURCE, key, &it.routes.created, &cost);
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

    charges.retain(|charge| !root.contains(&charge.key.namespace));
    charges.sort_by_key(|charge| (charge.created, charge.key));
    let mut rules = Quota::default();
    let mut routes = Quota::default();
    let mut rejected = Vec::new();
    for Charge {
        kind,
        key,
        costs: [own_cost, total],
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
            None => foreign.push((total.saturating_sub(own_cost), kind, key, remedy)),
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

    foreign.sort_by_key(|(cost, _, key, _)| (*cost, *key));
    let mut quota = Quota::default();
    for (cost, kind, key, remedy) in foreign {
        let finding = quota.charge(
            (kind, key),
            cost,
            "copies for the hosts and delegates of other namespaces",
        );
        rejected.extend(finding.map(|finding| remedy.explain(finding)));
    }
    rejected
}
