//! The listeners and external services of sidecars that can reach the same destinations.

use std::collections::BTreeSet;

use agent_ir::{ClientView, EgressScope, ExternalPort, Ir};
use agent_policy::Client;

use super::chains::{addresses, destinations, selects_by_host, tls_chains};
use super::pod_destinations::PodRanges;
use super::{capture, external};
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
    pub(super) fn new(ir: &Ir, view: ClientView<'_>, scope: &EgressScope, pods: &PodRanges) -> Self {
        let ports: Vec<&ExternalPort> = scope
            .external
            .iter()
            .filter_map(|index| view.external_ports().get(*index))
            .map(AsRef::as_ref)
            .collect();
        // An address that several ServiceEntries name belongs to the oldest.
        let mut oldest_first = ports.clone();
        oldest_first.sort_by_key(|port| &port.host.entry.created);
        let (known, unknown) = destinations(ir, scope, &oldest_first);
        // The last cluster with a name replaces the others.
        let backends = oldest_first.iter().rev().flat_map(|port| &port.backends);
        let mut upstreams: Vec<_> = backends.flat_map(|backend| upstream::for_sidecars(backend)).collect();
        let tls = (!unknown.tls.is_empty()).then(|| {
            upstreams.push(Upstream::inline(&external::tls_cluster()));
            external::tls_listener(tls_chains(scope, &ports), scope.outbound)
        });
        let listeners = [false, true].map(|ipv6| {
            let outbound = capture::outbound(&known, pods, &unknown, scope.outbound, ipv6);
            Resources::shared(
                [&outbound]
                    .into_iter()
                    .chain(&tls)
                    .map(|listener| (listener.name.clone(), Resource::new(listener)))
                    .collect(),
            )
        });
        let (for_all, by_client): (Vec<_>, _) =
            virtual_hosts(&oldest_first).partition(|host| host.routes.rules.are_for_all());
        let others = (!unknown.http.is_empty()).then(|| external::others(scope.outbound));
        let others = others.map(|host| (host.name.clone(), Resource::new(&host)));
        Self {
            listeners,
            upstreams: upstream::by_type(upstreams.iter()),
            virtual_hosts: for_all.iter().map(|host| host.encode(None)).chain(others).collect(),
            by_client,
        }
    }

    pub(super) fn listeners(&self, ipv6: bool) -> &Resources {
        let [ipv4_only, dual_stack] = &self.listeners;
        if ipv6 { dual_stack } else { ipv4_only }
    }

    pub(super) fn virtual_hosts(&self, client: Client<'_>) -> [ResourceSet; 2] {
        [self.virtual_hosts.clone(), self.by_client.iter().map(|host| host.encode(Some(client))).collect()]
    }
}

/// Envoy rejects all virtual hosts if two have the same domain, so only the first one gets it.
fn virtual_hosts<'a>(ports: &'a [&ExternalPort]) -> impl Iterator<Item = VirtualHost> + 'a {
    let mut taken = BTreeSet::new();
    ports.iter().filter_map(move |port| {
        let (routes, number) = (port.routes.clone()?, port.port.number.get());
        let mut domains = external::domains(port.host.host.as_str(), number);
        for address in addresses(port) {
            domains.push(address.to_string());
            if selects_by_host(port) {
                let host =
                    if address.is_ipv4() { address.ip().to_string() } else { format!("[{}]", address.ip()) };
                domains.extend(external::domains(&host, number));
            }
        }
        domains.retain(|domain| taken.insert(domain.clone()));
        let host = VirtualHost { id: port.id.clone(), routes, cluster: upstream::name(&port.id), domains };
        (!host.domains.is_empty()).then_some(host)
    })
}
