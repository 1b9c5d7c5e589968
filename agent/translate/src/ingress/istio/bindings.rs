//! The VirtualServices of a Gateway.

use std::sync::Arc;

use agent_objects::{LocalObjects, ObjectKey, Server, ServerHost, VirtualService};
use agent_policy::{Clients, Hostname, HttpRoutes};

use crate::MeshSettings;
use crate::routing::delegates::with_delegates;

/// What a VirtualService says at a Gateway.
#[derive(Debug)]
pub(super) struct Binding<'a> {
    pub(super) key: &'a ObjectKey,
    hosts: Vec<Hostname>,
    /// The HTTP routes, with those of its delegates.
    pub(super) routes: Arc<HttpRoutes>,
    /// The other rules.
    pub(super) service: VirtualService,
}

/// The VirtualServices for a Gateway, the oldest first. `pods` is the namespace of its Envoys.
pub(super) fn of_gateway<'a>(
    gateway: &ObjectKey,
    objects: &'a LocalObjects,
    pods: &str,
    settings: &MeshSettings,
) -> Vec<Binding<'a>> {
    let all = &objects.virtual_services;
    let is_exported = |clients: &Clients| {
        clients.includes(Some(pods))
            || (!settings.semantics.gateways().acts_in_pod_namespace
                && clients.includes(Some(&gateway.namespace)))
    };

    let bind = |(key, service): (&'a ObjectKey, &'a Arc<VirtualService>)| {
        let hosts = service.for_gateways.as_ref()?.hosts.as_slice();
        if hosts.is_empty() || !is_exported(&service.routes.clients) {
            return None;
        }

        let service = service.at(gateway)?;
        let at_gateway = |to: &ObjectKey| Some((to.clone(), Arc::new(all.get(to)?.at(gateway)?)));
        let delegates = service
            .delegations
            .iter()
            .filter(|one| all.get(&one.to).is_some_and(|to| to.is_delegate()));

        let delegates = delegates.filter_map(|one| at_gateway(&one.to)).collect();
        let routes = Arc::new(
            settings
                .semantics
                .complete_routes(with_delegates(key, &service, &delegates).into_owned()),
        );
        let hosts = hosts
            .iter()
            .map(|host| completed(host, &key.namespace, settings))
            .collect();

        Some(Binding {
            key,
            hosts,
            routes,
            service,
        })
    };

    let mut bindings: Vec<_> = all.iter().filter_map(bind).collect();
    bindings.sort_by(|a, b| (&a.routes.created, a.key).cmp(&(&b.routes.created, b.key)));
    bindings
}

/// In Istio, a host without a dot is the name of a Service, also at a gateway.
fn completed(host: &Hostname, namespace: &str, settings: &MeshSettings) -> Hostname {
    if !settings.semantics.gateways().completes_short_hosts || host.as_str().contains(['.', '*']) {
        return host.clone();
    }
    format!("{host}.{namespace}.svc.{}", settings.cluster_domain)
        .try_into()
        .unwrap_or_else(|_| host.clone())
}

impl Binding<'_> {
    /// The hosts that the VirtualService and a server have in common, after those of the
    /// VirtualService.
    pub(super) fn common<'s>(
        &'s self,
        server: &'s Server,
    ) -> impl Iterator<Item = (&'s Hostname, &'s Hostname)> {
        let can_use = |host: &&ServerHost| host.namespaces.includes(Some(&self.key.namespace));
        let of_server = server.hosts.iter().filter(can_use);
        of_server.flat_map(|of_server| {
            self.hosts
                .iter()
                .filter_map(|own| Some((own, of_server.name.common(own)?)))
        })
    }
}
