//! HTTP routes, by host.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_policy::{
    Action, Hostname, HttpHosts, HttpMatch, HttpRoutes, HttpRule, PortRoutes, RouteKind,
    ServiceRoutes, Text, ValueMatch,
};

use super::IngressPlanner;
use super::attachment::{Attached, GatewayRoute, Rules};
use super::build::referrer;
use super::listeners::PlannedListener;
use crate::routing::cost;
use crate::routing::quota::NAMESPACE_QUOTA;

/// Resources with rules, by the host that they are for. Each has its namespace, and the cost of a
/// copy for a more specific host.
type RoutesByHost<'a> = BTreeMap<Hostname, Vec<(&'a str, usize, ServiceRoutes)>>;

impl<'a> IngressPlanner<'a> {
    /// The hosts of a listener. Those for which another one of the `listeners` on the port is more
    /// specific are left out, so that a request never follows the rules of another listener.
    pub(super) fn hosts(
        &self,
        listener: &PlannedListener<'a>,
        listeners: &[&PlannedListener<'a>],
    ) -> HttpHosts {
        let mut resources = RoutesByHost::new();

        let mut oldest_first = vec![&listener.hostname];
        for Attached { route, hostnames } in &listener.routes {
            let Rules::Http(kind, rules) = &route.rules else {
                continue;
            };

            let resource = self.permitted_routes(route, *kind, rules);

            for host in hostnames
                .iter()
                .filter(|host| is_own(listener, listeners, host))
                .collect::<BTreeSet<_>>()
            {
                // The owner of the listener decides which namespaces add hosts.
                let is_free = !host.as_str().starts_with('*')
                    || route.key.1.namespace == listener.owner.1.namespace;
                let cost = if is_free {
                    0
                } else {
                    cost::routes::rules(rules)
                };

                resources.entry(host.clone()).or_default().push((
                    &route.key.1.namespace,
                    cost,
                    resource.clone(),
                ));
                oldest_first.push(host);
            }
        }

        let mut hosts = HttpHosts::new();
        let mut spent = BTreeMap::new();
        for host in oldest_first {
            let rules = || rules_of(host, &resources, listener.listener.port, &mut spent).into();
            hosts.entry(host.clone()).or_insert_with(rules);
        }

        hosts
    }

    /// The rules without destinations that the route must not use.
    fn permitted_routes(
        &self,
        route: &GatewayRoute<'_>,
        kind: RouteKind,
        rules: &HttpRoutes,
    ) -> ServiceRoutes {
        let mut rules = rules.clone();
        let from = referrer(route);

        for rule in &mut rules.rules {
            if let Action::Forward(forward) = &mut rule.action {
                for to in &mut forward.to {
                    to.to = to.to.take().filter(|to| self.can_use(from, to));
                }
                forward
                    .mirrors
                    .retain(|mirror| self.can_use(from, &mirror.to));
            }

            if kind == RouteKind::Grpc {
                only_grpc(rule);
            }
        }

        ServiceRoutes::new(kind, &route.key.1, Arc::new(rules))
    }
}

/// Whether `listener` is the most specific one for a host.
pub(super) fn is_own(
    listener: &PlannedListener<'_>,
    all: &[&PlannedListener<'_>],
    host: &Hostname,
) -> bool {
    let is_used = |host: &Hostname| all.iter().any(|other| other.hostname == *host);
    host.covering()
        .find(is_used)
        .is_some_and(|most_specific| most_specific == listener.hostname)
}

/// An HTTPRoute can have the same hosts. Its requests must not follow the rules for gRPC.
fn only_grpc(rule: &mut HttpRule) {
    if rule.matches.is_empty() {
        rule.matches.push(HttpMatch::default());
    }

    let condition = ValueMatch::Is(Text::Prefix("application/grpc".to_owned()));
    for matching in &mut rule.matches {
        matching
            .headers
            .push(("content-type".to_owned(), condition.clone()));
    }
}

/// The HTTP routes for `host`: first those of resources that name it, then those with wildcards,
/// the longest first.
///
/// The quota of a namespace covers the copies of its wildcard routes for its own hosts. For the
/// hosts of other namespaces, it can spend the same amount at each listener. Further hosts follow
/// only their own routes, so that they cannot displace the wildcard route.
fn rules_of<'a>(
    host: &Hostname,
    resources: &RoutesByHost<'a>,
    port: NonZeroU16,
    spent: &mut BTreeMap<&'a str, usize>,
) -> PortRoutes {
    let owners: BTreeSet<&str> = resources
        .get(host)
        .into_iter()
        .flatten()
        .map(|(namespace, ..)| *namespace)
        .collect();

    let mut fits = |namespace: &'a str, cost: usize| {
        let spent = spent.entry(namespace).or_default();
        if owners.contains(namespace) {
            return true;
        }
        *spent = spent.saturating_add(cost);
        *spent <= NAMESPACE_QUOTA
    };

    let mut rules = Vec::new();

    for resources in host.covering().filter_map(|host| resources.get(&host)) {
        for kind in [RouteKind::Grpc, RouteKind::Http] {
            let of_kind = resources
                .iter()
                .filter(|(namespace, cost, it)| it.kind == kind && fits(namespace, *cost));
            let of_kind: Vec<_> = of_kind.map(|(.., resource)| resource.clone()).collect();
            rules.extend(PortRoutes::merge(&of_kind, port).0);
        }
    }

    PortRoutes(rules)
}
