//! The listener of the Raft port.

use std::net::SocketAddr;
use std::sync::Arc;

use federation_kit::bind::BindError;
use federation_kit::grpc::{HandshakeMetrics, TlsIncoming};
use federation_model::TrustDomain;
use federation_trust::authorize::FederationServers;
use federation_trust::tls::{ClientAuth, ServerTls, server_config};
use federation_trust::{SharedBundles, SharedIdentity, TrustError};

/// The bound Raft port. It accepts only servers of the clusterset.
#[derive(Debug)]
pub struct PeerListener {
    pub(crate) incoming: TlsIncoming,
}

/// Why the Raft port cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// The address cannot be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The TLS configuration is invalid.
    #[error("tls cannot be configured for the raft port")]
    Tls(#[source] TrustError),
}

impl PeerListener {
    /// Binds `address`. `bundles` must hold the trust bundle of `clusterset`.
    pub async fn bind(
        address: SocketAddr,
        clusterset: &TrustDomain,
        identity: SharedIdentity,
        bundles: SharedBundles,
        metrics: HandshakeMetrics,
    ) -> Result<Self, ListenError> {
        let authorize = Arc::new(FederationServers {
            clusterset: Some(clusterset.clone()),
        });

        let alpn = vec![b"h2".to_vec()];
        let tls = ServerTls {
            identity,
            bundles,
            client_auth: ClientAuth::Required,
            authorize,
            alpn,
        };

        let config = server_config(tls).map_err(ListenError::Tls)?;
        Ok(Self {
            incoming: TlsIncoming::bind(address, config, metrics).await?.public(),
        })
    }

    /// The bound address.
    #[must_use]
    pub const fn local_addr(&self) -> SocketAddr {
        self.incoming.local_addr()
    }
}
