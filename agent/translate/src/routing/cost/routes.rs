//! The cost of routes. Each port of each host has a copy of their rules, in which each match has a copy of its action.

use std::collections::{BTreeMap, BTreeSet};

use agent_objects::{LocalObjects, ObjectKey, ParentRef, VirtualService};
use agent_policy::{Clients, Domain, Hostname, HttpRoutes, HttpRule};

use super::{BACKEND, Targets, product, size, sum};
use crate::routing::delegates::delegates;
use crate::routing::service_entries::entry_key;

/// At most this many hosts of other namespaces count for a wildcard, so that they cannot use up the quota of its namespace.
const MAX_FOREIGN_HOSTS: usize = 1_000;
/// This many copies of a delegate in another namespace are free, for the same reason.
const FREE_DELEGATE_COPIES: usize = 16;

/// The number of hosts of routes, by their parent and a wildcard that covers them, and then by namespace.
#[derive(Default)]
pub(super) struct GatewayHosts<'a>(BTreeMap<(ObjectKey, Hostname), BTreeMap<&'a str, usize>>);

impl<'a> GatewayHosts<'a> {
    pub(super) fn new(objects: &'a LocalObjects) -> Self {
        let http = objects.http_routes.iter().map(|(key, it)| (key, &it.gateways, &it.hostnames));
        let grpc = objects.grpc_routes.iter().map(|(key, it)| (key, &it.gateways, &it.hostnames));
        let mut hosts = BTreeSet::new();
        for (key, parents, names) in http.chain(grpc) {
            for parent in parents {
                hosts.extend(names.iter().map(|host| (entry_key(key, parent), host, &*key.namespace)));
            }
        }
        let mut all = Self::default();
        for (parent, host, namespace) in hosts {
            for wildcard in host.covering().filter(|name| name != host) {
                *all.0.entry((parent.clone(), wildcard)).or_default().entry(namespace).or_default() += 1;
            }
        }
        all
    }

    /// The host itself, and the more specific ones that also follow its rules.
    fn copies(&self, parent: &ObjectKey, host: &Hostname, namespace: &str) -> usize {
        let Some(below) = self.0.get(&(parent.clone(), host.clone())) else { return 1 };
        let own = below.get(namespace).copied().unwrap_or_default();
        1 + own + (below.values().sum::<usize>() - own).min(MAX_FOREIGN_HOSTS)
    }
}

fn matches(rule: &HttpRule) -> usize {
    rule.matches.len().max(1)
}

/// One copy of a rule for these clients.
fn rule(rule: &HttpRule, clients: &Clients) -> usize {
    let route = 3 + size(serde_json::to_vec(&(&rule.name, &rule.action, clients)));
    sum([product([matches(rule), route]), size(serde_json::to_vec(&rule.matches))])
}

fn rules(routes: &HttpRoutes) -> usize {
    sum(routes.rules.iter().map(|one| rule(one, &routes.clients)))
}

impl Targets<'_> {
    /// The ports of the services for which sidecars follow the routes.
    fn parent_ports(&self, key: &ObjectKey, routes: &HttpRoutes) -> usize {
        sum(routes.parents.iter().map(|parent| {
            let local = self.services(&parent.service).map(|(ports, _)| parent.port.map_or(ports, |_| 1));
            let name = parent.service.external_id().map(|id| Domain::External.host(&id)).unwrap_or_default();
            let external =
                self.entries(&name, &key.namespace).map(|(size, hosts)| hosts * size.entry.ports.len());
            sum(local.chain(external)).max(1)
        }))
    }

    pub(in crate::routing) fn virtual_service(&self, key: &ObjectKey, service: &VirtualService) -> usize {
        let at_sidecars = self.copies_of(key, service, None, self.parent_ports(key, &service.routes));
        let bound =
            service.for_gateways.iter().flat_map(|own| own.names.iter().map(|name| (name, &own.hosts)));
        let at_gateways = bound.filter_map(|(name, hosts)| {
            let servers = &self.objects.istio_gateways.get(name)?.servers;
            let ports = servers.iter().map(|server| server.port).collect::<BTreeSet<_>>().len();
            let of_servers = servers.iter().map(|server| server.hosts.len()).sum();
            let copies =
                hosts.iter().map(|host| if host.as_str().starts_with('*') { of_servers } else { ports });
            Some(self.copies_of(key, &service.at(name)?, Some(name), sum(copies)))
        });
        sum(at_gateways.chain([at_sidecars]))
    }

    /// The rules of a VirtualService and of its delegates, for sidecars or at a gateway.
    fn copies_of(
        &self,
        key: &ObjectKey,
        service: &VirtualService,
        gateway: Option<&ObjectKey>,
        copies: usize,
    ) -> usize {
        let clients = &service.routes.clients;
        let tls = service
            .tls
            .iter()
            .map(|tls| product([tls.hosts.len(), 3 + size(serde_json::to_vec(&(&tls.to, clients)))]));
        let tcp = service.tcp.iter().map(|tcp| 3 + size(serde_json::to_vec(&(tcp, clients))));
        let own = sum(tls.chain(tcp).chain([BACKEND, rules(&service.routes)]));
        let usable = service.delegations.iter().zip(delegates(key, service, &self.objects.virtual_services));
        let delegated = usable.filter_map(|(delegation, delegate)| {
            let at_gateway = gateway.and_then(|gateway| delegate.as_ref().ok()?.at(gateway));
            let routes = &at_gateway.as_ref().or_else(|| delegate.ok())?.routes;
            let inherited = product([rule(&delegation.rule, clients), sum(routes.rules.iter().map(matches))]);
            let combined = sum([product([matches(&delegation.rule), rules(routes)]), inherited]);
            let free = if delegation.to.namespace == key.namespace { 0 } else { FREE_DELEGATE_COPIES };
            Some(product([combined, copies.saturating_sub(free)]))
        });
        sum(delegated.chain([product([own, copies])]))
    }

    /// An HTTPRoute or a GRPCRoute, with its Gateways and ListenerSets, its ServiceEntries and its `hostnames`.
    pub(in crate::routing) fn route(
        &self,
        key: &ObjectKey,
        routes: &HttpRoutes,
        [gateways, entries]: [&[ParentRef]; 2],
        hostnames: &[Hostname],
    ) -> usize {
        let of_entries = entries.iter().filter_map(|parent| {
            let parent = entry_key(key, parent);
            let entry = self.objects.service_entries.get(&parent)?;
            let applies =
                parent.namespace == key.namespace || !self.settings.is_local_entry(&parent.namespace);
            applies.then(|| entry.hosts.len() * entry.ports.len())
        });
        let at_gateways = gateways.iter().map(|parent| self.listener_hosts(key, parent, hostnames));
        let copies = sum(of_entries.chain(at_gateways).chain([self.parent_ports(key, routes)]));
        product([sum([BACKEND, rules(routes)]), copies])
    }

    /// The hosts of a route, at each listener that a parent reference selects.
    fn listener_hosts(&self, route: &ObjectKey, parent: &ParentRef, hostnames: &[Hostname]) -> usize {
        let (key, any) = (entry_key(route, parent), [Hostname::any()]);
        let listeners = if parent.kind.as_deref() == Some("ListenerSet") {
            self.objects.listener_sets.get(&key).map(|set| &set.spec.listeners)
        } else {
            self.objects.gateways.get(&key).map(|gateway| &gateway.spec.listeners)
        };
        let selected = listeners.into_iter().flatten().filter(|listener| {
            parent.section_name.as_ref().is_none_or(|name| *name == listener.name)
                && parent.port.is_none_or(|port| port == listener.port)
        });
        let hostnames = if hostnames.is_empty() { any.as_slice() } else { hostnames };
        let hosts = selected.flat_map(|listener| {
            hostnames
                .iter()
                .filter_map(|host| listener.hostname.as_ref().map_or(Some(host), |own| own.common(host)))
        });
        sum(hosts.map(|host| self.gateway_hosts.copies(&key, host, &route.namespace)))
    }
}
