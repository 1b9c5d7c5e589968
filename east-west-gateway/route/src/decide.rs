//! Decides what to do with a connection from another cluster: first by its ClientHello, then by the identity of the
//! client.
//!
//! An unauthenticated client must not learn which services exist, except for end-to-end services, whose own proxies
//! answer. `Terminate` and `Refuse` therefore lead to the same handshake, and the gateway rejects the client only
//! after it.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use federation_model::data_plane::{GatewayConfig, IngressRoute, ServicePortId};
use federation_model::ids::ClusterId;
use federation_model::spiffe_id::SpiffeId;

use crate::client_hello::{ClientHello, TlsVersion};
use crate::refusal::RefusalReason;
use crate::sni;

/// The ALPN protocol between gateways: HTTP/2, in which each connection is a `CONNECT` request.
pub const TUNNEL_ALPN: &str = "isthmus/3";

/// The ALPN protocol between gateways if one of them has an older release. It is like `istio` with a preamble: the client
/// gateway sends the [`ClientKey`](crate::ClientKey) in eight bytes, and the server gateway answers in one byte whether it
/// reached an endpoint. Without one it has forwarded nothing, so that the call can be retried elsewhere.
pub const GATEWAY_ALPN: &str = "isthmus/2";

/// ALPN protocols accepted from mesh clients: ours and those of Istio's gateways (`allIstioMtlsALPNs`), by
/// preference.
pub const MESH_ALPN: [&str; 6] =
    [GATEWAY_ALPN, "istio", "istio-peer-exchange", "istio-http/1.0", "istio-http/1.1", "istio-h2"];

/// The server name for health checks between gateways. No service has it.
pub const PROBE_NAME: &str = "probe.isthmus.internal";

/// What to do with a connection, by its ClientHello.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision<'a> {
    /// Forward the bytes. The endpoint terminates TLS and authorizes the client.
    Relay {
        /// The requested service port.
        target: ServicePortId,
        /// Ready endpoints; may be empty.
        endpoints: &'a BTreeSet<SocketAddr>,
    },
    /// Terminate TLS, then call [`authorize`] with the client's identity.
    Terminate {
        /// The requested service port.
        target: ServicePortId,
        /// The requested part of its endpoints; empty for all.
        subset: String,
    },
    /// Terminate TLS, then call [`authorize_probe`] with the client's identity.
    Probe,
    /// Terminate TLS, then reject every client.
    Refuse(RefusalReason),
}

/// An authorized call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route<'a> {
    /// The cluster of the client.
    pub cluster: &'a ClusterId,
    /// The service port.
    pub service: &'a IngressRoute,
}

/// Decides by the ClientHello.
pub fn decide<'a>(config: &'a GatewayConfig, hello: &ClientHello) -> Decision<'a> {
    let name = match requested_name(hello) {
        Err(reason) => return Decision::Refuse(reason),
        Ok(PROBE_NAME) => return Decision::Probe,
        Ok(name) => name,
    };
    match named_route(config, name) {
        Err(reason) => Decision::Refuse(reason),
        Ok(NamedRoute { target, endpoints, is_end_to_end: true, .. }) => {
            Decision::Relay { target, endpoints }
        }
        Ok(NamedRoute { target, subset, .. }) => Decision::Terminate { target, subset },
    }
}

/// The server name, if TLS version and ALPN are acceptable.
fn requested_name(hello: &ClientHello) -> Result<&str, RefusalReason> {
    if hello.tls_version == TlsVersion::Unsupported {
        return Err(RefusalReason::OldVersion);
    }
    let name = hello.server_name.as_deref().ok_or(RefusalReason::NoSni)?;
    if offers_mesh_alpn(hello) { Ok(name) } else { Err(RefusalReason::WrongAlpn) }
}

/// What a client asks for.
struct NamedRoute<'a> {
    target: ServicePortId,
    subset: String,
    endpoints: &'a BTreeSet<SocketAddr>,
    is_end_to_end: bool,
}

fn named_route<'a>(config: &'a GatewayConfig, name: &str) -> Result<NamedRoute<'a>, RefusalReason> {
    let (target, subset) = sni::parse(name)?;
    let route = config.ingress.get(&target).ok_or(RefusalReason::UnknownName)?;
    if route.end_to_end && !route.scope.includes_others(&config.cluster) {
        return Err(RefusalReason::NotExportedToCaller);
    }
    let endpoints = route.endpoints_of(&subset).ok_or(RefusalReason::UnknownSubset)?;
    Ok(NamedRoute { target, subset, endpoints, is_end_to_end: route.end_to_end })
}

/// Whether the client offers a supported ALPN protocol.
pub fn offers_mesh_alpn(hello: &ClientHello) -> bool {
    MESH_ALPN.iter().any(|known| offers(hello, known))
}

/// Whether the client is a gateway that supports sessions.
pub fn offers_session(hello: &ClientHello) -> bool {
    offers(hello, TUNNEL_ALPN)
}

fn offers(hello: &ClientHello, protocol: &str) -> bool {
    hello.alpn.iter().any(|offered| **offered == *protocol.as_bytes())
}

/// Authorizes a client by its cluster, which follows from the trust domain of its verified certificate. All errors
/// are hidden reasons ([`RefusalReason::is_hidden`]).
pub fn authorize<'a>(
    config: &'a GatewayConfig,
    target: &ServicePortId,
    caller: &SpiffeId,
) -> Result<Route<'a>, RefusalReason> {
    authorize_route(config, config.ingress.get(target), caller)
}

/// The same for UDP.
pub fn authorize_datagrams<'a>(
    config: &'a GatewayConfig,
    target: &ServicePortId,
    caller: &SpiffeId,
) -> Result<Route<'a>, RefusalReason> {
    authorize_route(config, config.udp_ingress.get(target), caller)
}

fn authorize_route<'a>(
    config: &'a GatewayConfig,
    route: Option<&'a IngressRoute>,
    caller: &SpiffeId,
) -> Result<Route<'a>, RefusalReason> {
    let cluster = authorize_session(config, caller)?;
    let route = route.ok_or(RefusalReason::UnknownName)?;
    if !route.scope.includes(&config.cluster, cluster) {
        return Err(RefusalReason::NotExportedToCaller);
    }
    if !route.clients.allow(caller, &config.trust_domain) {
        return Err(RefusalReason::PolicyDenied);
    }
    Ok(Route { cluster, service: route })
}

/// Authorizes a session, in which each connection is authorized by [`authorize`]. Returns the cluster of the client. All errors are
/// hidden reasons.
pub fn authorize_session<'a>(
    config: &'a GatewayConfig,
    caller: &SpiffeId,
) -> Result<&'a ClusterId, RefusalReason> {
    let cluster =
        config.cluster_domains.get(caller.trust_domain()).ok_or(RefusalReason::UnknownCallerDomain)?;
    if caller.namespace().is_none() && !caller.is_gateway() {
        return Err(RefusalReason::NotAWorkload);
    }
    Ok(cluster)
}

/// Authorizes a health check. Only gateways of the clusterset may send them. All errors are hidden reasons.
pub fn authorize_probe(config: &GatewayConfig, caller: &SpiffeId) -> Result<(), RefusalReason> {
    if !config.cluster_domains.contains_key(caller.trust_domain()) {
        return Err(RefusalReason::UnknownCallerDomain);
    }
    if caller.is_gateway() { Ok(()) } else { Err(RefusalReason::UnknownName) }
}

/// Whether a forwarded connection to `target` is still allowed by a new configuration. It stays open if the gateway begins to
/// terminate mTLS, because its endpoint has authorized it.
pub fn check_relayed(config: &GatewayConfig, target: &ServicePortId) -> Result<(), RefusalReason> {
    match config.ingress.get(target) {
        None => Err(RefusalReason::UnknownName),
        Some(route) if route.scope.includes_others(&config.cluster) => Ok(()),
        Some(_) => Err(RefusalReason::NotExportedToCaller),
    }
}

#[cfg(test)]
mod tests;
