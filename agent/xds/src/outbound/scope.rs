//! The listeners and external services of sidecars that can reach the same destinations.

use std::collections::BTreeSet;

use agent_ir::{ClientView, EgressScope, ExternalPort, Ir};
use agent_policy::{Client, RouteBehavior};

use super::chains::{addresses, destinations, selects_by_host, tls_chains};
use super::pod_destinations::PodRanges;
use super::{capture, external};
use crate::http::settings;
use crate::http::virtual_host::VirtualHost;
use crate::resource::{Resource, ResourceSet, Resources};
use crate::upstream;
use crate::upstream::Upstream;

/// The resources of an [`EgressScope`].
#[derive(Debug)]
pub(super) struct Scope {
    /// Without and with IPv6.
    listeners: [Resources; 2],
    /// Clusters and endpoints.
    pub(super) upstreams: [ResourceSet; 2],
    virtual_hosts: ResourceSet,
    by_client: Vec<VirtualHost>,
}

impl Scope {
    /// `upstreams` are those of each external port.
    pub(super) fn new(
        ir: &Ir,
        view: ClientView<'_>,
        scope: &EgressScope,
        pods: &PodRanges,
        upstreams: &[Vec<Upstream>],
    ) -> Self {
        let all = scope.external.iter();
        let mut all: Vec<_> = all
            .filter_map(|index| {
                Some((
                    view.external_ports().get(*index)?.as_ref(),
                    upstreams.get(*index)?,
                ))
            })
            .collect();

        let ports = with_listener(&all);

        // An address that several ServiceEntries name belongs to the oldest.
        all.sort_by_key(|(port, _)| &port.host.entry.created);

        let oldest_first = with_listener(&all);
        let (known, unknown) = destinations(ir, view, scope, &oldest_first);
        let tls = if unknown.tls.is_empty() {
            None
        } else {
            Some(external::tls_listener(
                tls_chains(view, scope, &ports),
                scope.outbound,
            ))
        };

        let tls_upstream = if tls.is_some() {
            Some(Upstream::inline(&external::tls_cluster()))
        } else {
            None
        };

        // The last cluster with a name replaces the others.
        let upstreams = all
            .iter()
            .rev()
            .flat_map(|(_, upstreams)| *upstreams)
            .chain(&tls_upstream);

        let listeners = [false, true].map(|ipv6| {
            let outbound = capture::outbound(&known, pods, &unknown, scope.outbound, ipv6);
            let outbound = settings::apply(outbound, ir.policies.all.http);
            Resources::shared(
                [&outbound]
                    .into_iter()
                    .chain(&tls)
                    .map(|listener| (listener.name.clone(), Resource::new(listener)))
                    .collect(),
            )
        });

        let (for_all, by_client): (Vec<_>, _) = virtual_hosts(&oldest_first, ir.route_behavior())
            .partition(|host| host.routes.are_for_all());

        let others = if unknown.http.is_empty() {
            None
        } else {
            Some(external::others(scope.outbound))
        };

        let others = others.map(|host| (host.name.clone(), Resource::new(&host)));

        Self {
            listeners,
            upstreams: upstream::by_type(upstreams),
            virtual_hosts: for_all
                .iter()
                .map(|host| host.encode(Client::UNKNOWN))
                .chain(others)
                .collect(),
            by_client,
        }
    }

    pub(super) fn listeners(&self, ipv6: bool) -> &Resources {
        let [ipv4_only, dual_stack] = &self.listeners;
        if ipv6 { dual_stack } else { ipv4_only }
    }

    pub(super) fn virtual_hosts(&self, client: Client<'_>) -> [ResourceSet; 2] {
        [
            self.virtual_hosts.clone(),
            self.by_client
                .iter()
                .map(|host| host.encode(client))
                .collect(),
        ]
    }
}

/// Only routes lead to the other ports.
fn with_listener<'a, T>(ports: &[(&'a ExternalPort, T)]) -> Vec<&'a ExternalPort> {
    ports
        .iter()
        .map(|(port, _)| *port)
        .filter(|port| port.id.entry_namespace.is_none())
        .collect()
}

/// Envoy rejects all virtual hosts if two have the same domain, so only the first one gets it.
fn virtual_hosts<'a>(
    ports: &'a [&ExternalPort],
    behavior: RouteBehavior,
) -> impl Iterator<Item = VirtualHost> + 'a {
    let mut taken = BTreeSet::new();
    ports.iter().filter_map(move |port| {
        let routes = port.routes.clone()?;
        let number = port.port.number.get();
        let mut domains = external::domains(port.host.host.as_str(), number);
        for address in addresses(port) {
            domains.push(address.to_string());
            if selects_by_host(port) {
                let host = if address.is_ipv4() {
                    address.ip().to_string()
                } else {
                    format!("[{}]", address.ip())
                };
                domains.extend(external::domains(&host, number));
            }
        }
        domains.retain(|domain| taken.insert(domain.clone()));
        let cluster = upstream::name(&port.id);
        let host = VirtualHost {
            id: port.id.clone(),
            routes,
            cluster,
            domains,
            behavior,
        };
        if host.domains.is_empty() {
            return None;
        }

        Some(host)
    })
}
