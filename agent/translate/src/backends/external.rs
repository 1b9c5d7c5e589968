//! The backends and routes of ServiceEntries.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::ServicePortId;
use agent_ir::{
    Backend, BackendId, Discovery, ExternalPort, Origin, PortEndpoints, Routes, StreamRoute,
    declarations,
};
use agent_policy::{
    Balancing, Client, ClusterDomain, Destination, Domain, EntryPort, ExternalHost, StreamRule,
    TlsMode,
};
use federation_model::{AppProtocol, Namespace, ServiceId};

use super::client_tls::Caller;
use super::external_endpoints::EndpointLists;
use super::identities;
use crate::ingress::admin_interface;
use crate::translator::Context;

/// Connect timeout for servers on the internet.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

impl Context<'_> {
    pub(crate) fn external_ports(&self) -> Vec<Arc<ExternalPort>> {
        let rules = &self.routing.destination_rules;
        let routed = self.routed_hosts();
        let lists = EndpointLists::default();
        let no_routes = Arc::default();
        let mut all = Vec::new();

        for (service, host) in self
            .routing
            .external
            .iter()
            .flat_map(|(id, hosts)| hosts.iter().map(move |host| (id, host)))
        {
            let exceptions = Arc::new(
                rules
                    .exceptions(host.host.as_str(), &host.namespace)
                    .cloned()
                    .collect(),
            );

            let has_rule = rules
                .select(host.host.as_str(), &host.namespace, Client::UNKNOWN)
                .is_some();
            let is_routed =
                host.serves_other_clients() && routed.contains(&(service.clone(), &host.namespace));
            let for_routes = is_routed.then(|| Some(host.namespace.clone()));

            for entry_namespace in [None].into_iter().chain(for_routes) {
                all.extend(host.entry.ports.iter().map(|port| {
                    let id = BackendId {
                        domain: Domain::External,
                        port: ServicePortId {
                            service: service.clone(),
                            port: port.number,
                        },
                        subset: None,
                        address: None,
                        entry_namespace: entry_namespace.clone(),
                        cluster_domain: ClusterDomain::default(),
                    };

                    let backends = self.external_backends(&id, host, port, Client::UNKNOWN, &lists);
                    let (routes, streams) = match port.app {
                        _ if entry_namespace.is_some() => (None, Vec::new()),
                        AppProtocol::Tcp => (None, self.external_streams(host, port)),
                        _ => (
                            Some(self.external_routes(&id, host, &no_routes)),
                            Vec::new(),
                        ),
                    };

                    Arc::new(ExternalPort {
                        id,
                        host: Arc::clone(host),
                        port: port.clone(),
                        // A collected vector would keep the capacity of the larger one.
                        backends: Vec::from(Box::from_iter(backends.into_iter().map(Arc::new))),
                        routes,
                        streams,
                        is_transparent: !has_rule
                            && !host.entry.has_endpoints()
                            && port.target == port.number,
                        exceptions: Arc::clone(&exceptions),
                    })
                }));
            }
        }

        all
    }

    /// The hosts that the routes of Services can mean, with the namespaces of these routes.
    fn routed_hosts(&self) -> BTreeSet<(ServiceId, &Namespace)> {
        if self.routing.external.is_empty() {
            return BTreeSet::new();
        }

        let rules = self
            .routing
            .http
            .values()
            .flatten()
            .flat_map(|resource| &resource.routes.rules);

        let destinations = rules.flat_map(|rule| rule.action.destinations());
        destinations
            .filter_map(|to| {
                Some((
                    to.service.external_id(&self.settings.cluster_domain)?,
                    to.route_namespace.as_ref()?,
                ))
            })
            .collect()
    }

    fn external_routes(
        &self,
        id: &BackendId,
        host: &ExternalHost,
        none: &Arc<Routes>,
    ) -> Arc<Routes> {
        let routes = Routes::new(
            id,
            &host.routes,
            self.catalog.hash_key(id).cloned(),
            self.catalog,
        );
        agent_ir::memo::reuse(Some(none), routes)
    }

    fn external_streams(&self, host: &ExternalHost, port: &EntryPort) -> Vec<StreamRoute> {
        let resolve = |(to, weight): &(_, u32)| {
            (
                self.catalog
                    .resolve(to, Origin::Service(Domain::External, port.number))
                    .ok(),
                *weight,
            )
        };

        let streams = host
            .streams
            .iter()
            .filter(|stream| stream.has_port(port.number));

        streams
            .map(
                |StreamRule {
                     source,
                     clients,
                     sni,
                     rule,
                 }| StreamRoute {
                    source: source.clone(),
                    clients: clients.clone(),
                    client_labels: rule.client.labels.clone(),
                    sni: sni.clone(),
                    to: rule.to.iter().map(resolve).collect(),
                },
            )
            .collect()
    }

    /// The backends of a sidecar for a port and its subsets.
    pub(super) fn external_backends(
        &self,
        id: &BackendId,
        host: &ExternalHost,
        port: &EntryPort,
        client: Client<'_>,
        lists: &EndpointLists,
    ) -> Vec<Backend> {
        let ids = self.with_subsets(id, &host.namespace, client).into_iter();
        ids.filter_map(|id| self.external_backend(id, (host, port), client, Caller::Sidecar, lists))
            .collect()
    }

    /// The backend of an ingress gateway for a destination that resolves to the external host `id`.
    pub(crate) fn external_gateway_backend(
        &self,
        external: &[Arc<ExternalPort>],
        to: &Destination,
        id: &BackendId,
        gateway: Client<'_>,
        caller: Caller,
        lists: &EndpointLists,
    ) -> Option<Backend> {
        let select = |route| {
            let ranked = declarations(external, id).filter_map(|port| {
                Some((
                    self.gateway_rank(&port.host, gateway.namespace?, route)?,
                    port,
                ))
            });
            ranked.min_by_key(|(rank, _)| *rank).map(|(_, port)| port)
        };

        let port = select(to.route_namespace.as_ref())?;

        // The routes of several namespaces can have different ServiceEntries for a host, which need
        // different clusters.
        let is_default = select(None).is_some_and(|default| Arc::ptr_eq(default, port));

        let entry_namespace = if is_default {
            None
        } else {
            to.route_namespace.clone()
        };

        let id = BackendId {
            entry_namespace,
            ..id.clone()
        };
        let backend =
            self.external_backend(id, (&port.host, &port.port), gateway, caller, lists)?;

        // These namespaces can reach the admin interface anyway.
        let owner = &port.host.namespace;
        let is_trusted = gateway.namespace == Some(owner) || self.settings.is_root(owner.as_str());

        if is_trusted {
            Some(backend)
        } else {
            admin_interface::exclude(backend)
        }
    }

    /// A gateway uses the ServiceEntry with the lowest rank for the routes of a namespace. `None`
    /// if it must not use this one.
    fn gateway_rank(
        &self,
        host: &ExternalHost,
        gateway: &Namespace,
        route: Option<&Namespace>,
    ) -> Option<u8> {
        let is_of_gateway = host.namespace == *gateway;
        let is_of_route = Some(&host.namespace) == route;

        if self.settings.semantics.routes().shares_service_entries {
            let rank = if is_of_gateway {
                0
            } else if is_of_route {
                1
            } else {
                2
            };

            return if host.is_visible(Some(gateway)) {
                Some(rank)
            } else {
                None
            };
        }

        match (is_of_route, is_of_gateway) {
            (_, false) if host.entry.is_confined => None,
            (true, _) => Some(0),
            (_, true) => Some(1),
            _ => {
                if host.is_visible(route) || host.is_visible(Some(gateway)) {
                    Some(2)
                } else {
                    None
                }
            }
        }
    }

    fn external_backend(
        &self,
        id: BackendId,
        (host, port): (&ExternalHost, &EntryPort),
        client: Client<'_>,
        caller: Caller,
        lists: &EndpointLists,
    ) -> Option<Backend> {
        let entry = &host.entry;
        let super::AppliedRule {
            mut policy,
            subset,
            sources,
        } = self.rule_for(&id, &host.namespace, client)?;

        if let Some(TlsMode::Server(tls)) = &mut policy.tls
            && tls.names.is_empty()
            && !entry.is_internal
        {
            tls.names = entry.names.iter().cloned().collect();
        }

        let (endpoints, mut discovery) = self.external_endpoints(host, port, subset, lists);
        if policy.balancing == Some(Balancing::Passthrough) {
            discovery = Discovery::OriginalDestination(port.target);
        }

        let has_addresses = id.subset.is_none() && id.entry_namespace.is_none();
        let vip = if has_addresses {
            entry.single_addresses().collect()
        } else {
            Vec::new()
        };

        let port = PortEndpoints {
            vip,
            connect_timeout: CONNECT_TIMEOUT,
            ..endpoints
        };

        let sources = [host.source.clone()].into_iter().chain(sources).collect();
        let behavior = self.settings.semantics.upstreams();

        let mut backend = Backend {
            discovery,
            sources,
            behavior,
            ..Backend::new(id, port, policy)
        };

        self.apply_connection_settings(&mut backend, &host.namespace, client, caller);
        identities::restrict(&mut backend.port, self.accepted_identities(&backend.policy));
        self.revoked.exclude_from(&mut backend.port);
        Some(backend)
    }
}
