//! What differs between sidecars because of ServiceEntries and Sidecars.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_policy::{Client, Hostname, Sidecar};
use federation_model::Namespace;
use federation_model::data_plane::AppProtocol;
use federation_model::sidecars::OutboundTrafficPolicy;

use super::{External, Port, addresses, listener};
use crate::build::capture;
use crate::build::destination::{Protocol, Unknown};
use crate::build::mesh::services;
use crate::build::mesh::virtual_hosts::ClientHost;
use crate::build::{Endpoints, Mesh};
use crate::resource::{ByName, Resource, Resources};

/// The resources of sidecars that may connect to the same destinations.
#[derive(Debug)]
pub struct Scope {
    /// Without and with IPv6.
    listeners: [Resources; 2],
    pub(in crate::build) clusters: ByName,
    pub(in crate::build) endpoints: ByName,
    virtual_hosts: ByName,
    by_client: Vec<Arc<ClientHost>>,
}

/// The scopes of the current configuration. They are built when a sidecar needs them.
#[derive(Debug, Default)]
pub(in crate::build) struct Scopes(Vec<(Key, Arc<Scope>)>);

/// What a scope depends on besides the configuration.
#[derive(Debug, PartialEq)]
struct Key {
    policy: OutboundTrafficPolicy,
    /// Positions in [`External`].
    ports: Vec<usize>,
    /// Restricts the Services that clients in a namespace can connect to.
    restriction: Option<(Sidecar, Option<Namespace>)>,
}

impl Scopes {
    /// The scope of a client; `None` if no document concerns it.
    pub(in crate::build) fn of(
        &mut self,
        client: Client<'_>,
        external: &External,
        services: Endpoints<'_>,
        mesh: &Mesh,
    ) -> Option<Arc<Scope>> {
        let sidecar = services.mesh.routing.sidecars.of(client);
        let policy = sidecar.and_then(|sidecar| sidecar.outbound).unwrap_or(services.mesh.outbound);
        // With the other policy, sidecars forward connections also to destinations that they do not know.
        let restricts =
            |sidecar: &&Sidecar| sidecar.hosts.is_some() && policy == OutboundTrafficPolicy::RegistryOnly;
        let restriction = sidecar.filter(restricts);
        let key = Key {
            policy,
            ports: external.visible(client, restriction),
            restriction: restriction.map(|sidecar| (sidecar.clone(), client.namespace.cloned())),
        };
        if key.ports.is_empty() && key.restriction.is_none() && policy == services.mesh.outbound {
            return None;
        }
        if let Some((_, scope)) = self.0.iter().find(|(other, _)| *other == key) {
            return Some(Arc::clone(scope));
        }
        let ports: Vec<&Port> =
            key.ports.iter().filter_map(|index| external.0.get(*index)).map(AsRef::as_ref).collect();
        let scope = Arc::new(Scope::new(
            &ports,
            policy,
            restriction.map(|sidecar| (sidecar, client)),
            services,
            mesh,
        ));
        self.0.push((key, Arc::clone(&scope)));
        Some(scope)
    }

    /// Forgets all scopes, because the configuration has changed.
    pub(in crate::build) fn clear(&mut self) {
        self.0.clear();
    }
}

impl External {
    /// The ports that a client uses: of each one the ServiceEntry of its own namespace, or else the oldest.
    fn visible(&self, client: Client<'_>, restriction: Option<&Sidecar>) -> Vec<usize> {
        let mut visible = BTreeMap::new();
        for (index, port) in self.0.iter().enumerate().filter(|(_, port)| port.is_for(client.namespace)) {
            let host = &port.host;
            if restriction.is_none_or(|sidecar| sidecar.knows(client, &host.namespace, &host.host)) {
                let is_foreign = client.namespace != Some(&host.namespace);
                let used = visible.entry(&port.id).or_insert((is_foreign, index));
                *used = (*used).min((is_foreign, index));
            }
        }
        visible.into_values().map(|(_, index)| index).collect()
    }
}

impl Scope {
    fn new(
        ports: &[&Port],
        policy: OutboundTrafficPolicy,
        restriction: Option<(&Sidecar, Client<'_>)>,
        services: Endpoints<'_>,
        mesh: &Mesh,
    ) -> Self {
        let is_known = |domain: agent_policy::Domain, id: &federation_model::ServiceId| {
            let Some((sidecar, client)) = restriction else { return true };
            let host = Hostname::try_from(domain.host(id));
            host.is_ok_and(|host| sidecar.knows(client, &id.namespace, &host))
        };
        let of_services = services.ports().filter(|(domain, id, _)| is_known(*domain, &id.service));
        let of_services = of_services.flat_map(services::destinations);
        let mut known: BTreeMap<SocketAddr, Protocol> = of_services.collect();
        let mut unknown = Unknown::default();
        for port in ports {
            let entry = &port.host.entry;
            let number = port.id.port.get();
            for address in addresses(&port.host, &port.port) {
                known
                    .entry(address)
                    .or_insert_with(|| Protocol::new(agent_policy::Domain::External, port.port.app));
            }
            match (port.port.tls, port.port.app) {
                (true, _) => drop(unknown.tls.insert(number)),
                (false, AppProtocol::Tcp) if policy == OutboundTrafficPolicy::RegistryOnly => {
                    let ranges: BTreeSet<(IpAddr, u8)> = entry.addresses.iter().copied().collect();
                    unknown.allowed.entry(number).or_default().extend(ranges);
                }
                (false, AppProtocol::Tcp) => {}
                _ => drop(unknown.http.insert(number)),
            }
        }
        let known: Vec<_> = known.into_iter().collect();
        let tls = (!unknown.tls.is_empty()).then(|| {
            let hosts = ports.iter().filter(|port| port.port.tls);
            let hosts =
                hosts.map(|port| (&port.host.host, port.id.port.get(), super::cluster_name(&port.id, None)));
            listener::tls_listener(hosts, policy)
        });
        let listeners = |ipv6| {
            let outbound = capture::outbound(&known, &mesh.pods, &unknown, policy, ipv6);
            let all = std::iter::once(&outbound).chain(&tls);
            Resources::shared(all.map(|listener| (listener.name.clone(), Resource::new(listener))).collect())
        };
        let clusters = ports.iter().flat_map(|port| &port.clusters);
        let endpoints =
            clusters.clone().filter_map(|(name, _, endpoints)| Some((name.clone(), endpoints.clone()?)));
        let endpoints = endpoints.collect();
        let tls_cluster =
            tls.is_some().then(|| (listener::TLS.to_owned(), Resource::new(&listener::tls_cluster())));
        let others = (!unknown.http.is_empty()).then(|| listener::others(policy));
        let others = others.map(|host| (host.name.clone(), Resource::new(&host)));
        let routes = || ports.iter().filter_map(|port| port.routes.as_ref());
        let for_all = routes().filter(|host| host.is_for_all()).map(|host| host.for_all());
        Self {
            listeners: [false, true].map(listeners),
            clusters: clusters
                .map(|(name, cluster, _)| (name.clone(), cluster.clone()))
                .chain(tls_cluster)
                .collect(),
            endpoints,
            virtual_hosts: for_all.chain(others).collect(),
            by_client: routes().filter(|host| !host.is_for_all()).cloned().collect(),
        }
    }

    pub(in crate::build) fn listeners(&self, ipv6: bool) -> &Resources {
        let [ipv4_only, dual_stack] = &self.listeners;
        if ipv6 { dual_stack } else { ipv4_only }
    }

    /// The virtual hosts for one client.
    pub(in crate::build) fn virtual_hosts(
        &self,
        client: Client<'_>,
    ) -> impl Iterator<Item = (String, Resource)> {
        let for_all = self.virtual_hosts.iter().map(|(name, host)| (name.clone(), host.clone()));
        for_all.chain(self.by_client.iter().map(move |host| host.of(client)))
    }
}
