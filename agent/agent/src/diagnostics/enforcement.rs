//! Which proxy decides about a call to one endpoint, and what it decides.

use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;

use agent_ambient::{ConnectionPolicy, Hop};
use agent_data_plane::sidecars::MeshPeer;
use agent_data_plane::{GatewayConfig, ServicePortId};
use agent_ir::{Ir, WorkloadClass};
use agent_policy::{
    Call, Connection, Decision, Decrypted, Domain, Sent, TcpPort, TlsHost, USE_WAYPOINT, Verdict,
};
use federation_model::{AppProtocol, SpiffeId};

use super::request::ClientRequest;

/// What is known of a call, apart from the identity of its client.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Traffic<'a> {
    pub(super) request: Option<&'a ClientRequest>,
    pub(super) source: Option<IpAddr>,
    /// Whether the client sends another protocol than HTTP.
    pub(super) is_tcp: bool,
}

/// The decision, and the proxy that enforces it.
pub(super) fn decide(
    ir: &Ir,
    (id, app, endpoint): (&ServicePortId, AppProtocol, SocketAddr),
    client: Option<&SpiffeId>,
    traffic: Traffic<'_>,
) -> (Decision, Option<&'static str>) {
    let (config, own) = (&ir.federation, &ir.federation.trust_domain);
    let port = NonZeroU16::new(endpoint.port()).unwrap_or(id.port);
    let request = traffic.request.map(|request| request.to(&Domain::Cluster.host(&id.service), id.port));
    let call = |client, is_tcp: bool| Call {
        client,
        port,
        sent: if is_tcp || traffic.is_tcp {
            Sent::Tcp
        } else {
            request.as_ref().map_or(Sent::Any, Sent::Request)
        },
        connection: Connection {
            source: traffic.source,
            destination: Some(endpoint.ip()),
            server_name: None,
        },
    };
    // The Service of an ingress gateway has the name of its service account.
    if let Some(gateway) = ir.ingress(&id.service.to_string()) {
        let call = call(None, !gateway.listeners.tcp.get(&port).is_some_and(serves_http));
        return (ir.policies.get(&gateway.class).decide(own, call), Some("ingress"));
    }
    let remote = client.filter(|client| client.trust_domain() != own);
    if let Some(reason) = remote.and_then(|client| denied_by_gateway(config, id, &endpoint, client)) {
        return (decision(Verdict::Denied, &reason), Some("gateway"));
    }
    let Some(pod) = ir.pods.get(&endpoint.ip()) else {
        return match remote {
            Some(_) if config.ingress.get(id).is_some_and(|route| route.is_end_to_end(&endpoint)) => (
                decision(
                    Verdict::Depends,
                    "the workload or its standalone Envoy terminates mTLS and decides",
                ),
                None,
            ),
            Some(_) => (
                decision(Verdict::Allowed, "the service is exported, and no AuthorizationPolicy denies it"),
                Some("gateway"),
            ),
            None => (decision(Verdict::Allowed, "the pod has no sidecar, so no policy applies"), None),
        };
    };
    // A gateway that terminates mTLS sends plaintext to the pod.
    let is_terminated =
        remote.is_some() && config.ingress.get(id).is_some_and(|route| !route.is_end_to_end(&endpoint));
    let call = call(client.filter(|_| !is_terminated), app == AppProtocol::Tcp);
    decide_at_pod(ir, pod, call, app)
}

fn decide_at_pod(
    ir: &Ir,
    pod: &MeshPeer,
    call: Call<'_>,
    app: AppProtocol,
) -> (Decision, Option<&'static str>) {
    let (own, port) = (&ir.federation.trust_domain, call.port.get());
    let proxy = Some(if pod.is_ambient { "node proxy" } else { "sidecar" });
    let Some(namespace) = pod.id.namespace().and_then(|name| name.parse().ok()) else {
        return (decision(Verdict::Denied, "unknown pod"), proxy);
    };
    if call.is_plaintext(own) && pod.required.contains(port) {
        return (decision(Verdict::Denied, "a PeerAuthentication requires mTLS"), proxy);
    }
    let is_ready =
        ir.waypoint(&namespace, &pod.labels).is_some_and(|waypoint| !waypoint.endpoints.is_empty());
    let policies = ir.policies.get(&WorkloadClass::Pods(namespace, Some(pod.labels.clone())));
    match (pod.is_ambient, pod.labels.get(USE_WAYPOINT), call.sent) {
        (false, ..) | (_, Some(_), Sent::Tcp) => (policies.decide(own, call), proxy),
        (_, Some(_), _) if is_ready => (policies.decide(own, call), Some("waypoint")),
        (_, Some(name), _) => {
            (decision(Verdict::Denied, &format!("the waypoint {name} has no ready pod")), proxy)
        }
        (_, None, _) => {
            let tcp_ports = (app == AppProtocol::Tcp).then_some(port).into_iter().collect();
            (
                ConnectionPolicy::new(&policies, pod.required.clone(), tcp_ports).decide(
                    own,
                    call,
                    Hop::Direct,
                ),
                proxy,
            )
        }
    }
}

fn decision(verdict: Verdict, reason: &str) -> Decision {
    Decision { verdict, reason: reason.to_owned() }
}

fn serves_http(port: &TcpPort) -> bool {
    match port {
        TcpPort::Http(_) => true,
        TcpPort::Tcp(_) => false,
        TcpPort::Tls(hosts) => {
            hosts.values().any(|host| matches!(host, TlsHost::Terminate { then: Decrypted::Http(_), .. }))
        }
    }
}

/// Why the east-west gateway denies a client of another cluster.
fn denied_by_gateway(
    config: &GatewayConfig,
    id: &ServicePortId,
    endpoint: &SocketAddr,
    client: &SpiffeId,
) -> Option<String> {
    match (config.cluster_domains.get(client.trust_domain()), config.ingress.get(id)) {
        (None, _) => Some(format!("no cluster has the trust domain {}", client.trust_domain())),
        (Some(cluster), Some(route)) if route.scope.includes(&config.cluster, cluster) => {
            let is_allowed =
                route.is_end_to_end(endpoint) || route.clients.allow(client, &config.trust_domain);
            (!is_allowed).then(|| "AuthorizationPolicies do not allow it at the gateway".to_owned())
        }
        (Some(cluster), _) => Some(format!("the service is not exported to {cluster}")),
    }
}
