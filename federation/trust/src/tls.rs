//! rustls configurations that verify peers with [`crate::verify`] and [`crate::authorize`].
//!
//! Session resumption is disabled on both sides. A resumed session skips certificate verification,
//! so a peer that was revoked, expired or lost its authorization could reconnect. Connections
//! between daemons are long-lived, so full handshakes cost little.

use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};

use crate::authorize::Authorize;
use crate::bundle_set::SharedBundles;
use crate::error::TrustError;
use crate::identity::SharedIdentity;
use crate::provider::provider;

mod client_verifier;
mod server_verifier;
mod signatures;

use client_verifier::ClientVerifier;
use server_verifier::ServerVerifier;

/// TLS 1.3, and 1.2 for older proxies.
static VERSIONS: [&rustls::SupportedProtocolVersion; 2] =
    [&rustls::version::TLS13, &rustls::version::TLS12];

/// Settings for [`server_config`].
#[derive(Debug)]
pub struct ServerTls {
    /// Identity that the server presents.
    pub identity: SharedIdentity,
    /// Bundles that client certificates are verified against.
    pub bundles: SharedBundles,
    /// Whether clients must present a certificate.
    pub client_auth: ClientAuth,
    /// Which verified clients may connect.
    pub authorize: Arc<dyn Authorize>,
    /// ALPN protocols in order of preference; empty disables ALPN.
    pub alpn: Vec<Vec<u8>>,
}

/// Whether a client must present a certificate. A certificate that is presented is always verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// Clients without a certificate get the alert `certificate_required`.
    Required,
    /// Clients may connect without a certificate, for example to exchange a join token for one.
    Optional,
    /// Like `Optional`, with [`verify_for_renewal`](crate::verify::verify_for_renewal). Each
    /// request must be authenticated again.
    OptionalOrRenewable,
}

/// Settings for [`client_config`].
#[derive(Debug)]
pub struct ClientTls {
    /// Identity that the client presents; `None` connects without a certificate.
    pub identity: Option<SharedIdentity>,
    /// How the server is verified.
    pub server: ServerAuth,
    /// ALPN protocols in order of preference; empty disables ALPN.
    pub alpn: Vec<Vec<u8>>,
}

/// How a server is verified. Its SPIFFE id is checked, its DNS name is not.
#[derive(Debug)]
pub enum ServerAuth {
    /// Against the bundle of the server's own trust domain.
    Bundles {
        /// The known bundles.
        bundles: SharedBundles,
        /// Which verified servers the client may use.
        authorize: Arc<dyn Authorize>,
    },
    /// Against one CA certificate, which the server must present.
    Pinned {
        /// SHA-256 of the CA certificate (DER).
        ca_sha256: [u8; 32],
        /// Which verified servers the client may use.
        authorize: Arc<dyn Authorize>,
    },
}

/// Builds a server configuration. Cheap enough to call for each connection, as the gateway does.
pub fn server_config(tls: ServerTls) -> Result<Arc<ServerConfig>, TrustError> {
    let verifier = ClientVerifier::new(tls.bundles, tls.client_auth, tls.authorize);
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&VERSIONS)
        .map_err(TrustError::Tls)?
        .with_client_cert_verifier(Arc::new(verifier))
        .with_cert_resolver(Arc::new(tls.identity));

    config.alpn_protocols = tls.alpn;
    config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// Builds a client configuration. The server name of each connection is sent as SNI and not
/// verified.
pub fn client_config(tls: ClientTls) -> Result<Arc<ClientConfig>, TrustError> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&VERSIONS)
        .map_err(TrustError::Tls)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ServerVerifier::new(tls.server)));

    let mut config = match tls.identity {
        Some(identity) => builder.with_client_cert_resolver(Arc::new(identity)),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = tls.alpn;
    config.resumption = rustls::client::Resumption::disabled();
    Ok(Arc::new(config))
}
