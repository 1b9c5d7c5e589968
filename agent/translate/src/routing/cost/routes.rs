//! The cost of routes. Each port of each host has a copy of their rules, in which each match has a
//! copy of its action.

use std::collections::{BTreeMap, BTreeSet};

use agent_objects::{LocalObjects, ObjectKey, ParentRef, StreamRoute, VirtualService};
use agent_policy::{Clients, Hostname, HttpRoutes, HttpRule, Parent, external_host};

use super::{BACKEND, Targets, product, size, sum};
use crate::routing::delegates::delegates;
use crate::routing::hosts::MAX_IMPLIED_PORTS;
use crate::routing::service_entries::entry_key;

/// A port whose TCP or TLS routes select clients by labels. These clients get backends of their
/// own. Their number depends on other namespaces, so the cost is fixed.
const PORT_WITH_LABELS: usize = 10_000;
/// Each of these labels, because it can give the clients in each namespace another class and other
/// listeners.
const CLIENT_LABEL: usize = 4_000;

/// The number of hosts of the routes of a namespace, by their parent and a wildcard that covers
/// them.
#[derive(Clone, Default)]
pub(super) struct GatewayHosts<'a>(BTreeMap<(&'a str, ObjectKey, Hostname), usize>);

impl<'a> GatewayHosts<'a> {
    pub(super) fn new(objects: &'a LocalObjects) -> Self {
        let http = objects
            .http_routes
            .iter()
            .map(|(key, it)| (key, &it.gateways, &it.hostnames));
        let grpc = objects
            .grpc_routes
            .iter()
            .map(|(key, it)| (key, &it.gateways, &it.hostnames));
        let mut hosts = BTreeSet::new();

        for (key, parents, names) in http.chain(grpc) {
            for parent in parents {
                hosts.extend(
                    names
                        .iter()
                        .map(|host| (entry_key(key, parent), host, &*key.namespace)),
                );
            }
        }

        let mut all = Self::default();
        for (parent, host, namespace) in hosts {
            for wildcard in host.covering().filter(|name| name != host) {
                *all.0
                    .entry((namespace, parent.clone(), wildcard))
                    .or_default() += 1;
            }
        }

        all
    }

    /// The host itself, and the more specific ones of the namespace. The Gateway limits the copies
    /// for hosts of other namespaces.
    fn copies(&self, parent: &ObjectKey, host: &Hostname, namespace: &str) -> usize {
        1 + self
            .0
            .get(&(namespace, parent.clone(), host.clone()))
            .copied()
            .unwrap_or_default()
    }
}

/// The cost of a VirtualService.
#[derive(Debug, Default)]
pub(in crate::routing) struct ServiceCost {
    /// Its rules, and its delegates in the same namespace.
    pub(in crate::routing) rules: usize,
    /// Each delegate in another namespace.
    pub(in crate::routing) delegates: BTreeMap<ObjectKey, usize>,
}

fn matches(rule: &HttpRule) -> usize {
    rule.matches.len().max(1)
}

/// One copy of a rule for these clients.
fn rule(rule: &HttpRule, clients: &Clients) -> usize {
    let route = 3 + size(serde_json::to_vec(&(&rule.name, &rule.action, clients)));
    sum([
        product([matches(rule), route]),
        size(serde_json::to_vec(&rule.matches)),
    ])
}

/// One copy of all rules.
pub(crate) fn rules(routes: &HttpRoutes) -> usize {
    sum(routes.rules.iter().map(|one| rule(one, &routes.clients)))
}

impl Targets<'_> {
    /// The ports of the services for which sidecars follow the routes.
    fn parent_ports(&self, key: &ObjectKey, routes: &HttpRoutes) -> usize {
        let local: Vec<_> = routes
            .parents
            .iter()
            .map(|parent| self.service_ports(key, parent))
            .collect();

        let implied = if self.settings.semantics.routes().implies_external_hosts {
            sum(local.iter().copied())
        } else {
            0
        };

        sum(routes.parents.iter().zip(local).map(|(parent, local)| {
            let name = parent
                .service
                .external_id(&self.settings.cluster_domain)
                .map(|id| external_host(&id))
                .unwrap_or_default();

            let entries = self.entries(&name, &key.namespace);
            let external = entries.map(|(size, hosts)| hosts * size.entry.ports.len().max(1));
            match sum(external.chain([local])) {
                0 => 1 + implied.min(MAX_IMPLIED_PORTS),
                ports => ports,
            }
        }))
    }

    /// The ports of the local and imported services that a parent names, or that its wildcard
    /// includes.
    fn service_ports(&self, key: &ObjectKey, parent: &Parent) -> usize {
        let named = self.services(&parent.service, &key.namespace).into_iter();
        let covered = parent
            .service
            .service_wildcard(&self.settings.cluster_domain)
            .and_then(|wildcard| self.covered.get(&wildcard));

        let covered = covered
            .into_iter()
            .flatten()
            .filter(|(_, id)| self.counts(id.namespace.as_str(), &key.namespace))
            .filter_map(|service| self.services.get(service).copied());

        sum(named
            .chain(covered)
            .map(|(ports, _)| parent.port.map_or(ports, |_| 1)))
    }

    pub(in crate::routing) fn virtual_service(
        &self,
        key: &ObjectKey,
        service: &VirtualService,
    ) -> ServiceCost {
        let mut cost = ServiceCost::default();
        let ports = self.parent_ports(key, &service.routes);
        self.add_copies(key, service, None, ports, &mut cost);

        let clients = service
            .tcp
            .iter()
            .map(|tcp| &tcp.client)
            .chain(service.tls.iter().map(|tls| &tls.client));

        let labels: BTreeSet<_> = clients.flat_map(|client| &client.labels).collect();
        if !labels.is_empty() {
            let of_labels = product([labels.len(), CLIENT_LABEL]);
            cost.rules = sum([cost.rules, product([ports, PORT_WITH_LABELS]), of_labels]);
        }

        let bound = service
            .for_gateways
            .iter()
            .flat_map(|own| own.names.iter().map(|name| (name, &own.hosts)));

        for (name, hosts) in bound {
            let Some((gateway, service)) =
                self.objects.istio_gateways.get(name).zip(service.at(name))
            else {
                continue;
            };

            let servers = &gateway.servers;
            let ports = servers
                .iter()
                .map(|server| server.port)
                .collect::<BTreeSet<_>>()
                .len();

            let of_servers = servers.iter().map(|server| server.hosts.len()).sum();
            let copies = hosts.iter().map(|host| {
                if host.as_str().starts_with('*') {
                    of_servers
                } else {
                    ports
                }
            });
            self.add_copies(key, &service, Some(name), sum(copies), &mut cost);
        }

        cost
    }

    /// Adds the rules of a VirtualService and of its delegates, for sidecars or at a gateway.
    fn add_copies(
        &self,
        key: &ObjectKey,
        service: &VirtualService,
        gateway: Option<&ObjectKey>,
        copies: usize,
        cost: &mut ServiceCost,
    ) {
        let clients = &service.routes.clients;
        let tls = service.tls.iter().map(|tls| {
            let client = if tls.client.is_any() {
                0
            } else {
                size(serde_json::to_vec(&tls.client))
            };

            product([
                tls.hosts.len(),
                3 + client + size(serde_json::to_vec(&(&tls.to, clients))),
            ])
        });

        let tcp = service
            .tcp
            .iter()
            .map(|tcp| 3 + size(serde_json::to_vec(&(tcp, clients))));
        let own = sum(tls.chain(tcp).chain([BACKEND, rules(&service.routes)]));

        let usable =
            service
                .delegations
                .iter()
                .zip(delegates(key, service, &self.objects.virtual_services));

        cost.rules = sum([cost.rules, product([own, copies])]);

        for (delegation, delegate) in usable {
            let Ok(delegate) = delegate else { continue };
            let at_gateway = gateway.and_then(|gateway| delegate.at(gateway));
            let routes = &at_gateway.as_ref().unwrap_or(delegate).routes;
            let inherited = product([
                rule(&delegation.rule, clients),
                sum(routes.rules.iter().map(matches)),
            ]);

            let combined = sum([
                product([matches(&delegation.rule), rules(routes)]),
                inherited,
            ]);

            let total = if delegation.to.namespace == key.namespace {
                &mut cost.rules
            } else {
                cost.delegates.entry(delegation.to.clone()).or_default()
            };
            *total = sum([*total, product([combined, copies])]);
        }
    }

    /// An HTTPRoute or a GRPCRoute, with its Gateways and ListenerSets, its ServiceEntries and its
    /// `hostnames`. `one_copy` is the result of [`rules`].
    pub(in crate::routing) fn route(
        &self,
        key: &ObjectKey,
        routes: &HttpRoutes,
        [gateways, entries]: [&[ParentRef]; 2],
        hostnames: &[Hostname],
        one_copy: usize,
    ) -> usize {
        let at_gateways = gateways
            .iter()
            .map(|parent| self.listener_hosts(key, parent, hostnames));
        let copies = sum(at_gateways.chain([
            self.entry_ports(key, entries),
            self.parent_ports(key, routes),
        ]));
        product([sum([BACKEND, one_copy]), copies])
    }

    /// A TLSRoute, a TCPRoute or a UDPRoute. Each of its hosts has a filter chain with a copy of
    /// its backends.
    pub(in crate::routing) fn stream_route(&self, key: &ObjectKey, route: &StreamRoute) -> usize {
        let at_gateways = route
            .parents
            .iter()
            .map(|parent| self.listener_hosts(key, parent, &route.hostnames));
        let at_sidecars = product([
            self.entry_ports(key, &route.service_entries),
            route.hostnames.len().max(1),
        ]);

        product([
            BACKEND + size(serde_json::to_vec(&route.to)),
            sum(at_gateways.chain([at_sidecars])),
        ])
    }

    /// The ports of all hosts of the ServiceEntries that are the parents of a route.
    fn entry_ports(&self, key: &ObjectKey, entries: &[ParentRef]) -> usize {
        let of_entries = entries.iter().filter_map(|parent| {
            let parent = entry_key(key, parent);
            let entry = self.objects.service_entries.get(&parent)?;
            let applies = parent.namespace == key.namespace
                || (self.counts_foreign && !self.settings.is_local_entry(&parent.namespace));

            if applies {
                Some(entry.hosts.len() * entry.ports.len().max(1))
            } else {
                None
            }
        });

        sum(of_entries)
    }

    /// The hosts of a route, at each listener that a parent reference selects.
    fn listener_hosts(
        &self,
        route: &ObjectKey,
        parent: &ParentRef,
        hostnames: &[Hostname],
    ) -> usize {
        let key = entry_key(route, parent);
        let any = [Hostname::any()];

        let listeners = if parent.kind.as_deref() == Some("ListenerSet") {
            self.objects
                .listener_sets
                .get(&key)
                .map(|set| &set.spec.listeners)
        } else {
            self.objects
                .gateways
                .get(&key)
                .map(|gateway| &gateway.spec.listeners)
        };

        let selected = listeners.into_iter().flatten().filter(|listener| {
            parent
                .section_name
                .as_ref()
                .is_none_or(|name| *name == listener.name)
                && parent.port.is_none_or(|port| port == listener.port)
        });

        let hostnames = if hostnames.is_empty() {
            any.as_slice()
        } else {
            hostnames
        };

        let hosts = selected.flat_map(|listener| {
            hostnames.iter().filter_map(|host| {
                listener
                    .hostname
                    .as_ref()
                    .map_or(Some(host), |own| own.common(host))
            })
        });
        sum(hosts.map(|host| self.gateway_hosts.copies(&key, host, &route.namespace)))
    }
}
