//! The clients and ports that lose access because they avoided a policy in release 0.5. Pure.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::num::NonZeroU16;

use agent_ir::{Ir, Workload};
use agent_policy::{
    Call, Client, Connection, Domain, EffectivePolicies, PolicyTarget, Sent, TlsMode, Verdict,
    is_complete,
};
use agent_translate::cluster::{MeshPort, MeshService};
use federation_model::{AppProtocol, ServiceId};

use super::cluster_state::ClusterState;
use super::losses::{Loss, list_clients, loss};

const CONFINED: &str = "the ambient pods of this workload no longer reach external services, \
    because of REGISTRY_ONLY; give them a sidecar, or list the addresses in the annotation \
    isthmus.dev/exclude-outbound-ips";

/// A pod with a sidecar or in ambient mode, at one of its ports.
struct Server<'a> {
    pod: &'a Workload,
    port: NonZeroU16,
    policies: EffectivePolicies,
}

pub(super) fn find(state: &ClusterState) -> Vec<Loss> {
    if !state.settings.has_proxies() {
        return Vec::new();
    }
    let Some(translation) = state.translate() else {
        return Vec::new();
    };

    let ir = &*translation.ir;
    let has_node_proxies = state.settings.node_namespace.is_some();
    let mut losses = Vec::new();
    for (id, service) in translation.mesh.services.iter() {
        let mut descriptions = BTreeSet::new();
        for port in &service.ports {
            if let Some(server) = first_server(ir, port) {
                descriptions.extend(other_protocols(port, &server));
                descriptions.extend(denied_pods(ir, &server));
            }
        }
        for port in &service.udp {
            descriptions.extend(datagrams(ir, port, has_node_proxies));
        }
        descriptions.extend(plaintext_endpoints(ir, id, service));
        losses.extend(descriptions.into_iter().map(|text| loss(id, text, false)));
    }

    for workload in confined_workloads(ir) {
        losses.push(loss(&workload, CONFINED.to_owned(), false));
    }
    losses
}

/// The ambient workloads to which `REGISTRY_ONLY` now applies. They need not have a Service.
fn confined_workloads(ir: &Ir) -> BTreeSet<ServiceId> {
    let mut workloads = BTreeSet::new();
    for pod in ir.workloads.iter() {
        if is_ambient(pod)
            && ir.confines_ambient_pod(pod)
            && let Ok(name) = pod.info.name.replace('.', "-").parse()
        {
            let namespace = pod.namespace.clone();
            workloads.insert(ServiceId { namespace, name });
        }
    }
    workloads
}

fn is_ambient(pod: &Workload) -> bool {
    pod.network.as_ref().is_some_and(|it| it.is_redirected())
}

fn has_proxy(pod: &Workload) -> bool {
    pod.mode.has_proxy() || is_ambient(pod)
}

fn first_server<'a>(ir: &'a Ir, port: &MeshPort) -> Option<Server<'a>> {
    port.endpoints.iter().find_map(|endpoint| {
        let pod = ir.workloads.at(endpoint.ip()).filter(|it| has_proxy(it))?;
        let target = PolicyTarget::Pod(Some(&pod.labels));
        Some(Server {
            pod,
            port: NonZeroU16::new(endpoint.port())?,
            policies: ir.policies.all.effective(&pod.namespace, target),
        })
    })
}

fn other_protocols(port: &MeshPort, server: &Server<'_>) -> Option<String> {
    let policy = server.policies.http_policy()?;
    if port.app != AppProtocol::Undeclared {
        return None;
    }

    Some(format!(
        "port {} accepts only HTTP, because of the {policy}; if it serves another protocol or its \
         own TLS, set its appProtocol to tcp",
        port.port
    ))
}

/// The pods without a proxy that a policy now recognizes by their address.
fn denied_pods(ir: &Ir, server: &Server<'_>) -> Option<String> {
    if server.pod.mtls_required.contains(server.port.get()) {
        return None;
    }

    let mut denied = BTreeSet::new();
    for client in ir.workloads.iter().filter(|pod| !has_proxy(pod)) {
        let mut addresses = client.addresses.iter().copied();
        let Some(source) = addresses.find(|it| server.policies.http.names_pod_at(*it)) else {
            continue;
        };

        let call = Call {
            client: None,
            port: server.port,
            sent: Sent::Any,
            connection: Connection {
                source: Some(source),
                ..Connection::default()
            },
        };
        if server
            .policies
            .decide(&ir.trust().trust_domain, call)
            .verdict
            != Verdict::Allowed
        {
            denied.insert(format!("{}/{}", client.namespace, client.info.name));
        }
    }

    if denied.is_empty() {
        return None;
    }
    Some(format!(
        "its AuthorizationPolicies now also restrict these clients without a proxy: {}; to keep \
         their access, stop naming them",
        list_clients(&denied)
    ))
}

fn datagrams(ir: &Ir, port: &MeshPort, has_node_proxies: bool) -> Option<String> {
    let server = first_server(ir, port)?;
    let own = &ir.trust().trust_domain;
    if is_complete(&server.policies.tcp.plaintext_sources(own, server.port)) {
        return None;
    }

    let clients = if has_node_proxies {
        "local clients"
    } else {
        "local clients of its import"
    };
    Some(format!(
        "AuthorizationPolicies now apply to the datagrams of {clients} to port {}, as to plaintext \
         connections; allow the port or the addresses of the clients",
        port.port
    ))
}

fn plaintext_endpoints(ir: &Ir, id: &ServiceId, service: &MeshService) -> Option<String> {
    let is_plain = |it: &SocketAddr| !ir.workloads.at(it.ip()).is_some_and(|pod| has_proxy(pod));
    let mut endpoints = service.ports.iter().flat_map(|port| &port.endpoints);
    let has_plain_endpoint = endpoints.any(is_plain);

    let view = ir.for_client(Client::UNKNOWN);
    let ports = ir.catalog.ports_of(id);
    for port in ports.filter(|it| it.domain == Domain::Cluster) {
        match view.backend(&port).and_then(|it| it.policy.tls.as_ref()) {
            Some(TlsMode::Mesh) if has_plain_endpoint => {
                return Some(
                    "clients with a proxy no longer reach its endpoints without one, because its \
                     DestinationRule has ISTIO_MUTUAL; remove that mode, or give each pod a proxy"
                        .to_owned(),
                );
            }
            Some(TlsMode::Server(_)) if ir.workloads.iter().any(|pod| is_ambient(pod)) => {
                return Some(
                    "ambient clients no longer reach it, because its DestinationRule originates \
                     TLS; give them a sidecar, or let them use TLS themselves and remove the mode"
                        .to_owned(),
                );
            }
            _ => {}
        }
    }
    None
}
