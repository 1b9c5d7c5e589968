//! Decides what to do with a connection from another cluster: first by its ClientHello, then by the
//! identity of the client.
//!
//! An unauthenticated client must not learn which services exist, except for services with
//! end-to-end endpoints, whose own proxies answer. `Terminate` and `Refuse` therefore lead to the
//! same handshake, and the gateway rejects the client only after it.

use std::net::SocketAddr;

use agent_data_plane::{
    ClusterTag, Denial, ExportedPort, GatewayConfig, SNI_PREFIX, ServicePortId,
};
use federation_model::ids::ClusterId;
use federation_model::spiffe_id::SpiffeId;

use crate::client_hello::{ClientHello, TlsVersion};
use crate::client_key::ClientKey;
use crate::pick::{Choice, MAX_ATTEMPTS};
use crate::refusal::RefusalReason;
use crate::select::Candidates;
use crate::sni;

/// The ALPN protocol between gateways: HTTP/2, in which each connection is a `CONNECT` request.
pub const TUNNEL_ALPN: &str = "isthmus/3";

/// The ALPN protocol of a single connection with a preamble. Node proxies use it with east-west
/// gateways in both directions, and with each other outside of sessions.
pub const PREAMBLE_ALPN: &str = "isthmus/2";

/// A further ALPN protocol, which no server selects. It says that the client is a gateway behind an
/// HTTP proxy.
pub const PROXIED_ALPN: &str = "isthmus-proxied";

/// ALPN protocols accepted from mesh clients: ours and those of Istio's gateways
/// (`allIstioMtlsALPNs`), by preference.
pub const MESH_ALPN: [&str; 6] = [
    PREAMBLE_ALPN,
    "istio",
    "istio-peer-exchange",
    "istio-http/1.0",
    "istio-http/1.1",
    "istio-h2",
];

/// The server name for health checks between gateways. No service has it.
pub const PROBE_NAME: &str = "probe.isthmus.internal";

/// What to do with a connection, by its ClientHello.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Forward the bytes. The endpoint terminates TLS and authorizes the client.
    Relay {
        /// The requested service port.
        target: ServicePortId,
        /// Ready endpoints in the order to try them; may be empty.
        endpoints: Vec<SocketAddr>,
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
pub struct AuthorizedRoute<'a> {
    /// The cluster of the client.
    pub cluster: &'a ClusterId,
    /// The service port.
    pub service: &'a ExportedPort,
}

/// Decides by the ClientHello. `random` selects an endpoint for a client that names none.
pub fn decide(config: &GatewayConfig, hello: &ClientHello, random: u64) -> Decision {
    match requested_name(hello) {
        Err(reason) => Decision::Refuse(reason),
        Ok(name) if ClusterTag::strip(name).1 == PROBE_NAME => Decision::Probe,
        Ok(name) => decide_service(config, hello, name, random).unwrap_or_else(Decision::Refuse),
    }
}

/// The server name, if TLS version and ALPN are acceptable.
fn requested_name(hello: &ClientHello) -> Result<&str, RefusalReason> {
    if hello.tls_version == TlsVersion::Unsupported {
        return Err(RefusalReason::OldVersion);
    }

    let name = hello.server_name.as_deref().ok_or(RefusalReason::NoSni)?;
    if offers_mesh_alpn(hello) {
        Ok(name)
    } else {
        Err(RefusalReason::WrongAlpn)
    }
}

fn decide_service(
    config: &GatewayConfig,
    hello: &ClientHello,
    name: &str,
    random: u64,
) -> Result<Decision, RefusalReason> {
    let (target, subset) = sni::parse(name)?;
    let route = config
        .ingress
        .get(&target)
        .ok_or(RefusalReason::UnknownName)?;
    let is_exported = route.scope.includes_others(&config.trust.cluster);
    if route.end_to_end && !is_exported {
        return Err(RefusalReason::NotExportedToCaller);
    }

    let candidates = Candidates::new(route, &subset)?;

    // A gateway that offers a session may not know the identities of sidecars yet.
    let may_relay = route.end_to_end || (is_exported && !offers_session(hello));

    let client = if route.sticky {
        client_key(hello)
    } else {
        None
    };

    Ok(
        match may_relay
            .then(|| candidates.for_relay(Choice::new(random, client), MAX_ATTEMPTS))
            .flatten()
        {
            // A node proxy passes TLS with another spelling to its application, as that of a client
            // without a proxy.
            Some(_) if !name.starts_with(SNI_PREFIX) => {
                Decision::Refuse(RefusalReason::InvalidName)
            }
            Some(endpoints) => Decision::Relay { target, endpoints },
            None => Decision::Terminate { target, subset },
        },
    )
}

/// The key for session affinity, if the client has sent one.
pub fn client_key(hello: &ClientHello) -> Option<ClientKey> {
    let mut protocols = hello.alpn.iter();
    protocols.find_map(|protocol| ClientKey::from_alpn(protocol))
}

/// Whether the client offers [`PROXIED_ALPN`].
pub fn offers_proxied(hello: &ClientHello) -> bool {
    offers(hello, PROXIED_ALPN)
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
    hello
        .alpn
        .iter()
        .any(|offered| **offered == *protocol.as_bytes())
}

/// Authorizes a client by its cluster, which follows from the trust domain of its verified
/// certificate. All errors are hidden reasons ([`RefusalReason::is_hidden`]).
pub fn authorize<'a>(
    config: &'a GatewayConfig,
    target: &ServicePortId,
    caller: &SpiffeId,
) -> Result<AuthorizedRoute<'a>, RefusalReason> {
    authorize_route(config, config.ingress.get(target), caller)
}

/// The same for UDP.
pub fn authorize_datagrams<'a>(
    config: &'a GatewayConfig,
    target: &ServicePortId,
    caller: &SpiffeId,
) -> Result<AuthorizedRoute<'a>, RefusalReason> {
    authorize_route(config, config.udp_ingress.get(target), caller)
}

fn authorize_route<'a>(
    config: &'a GatewayConfig,
    route: Option<&'a ExportedPort>,
    caller: &SpiffeId,
) -> Result<AuthorizedRoute<'a>, RefusalReason> {
    let cluster = authorize_session(config, caller)?;

    let route = route.ok_or(RefusalReason::UnknownName)?;
    match route.authorize(&config.trust, caller) {
        Ok(()) => Ok(AuthorizedRoute {
            cluster,
            service: route,
        }),
        Err(Denial::NotExported(_)) => Err(RefusalReason::NotExportedToCaller),
        Err(_) => Err(RefusalReason::PolicyDenied),
    }
}

/// Authorizes a session, in which each connection is authorized by [`authorize`]. Returns the
/// cluster of the client. All errors are hidden reasons.
pub fn authorize_session<'a>(
    config: &'a GatewayConfig,
    caller: &SpiffeId,
) -> Result<&'a ClusterId, RefusalReason> {
    let cluster = config
        .trust
        .cluster_domains
        .get(caller.trust_domain())
        .ok_or(RefusalReason::UnknownCallerDomain)?;

    if caller.namespace().is_none() && !caller.is_gateway() {
        return Err(RefusalReason::NotAWorkload);
    }

    Ok(cluster)
}

/// Authorizes a health check. Only gateways of the clusterset may send them. All errors are hidden
/// reasons.
pub fn authorize_probe(config: &GatewayConfig, caller: &SpiffeId) -> Result<(), RefusalReason> {
    if !config
        .trust
        .cluster_domains
        .contains_key(caller.trust_domain())
    {
        return Err(RefusalReason::UnknownCallerDomain);
    }

    if caller.is_gateway() {
        Ok(())
    } else {
        Err(RefusalReason::UnknownName)
    }
}

/// Whether a forwarded connection to `target` is still allowed by a new configuration. It stays
/// open if the gateway begins to terminate mTLS, because its endpoint has authorized it.
pub fn check_relayed(config: &GatewayConfig, target: &ServicePortId) -> Result<(), RefusalReason> {
    match config.ingress.get(target) {
        None => Err(RefusalReason::UnknownName),
        Some(route) if route.scope.includes_others(&config.trust.cluster) => Ok(()),
        Some(_) => Err(RefusalReason::NotExportedToCaller),
    }
}

#[cfg(test)]
mod tests;
