//! Istio Gateways: what their Envoys accept.
//!
//! Reading order: `workloads` (the pods that a Gateway can select) → [`servers`] → `bindings`
//! (VirtualServices at a Gateway) → `hosts` → `streams`; `certificates`; [`default_ports`].

mod bindings;
mod certificates;
pub(super) mod default_ports;
mod hosts;
pub(crate) mod servers;
mod streams;
mod workloads;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_objects::source_state::{Problem, Reason, Severity};
use agent_objects::{FieldPath, IstioGateway, Kind, LocalObjects, ObjectKey, ServerKind};
use agent_policy::{Client, Decrypted, Hostname, Ingress, Semantics, Source, TcpPort, TlsHost};
use federation_model::Namespace;

use self::bindings::Binding;
use self::certificates::Certificates;
use self::servers::PlannedServer;
use super::PlannedGateway;
use super::contents::Contents;
use crate::MeshSettings;

pub(super) use self::certificates::references;
pub(crate) use self::workloads::is_shared;
pub use self::workloads::{GatewayWorkload, workloads};

/// The Envoys for Istio's Gateways.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct IstioGateways {
    /// By their namespace, and a name that no Kubernetes object can have.
    pub envoys: BTreeMap<ObjectKey, PlannedGateway>,
    /// Missing certificates and pods, and conflicts between Gateways with different selectors.
    pub problems: Vec<Problem>,
}

/// A server with the VirtualServices of its Gateway.
#[derive(Debug, Clone, Copy)]
struct Bound<'a> {
    server: &'a PlannedServer<'a>,
    bindings: &'a [Binding<'a>],
    /// What the conditions of rules on their client apply to.
    pods: Client<'a>,
}

/// Plans the Envoys of all Gateways.
pub fn plan(
    objects: &LocalObjects,
    contents: &Contents,
    workloads: &[GatewayWorkload],
    settings: &MeshSettings,
) -> IstioGateways {
    let mut planned = IstioGateways::default();
    let mut unserved: BTreeSet<_> = objects.istio_gateways.keys().collect();

    // The checks of routing resources report these.
    let known: Vec<_> = servers::by_selector(&objects.istio_gateways, settings)
        .filter_map(|server| server.finding())
        .collect();
    for workload in workloads {
        for (key, _) in workload.gateways(objects) {
            unserved.remove(key);
        }

        let (ingress, problems) = plan_workload(workload, objects, contents, settings);
        for finding in problems {
            if !known.contains(&finding) && !planned.problems.contains(&finding) {
                planned.problems.push(finding);
            }
        }

        planned
            .envoys
            .insert(workload.key.clone(), workload.planned.clone().with(ingress));
    }

    planned
        .problems
        .extend(unserved.into_iter().map(selects_nothing));
    planned
}

/// The listeners of one gateway workload, and the problems of its servers.
fn plan_workload(
    workload: &GatewayWorkload,
    objects: &LocalObjects,
    contents: &Contents,
    settings: &MeshSettings,
) -> (Ingress, Vec<Problem>) {
    let semantics = settings.semantics;
    let namespace: Option<Namespace> = workload.key.namespace.parse().ok();

    // Clients of a gateway have no pod in the mesh. Istio applies such conditions to the
    // gateway itself.
    let own = Client {
        namespace: namespace.as_ref(),
        labels: workload.planned.target.labels(),
    };

    let pods = if semantics.gateways().matches_sources_on_gateway {
        own
    } else {
        Client::UNKNOWN
    };

    let bindings = workload.gateways(objects).map(|(key, _)| {
        (
            key,
            bindings::of_gateway(key, objects, &workload.key.namespace, settings),
        )
    });

    let bindings: BTreeMap<_, _> = bindings.collect();
    let servers = servers::plan(workload.gateways(objects).collect(), |port| {
        workload.target_port(port)
    });

    let mut listeners: BTreeMap<NonZeroU16, Listener<'_>> = BTreeMap::new();
    for server in servers.iter().filter(|server| server.conflict.is_none()) {
        let port = server.server.port;
        let bindings = bindings
            .get(server.gateway)
            .map(Vec::as_slice)
            .unwrap_or_default();

        listeners
            .entry(workload.target_port(port))
            .or_insert_with(|| Listener {
                port,
                servers: Vec::new(),
            })
            .servers
            .push(Bound {
                server,
                bindings,
                pods,
            });
    }

    let mut certificates = Certificates::new(contents, objects, workload, settings);
    let mut ingress = Ingress {
        tcp: listeners
            .values()
            .map(|Listener { port, servers }| {
                (
                    *port,
                    tcp_port(*port, servers, &mut certificates, semantics),
                )
            })
            .collect(),
        certificates: certificates.used,
        target_ports: workload.target_ports.clone(),
        topology: workload.topology,
        ..Ingress::default()
    };

    if semantics.gateways().shares_routes_between_servers {
        for listener in listeners.values() {
            share_routes(&mut ingress, listener);
        }
    }

    let conflicts = servers.iter().filter_map(PlannedServer::finding);
    (ingress, conflicts.chain(certificates.problems).collect())
}

/// The servers for one port of the pods.
struct Listener<'a> {
    /// The port that the first server names.
    port: NonZeroU16,
    servers: Vec<Bound<'a>>,
}

fn share_routes(ingress: &mut Ingress, Listener { port, servers }: &Listener<'_>) {
    ingress
        .shared_routes
        .insert(*port, servers.iter().filter_map(shared_hosts).collect());

    // The servers of a port share their filters, so the oldest one decides.
    if servers
        .first()
        .is_some_and(|first| first.server.server.is_grpc_web)
    {
        ingress.grpc_web.insert(*port);
    }
}

fn selects_nothing(key: &ObjectKey) -> Problem {
    let message = "selects no gateway pod of Isthmus: inject a Deployment with these labels, or \
                   add one to the chart value ingress.gateways";
    Problem::in_field(
        Severity::Warning,
        Reason::SelectsNothing,
        &IstioGateway::RESOURCE,
        key.clone(),
        FieldPath::of(&["spec", "selector"]),
        message.to_owned(),
    )
}

/// The hosts of a server for HTTP over TLS.
fn shared_hosts(bound: &Bound<'_>) -> Option<Vec<Hostname>> {
    let server = bound.server.server;
    let hosts: BTreeSet<&Hostname> = server.hosts.iter().map(|host| &host.name).collect();

    if matches!(
        server.kind,
        ServerKind::Https(_) | ServerKind::Mesh { is_http: true }
    ) {
        Some(hosts.into_iter().cloned().collect())
    } else {
        None
    }
}

fn tcp_port(
    port: NonZeroU16,
    servers: &[Bound<'_>],
    certificates: &mut Certificates<'_>,
    semantics: Semantics,
) -> TcpPort {
    match servers.first().map(|first| &first.server.server.kind) {
        Some(ServerKind::Http { .. }) => TcpPort::Http(hosts::of_servers(servers, port, semantics)),
        Some(ServerKind::Tcp) | None => TcpPort::Tcp(streams::tcp(servers, port, None)),
        _ => {
            let hosts = servers
                .iter()
                .flat_map(|bound| tls_hosts(port, *bound, servers, certificates, semantics));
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
    semantics: Semantics,
) -> BTreeMap<Hostname, TlsHost> {
    let only = std::slice::from_ref(&bound);
    let (tls, http) = match &bound.server.server.kind {
        ServerKind::Https(tls) => (Some(tls), Some(hosts::of_servers(only, port, semantics))),
        ServerKind::Tls(tls) => (Some(tls), None),
        ServerKind::Mesh { is_http } => (
            None,
            is_http.then(|| hosts::of_servers(only, port, semantics)),
        ),
        _ => return streams::passthrough(bound, port, all),
    };

    // Each name that a client can send (SNI) has the hosts below it, unless it is the fixed name
    // that a sidecar sends. With Istio's semantics, `shared_hosts` combines them.
    let has_all_hosts = tls.is_none() && !semantics.gateways().shares_routes_between_servers;

    let then = |sni: &Hostname| match &http {
        Some(hosts) => {
            let hosts = hosts
                .iter()
                .filter(|(host, _)| has_all_hosts || sni.covers(host));
            Decrypted::Http(
                hosts
                    .map(|(host, rules)| (host.clone(), Arc::clone(rules)))
                    .collect(),
            )
        }
        None => Decrypted::Tcp(streams::tcp(only, port, Some(sni))),
    };

    let hosts = bound.server.server.hosts.iter().map(|host| &host.name);
    let Some(tls) = tls else {
        return hosts
            .map(|host| (host.clone(), TlsHost::Mesh(then(host))))
            .collect();
    };

    let (names, clients) = certificates.of_server(bound.server, tls);
    let terminate = |host: &Hostname| TlsHost::Terminate {
        source: Source::new("Gateway", bound.server.gateway),
        certificates: names.clone(),
        clients: clients.clone(),
        options: tls.options.clone(),
        then: then(host),
    };
    hosts.map(|host| (host.clone(), terminate(host))).collect()
}

#[cfg(test)]
mod tests;
