//! The listeners and external services of sidecars that can reach the same destinations.

use agent_ir::{ClientView, EgressScope, ExternalPort, Ir};
use agent_policy::Client;

use super::chains::{addresses, destinations, tls_chains};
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
        let (known, unknown) = destinations(ir, scope, &ports);
        let backends = ports.iter().flat_map(|port| &port.backends);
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
        let hosts = ports.iter().filter_map(|port| {
            let mut domains = external::domains(&port.host.host, port.port.number.get());
            domains.extend(addresses(port).map(|address| address.to_string()));
            Some(VirtualHost {
                id: port.id.clone(),
                routes: port.routes.clone()?,
                cluster: upstream::name(&port.id),
                domains,
            })
        });
        let (for_all, by_client): (Vec<_>, _) = hosts.partition(|host| host.routes.rules.are_for_all());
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
