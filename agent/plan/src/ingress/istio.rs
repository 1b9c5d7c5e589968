//! Istio Gateways: what their Envoys accept.
//!
//! In Istio, a Gateway selects pods that a user has installed. Here, the agent runs the Envoys for each selector, in the system
//! namespace.
//!
//! Reading order: [`servers`] → `bindings` (VirtualServices at a Gateway) → `hosts` → `streams`; `certificates`.

mod bindings;
mod certificates;
mod hosts;
pub(crate) mod servers;
mod streams;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_objects::{LocalObjects, ObjectKey, ServerKind};
use agent_policy::{Decrypted, Hostname, Ingress, TcpPort, TlsHost};
use federation_model::Namespace;

pub use self::certificates::references;

use self::bindings::Binding;
use self::certificates::Certificates;
use self::servers::PlannedServer;
use super::PlannedGateway;
use super::contents::Contents;
use crate::mesh::RouteFinding;

/// The Envoys for Istio's Gateways.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct IstioGateways {
    /// By the system namespace, and the selector as in `istio=ingressgateway`. No Kubernetes object has such a name.
    pub envoys: BTreeMap<ObjectKey, PlannedGateway>,
    /// Certificates that are missing or invalid.
    pub problems: Vec<RouteFinding>,
}

/// A server with the VirtualServices of its Gateway.
#[derive(Debug, Clone, Copy)]
struct Bound<'a> {
    server: &'a PlannedServer<'a>,
    bindings: &'a [Binding<'a>],
}

/// Plans the Envoys of all Gateways. `root` is the root namespace.
pub fn plan(objects: &LocalObjects, contents: &Contents, root: &Namespace) -> IstioGateways {
    let mut planned = IstioGateways::default();
    let bindings = objects.istio_gateways.keys().map(|key| (key, bindings::of_gateway(key, objects, root)));
    let bindings: BTreeMap<_, _> = bindings.collect();
    for (selector, servers) in servers::by_selector(&objects.istio_gateways) {
        let mut certificates = Certificates::new(contents, objects, root);
        let mut ports: BTreeMap<NonZeroU16, Vec<Bound<'_>>> = BTreeMap::new();
        for server in servers.iter().filter(|server| server.conflict.is_none()) {
            let bindings = bindings.get(server.gateway).map(Vec::as_slice).unwrap_or_default();
            ports.entry(server.server.port).or_default().push(Bound { server, bindings });
        }
        let tcp = ports.iter().map(|(port, servers)| (*port, tcp_port(*port, servers, &mut certificates)));
        let tcp = tcp.collect();
        let ingress = Ingress { tcp, certificates: certificates.used, ..Ingress::default() };
        planned.problems.extend(certificates.problems);
        let key = ObjectKey { namespace: root.as_str().into(), name: selector.into() };
        let (ingress, services) = (Arc::new(ingress), BTreeSet::new());
        planned.envoys.insert(key, PlannedGateway { object: None, ingress, services });
    }
    planned
}

fn tcp_port(port: NonZeroU16, servers: &[Bound<'_>], certificates: &mut Certificates<'_>) -> TcpPort {
    match servers.first().map(|first| &first.server.server.kind) {
        Some(ServerKind::Http { .. }) => TcpPort::Http(hosts::of_servers(servers, port)),
        Some(ServerKind::Tcp) | None => TcpPort::Tcp(streams::tcp(servers, port, None)),
        _ => {
            let hosts = servers.iter().flat_map(|bound| tls_hosts(port, *bound, servers, certificates));
            TcpPort::Tls(hosts.collect())
        }
    }
}

/// What happens to the TLS connections of a server. `all` are those of the port.
fn tls_hosts(
    port: NonZeroU16,
    bound: Bound<'_>,
    all: &[Bound<'_>],
    certificates: &mut Certificates<'_>,
) -> BTreeMap<Hostname, TlsHost> {
    let only = std::slice::from_ref(&bound);
    let (tls, http) = match &bound.server.server.kind {
        ServerKind::Https(tls) => (tls, Some(hosts::of_servers(only, port))),
        ServerKind::Tls(tls) => (tls, None),
        _ => return streams::passthrough(bound, port, all),
    };
    // The name that the client sends (SNI) limits the hosts that it can request on the connection.
    let then = |sni: &Hostname| match &http {
        Some(hosts) => {
            let hosts = hosts.iter().filter(|(host, _)| sni.covers(host));
            Decrypted::Http(hosts.map(|(host, rules)| (host.clone(), Arc::clone(rules))).collect())
        }
        None => Decrypted::Tcp(streams::tcp(only, port, Some(sni))),
    };
    let (names, clients) = certificates.of_server(bound.server, tls);
    let terminate = |host: &Hostname| TlsHost::Terminate {
        certificates: names.clone(),
        clients: clients.clone(),
        min_version: tls.min_version,
        then: then(host),
    };
    let hosts = bound.server.server.hosts.iter().map(|host| &host.name);
    hosts.map(|host| (host.clone(), terminate(host))).collect()
}

#[cfg(test)]
mod tests;
