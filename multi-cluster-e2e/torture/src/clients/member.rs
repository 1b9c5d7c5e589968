//! A cluster that has joined the federation: its certificate, and how it connects.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context;
use federation_client::{JoinedCluster, Servers, Timing, join};
use federation_kit::grpc::ChannelTimeouts;
use federation_model::{ClusterId, TrustDomain};
use federation_trust::authorize::FederationServers;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::{BundleSet, PrivateKey, SharedBundles, SharedIdentity};
use rustls_pki_types::ServerName;

use crate::servers;

/// Lifetime of a join token, which is used at once.
const TOKEN_SECONDS: u64 = 600;

/// Like the defaults, but with shorter timeouts, because rounds are short.
pub const TIMING: Timing = Timing {
    channel: CHANNEL_TIMEOUTS,
    response_timeout: Duration::from_secs(5),
    watch_idle_timeout: Duration::from_secs(3),
    leader_stall_timeout: Duration::from_secs(10),
    report_interval: Duration::from_secs(3),
    reconnect_backoff: (Duration::from_millis(50), Duration::from_millis(500)),
    rejected_backoff: (Duration::from_millis(200), Duration::from_secs(2)),
    save_interval: Duration::from_secs(1),
};
const CHANNEL_TIMEOUTS: ChannelTimeouts = ChannelTimeouts {
    connect: Duration::from_secs(1),
    ping_interval: Duration::from_secs(1),
    ping_timeout: Duration::from_secs(2),
};

/// The server addresses that clients know. Clones share them.
#[derive(Debug, Clone)]
pub struct KnownServers {
    /// The list that the client library uses.
    pub list: Servers,
    by_number: Arc<Mutex<BTreeMap<u64, String>>>,
}

impl KnownServers {
    /// Creates the initial list.
    ///
    /// # Errors
    /// If it is empty.
    pub fn new(addresses: BTreeMap<u64, String>) -> anyhow::Result<Self> {
        let list = Servers::new(addresses.values().cloned().collect())?;
        Ok(Self {
            list,
            by_number: Arc::new(Mutex::new(addresses)),
        })
    }

    /// Replaces the list.
    ///
    /// # Errors
    /// If it is empty.
    pub fn set(&self, addresses: BTreeMap<u64, String>) -> anyhow::Result<()> {
        self.list.set(addresses.values().cloned().collect())?;
        *self
            .by_number
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = addresses;
        Ok(())
    }

    /// The addresses, by server number.
    pub fn addresses(&self) -> BTreeMap<u64, String> {
        self.by_number
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// The name of the server at an address, such as `server 1`.
    pub fn name_of(&self, address: &str) -> String {
        let found = self
            .addresses()
            .into_iter()
            .find(|(_, found)| found == address);
        found.map_or_else(|| address.to_owned(), |(id, _)| format!("server {id}"))
    }
}

/// A cluster that has joined the federation.
#[derive(Debug, Clone)]
pub struct Member {
    /// The cluster id.
    pub cluster: ClusterId,
    pub clusterset: TrustDomain,
    /// Its certificate.
    pub identity: SharedIdentity,
    /// The trust bundles with which it verifies servers.
    pub bundles: SharedBundles,
    /// The servers that it knows.
    pub servers: KnownServers,
}

impl Member {
    /// Joins the federation with a new token.
    ///
    /// # Errors
    /// If no server answers, or the join is refused.
    pub async fn join(
        federation: &servers::Servers,
        servers: KnownServers,
        cluster: ClusterId,
    ) -> anyhow::Result<Self> {
        let addresses = servers.addresses();
        let sockets: Vec<SocketAddr> = addresses
            .values()
            .map(|text| text.parse())
            .collect::<Result<_, _>>()?;

        let token = federation
            .operator(&sockets)?
            .create_token(&cluster, TOKEN_SECONDS)
            .await?
            .token
            .parse()?;

        let JoinedCluster {
            identity,
            bundle,
            clusterset,
            ..
        } = join(&servers.list, &token, &PrivateKey::generate()?, &TIMING)
            .await
            .with_context(|| format!("{cluster} cannot join"))?;

        Ok(Self {
            cluster,
            clusterset,
            identity: SharedIdentity::new(identity),
            bundles: SharedBundles::new(BundleSet::from_bundles([&bundle]).0),
            servers,
        })
    }

    /// Creates a client for one server. It connects on the first call.
    ///
    /// # Errors
    /// If the TLS configuration is invalid.
    pub fn client(&self, address: &str) -> anyhow::Result<Stub> {
        let authorize = Arc::new(FederationServers {
            clusterset: Some(self.clusterset.clone()),
        });

        let tls = client_config(ClientTls {
            identity: Some(self.identity.clone()),
            server: ServerAuth::Bundles {
                bundles: self.bundles.clone(),
                authorize,
            },
            alpn: vec![b"h2".to_vec()],
        })?;

        let name = ServerName::try_from("federation.isthmus")?;
        Ok(Stub::new(federation_kit::grpc::connect_tls_with(
            CHANNEL_TIMEOUTS,
            address.to_owned(),
            tls,
            name,
        ))
        .max_decoding_message_size(federation_api::MAX_MESSAGE_BYTES))
    }
}

/// The generated gRPC client.
pub type Stub =
    federation_api::federation::federation_client::FederationClient<tonic::transport::Channel>;
