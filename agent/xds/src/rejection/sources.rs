//! Finds the Kubernetes resources that a rejected xDS resource was generated from.

use std::collections::BTreeMap;

use agent_ir::{Backend, Proxy, Role};
use agent_policy::{TcpPort, TlsHost};

use super::{ByResource, Rejection};
use crate::resource::ResourceType;
use crate::{ingress, security, upstream, waypoint};

/// What the Envoy `node` does instead, for each source of its rejections.
pub(crate) fn explain(proxy: Proxy<'_>, node: &str, rejections: &[Rejection]) -> ByResource {
    let has_clusters = rejections
        .iter()
        .any(|it| matches!(it.kind, ResourceType::Cluster | ResourceType::Endpoint));

    let backends = if has_clusters {
        backends(proxy)
    } else {
        BTreeMap::new()
    };

    let mut messages = ByResource::new();

    for rejection in rejections {
        let sources = match (rejection.kind, &rejection.part) {
            (ResourceType::Route | ResourceType::VirtualHost, part) => {
                part.iter().cloned().collect()
            }
            (ResourceType::Cluster | ResourceType::Endpoint, _) => {
                let sources = backends
                    .get(&rejection.name)
                    .into_iter()
                    .flat_map(|backend| &backend.sources);
                sources.map(ToString::to_string).collect()
            }
            (ResourceType::Listener | ResourceType::Secret, _) => tls_sources(proxy, rejection),
            (ResourceType::Extension, _) => security::sources(proxy, &rejection.name),
        };

        for source in sources {
            messages
                .entry(source)
                .or_insert_with(|| format!("the Envoy of {node} {rejection}"));
        }
    }

    messages
}

/// The backends of an Envoy by the names of their clusters.
fn backends(proxy: Proxy<'_>) -> BTreeMap<String, &Backend> {
    match proxy.role {
        Role::Ingress(gateway) => gateway
            .into_iter()
            .flat_map(|(_, gateway)| ingress::backends(gateway))
            .map(|(name, it)| (name, &**it))
            .collect(),
        Role::Waypoint(..) => proxy
            .ir
            .for_waypoints()
            .backends()
            .map(|it| (waypoint::cluster_name(&it.id), &**it))
            .collect(),
        Role::Sidecar(_) | Role::Standalone(_) => {
            let view = proxy.view();
            let external = view.external_ports().iter().flat_map(|port| &port.backends);
            let all = external.chain(view.backends()).chain(view.own_backends());
            all.flat_map(|backend| upstream::names(backend).map(move |name| (name, &**backend)))
                .collect()
        }
    }
}

/// The resources that define the left-out host of an ingress gateway, or the hosts with a rejected
/// certificate.
fn tls_sources(proxy: Proxy<'_>, rejection: &Rejection) -> Vec<String> {
    let Role::Ingress(Some((_, gateway))) = proxy.role else {
        return Vec::new();
    };

    let mut sources = Vec::new();
    for (number, port) in &gateway.listeners.tcp {
        let TcpPort::Tls(hosts) = port else { continue };
        let listener = ingress::listener_name(&gateway.listeners, *number);

        for (host, then) in hosts {
            let TlsHost::Terminate {
                certificates,
                source,
                ..
            } = then
            else {
                continue;
            };

            let is_left_out = rejection.part.as_ref() == Some(&format!("{listener}/{host}"));
            if is_left_out
                || certificates
                    .iter()
                    .any(|name| ingress::tls::secret_name(name) == rejection.name)
            {
                sources.push(source.to_string());
            }
        }
    }

    sources
}
