//! Which proxy decides about a call to one endpoint, and what it decides.

use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;

use agent_ambient::{Federation, Hop, Member};
use agent_data_plane::{Admission, Denial, ExportedPort, ServicePortId};
use agent_ir::{Ir, Workload};
use agent_policy::{
    Call, Connection, Decision, Decrypted, Domain, Sent, TcpPort, TlsHost, Verdict,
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
    let trust = ir.trust();
    let export = export_of(ir, id, endpoint);
    let own = &trust.trust_domain;
    let port = NonZeroU16::new(endpoint.port()).unwrap_or(id.port);
    let request = traffic.request.map(|request| {
        request.to(
            &Domain::Cluster.host(&id.service, ir.cluster_domain()),
            id.port,
        )
    });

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
            serial: None,
        },
    };

    // The Service of an ingress gateway has the name of its service account.
    if let Some(gateway) = ir.ingress(&id.service.to_string()) {
        let is_http = gateway.listeners.tcp.get(&port).is_some_and(serves_http);
        let policies = ir.policies.get(&gateway.class);
        return (policies.decide(own, call(None, !is_http)), Some("ingress"));
    }

    let remote = client.filter(|client| client.trust_domain() != own);
    let is_end_to_end = export.is_some_and(|export| export.is_end_to_end(&endpoint));
    if let Some(client) = remote
        && let Some(denial) = denial_at_gateway(ir, export, client, is_end_to_end)
    {
        return (denial, Some("gateway"));
    }

    let Some(pod) = ir.workloads.peer(endpoint.ip()) else {
        let is_closed =
            export.is_some_and(|it| !it.clients.allow_all() && !it.endpoints.contains(&endpoint));
        if remote.is_some() && is_end_to_end && is_closed {
            let reason =
                "AuthorizationPolicies apply, but EndToEnd hides the client from the gateway";
            return (decision(Verdict::Denied, reason), Some("gateway"));
        }
        return decide_without_proxy(remote.is_some(), is_end_to_end);
    };

    // A gateway that terminates mTLS sends plaintext to the pod.
    let client = if remote.is_some() && !is_end_to_end {
        None
    } else {
        client
    };
    decide_at_pod(ir, pod, id, call(client, app == AppProtocol::Tcp))
}

/// The denial of a client of another cluster by a port that has no ready endpoint.
pub(super) fn decide_without_endpoints(
    ir: &Ir,
    id: &ServicePortId,
    client: Option<&SpiffeId>,
) -> Option<Decision> {
    let client = client.filter(|client| *client.trust_domain() != ir.trust().trust_domain)?;
    let export = ir.clusterset.exports.get(id);
    denial_at_gateway(ir, export, client, export.is_some_and(|it| it.end_to_end))
}

/// The export of the port, or else of the single pod of a headless Service.
fn export_of<'a>(ir: &'a Ir, id: &ServicePortId, endpoint: SocketAddr) -> Option<&'a ExportedPort> {
    let of_pod = ir.pod_exports.get(&endpoint.ip()).into_iter().flatten();
    let of_port = of_pod.filter(|(_, ports)| ports.contains(&endpoint.port()));
    let mut ids = [id].into_iter().chain(of_port.map(|(id, _)| id));
    ids.find_map(|id| ir.clusterset.exports.get(id))
}

/// `None` if the east-west gateway admits this client of another cluster.
fn denial_at_gateway(
    ir: &Ir,
    export: Option<&ExportedPort>,
    client: &SpiffeId,
    is_end_to_end: bool,
) -> Option<Decision> {
    let trust = ir.trust();
    let admission = match export {
        Some(export) if !is_end_to_end => export.authorize(trust, client),
        _ => trust.admit(Admission {
            client: Some(client),
            scope: export.map(|export| &export.scope),
            ..Admission::default()
        }),
    };

    let denial = admission.err()?;
    let mut reason = denial.to_string();
    if let (Denial::GatewayPolicy, Some(export)) = (denial, export)
        && let Some(policies) = export.clients.denying_policies(client, &trust.trust_domain)
    {
        reason = format!("{reason}: {policies}");
    }
    Some(decision(Verdict::Denied, &reason))
}

/// The decision for an endpoint that has neither a sidecar nor a node proxy.
fn decide_without_proxy(
    is_remote_client: bool,
    is_end_to_end: bool,
) -> (Decision, Option<&'static str>) {
    if !is_remote_client {
        let reason = "the pod has no sidecar, so no policy applies";
        (decision(Verdict::Allowed, reason), None)
    } else if is_end_to_end {
        let reason = "the workload or its standalone Envoy terminates mTLS and decides";
        (decision(Verdict::Depends, reason), None)
    } else {
        let reason = "the service is exported, and no AuthorizationPolicy denies it";
        (decision(Verdict::Allowed, reason), Some("gateway"))
    }
}

fn decide_at_pod(
    ir: &Ir,
    pod: &Workload,
    service: &ServicePortId,
    call: Call<'_>,
) -> (Decision, Option<&'static str>) {
    let checks = ir.checks(pod);
    let Some(member) = Member::new(ir, pod) else {
        return (checks.decide(Some(service), call), Some("sidecar"));
    };

    let federation = Federation {
        trust: checks.trust.clone(),
        exports: checks.exports.clone(),
    };

    let hop = if matches!(call.sent, Sent::Tcp) {
        Hop::NotHttp
    } else {
        Hop::ToWaypoint
    };

    let at_node = member.checks(&federation, hop).decide(Some(service), call);

    match &member.waypoint {
        Some(waypoint) if hop == Hop::ToWaypoint && at_node.verdict == Verdict::Allowed => {
            if waypoint.route.port.groups.is_empty() {
                return (
                    decision(
                        Verdict::Denied,
                        &format!("the waypoint {} has no ready pod", waypoint.name),
                    ),
                    Some("node proxy"),
                );
            }

            (checks.decide(Some(service), call), Some("waypoint"))
        }
        _ => (at_node, Some("node proxy")),
    }
}

fn decision(verdict: Verdict, reason: &str) -> Decision {
    Decision {
        verdict,
        reason: reason.to_owned(),
    }
}

fn serves_http(port: &TcpPort) -> bool {
    match port {
        TcpPort::Http(_) => true,
        TcpPort::Tcp(_) => false,
        TcpPort::Tls(hosts) => hosts.values().any(|host| {
            matches!(
                host,
                TlsHost::Terminate {
                    then: Decrypted::Http(_),
                    ..
                }
            )
        }),
    }
}
