//! Connects to the federation servers and tries the next one when a server fails.

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use federation_api::MAX_MESSAGE_BYTES;
use federation_api::federation::admin_client::AdminClient as AdminStub;
use federation_api::federation::federation_client::FederationClient as FederationStub;
use federation_kit::backoff::Backoff;
use federation_kit::grpc::{ChannelActivity, connect_tls_observed};
use federation_kit::http_proxy::HttpProxy;
use federation_model::TrustDomain;
use federation_trust::authorize::FederationServers;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::{SharedBundles, SharedIdentity};
use rand::Rng;
use rustls::ClientConfig;
use rustls_pki_types::{DnsName, ServerName};
use tonic::transport::Channel;
use tonic::{Response, Status};

use crate::error::ClientError;
use crate::servers::{InvalidServers, MAX_SERVERS, Servers};
use crate::timing::Timing;

/// The ALPN protocol of gRPC: HTTP/2.
pub(crate) fn alpn() -> Vec<Vec<u8>> {
    vec![b"h2".to_vec()]
}

/// mTLS settings that accept only federation servers of one clusterset.
pub(crate) fn mutual_tls(
    identity: SharedIdentity,
    bundles: SharedBundles,
    clusterset: &TrustDomain,
) -> Result<Arc<ClientConfig>, ClientError> {
    let authorize = Arc::new(FederationServers {
        clusterset: Some(clusterset.clone()),
    });
    let server = ServerAuth::Bundles { bundles, authorize };
    Ok(client_config(ClientTls {
        identity: Some(identity),
        server,
        alpn: alpn(),
    })?)
}

/// A channel to one server, which connects on its first call.
pub(crate) fn channel(
    timing: &Timing,
    address: &str,
    proxy: Option<HttpProxy>,
    tls: &Arc<ClientConfig>,
) -> (Channel, ChannelActivity) {
    // Sent as SNI. The servers ignore it, and clients authenticate them by SPIFFE ID.
    const SERVER_NAME: &str = "federation.isthmus";

    let name = DnsName::try_from_str(SERVER_NAME).map_or_else(
        |_| ServerName::IpAddress(std::net::IpAddr::from([127, 0, 0, 1]).into()),
        |name| ServerName::DnsName(name.to_owned()),
    );

    let activity = ChannelActivity::default();
    (
        connect_tls_observed(
            timing.channel,
            address,
            proxy,
            Arc::clone(tls),
            name,
            activity.clone(),
        ),
        activity,
    )
}

/// Creates channels to servers: mTLS over TCP, or a simulated network. Cheap to clone.
#[derive(Clone)]
pub struct ChannelFactory(Arc<Connect>);

type Connect = dyn Fn(&Timing, &str) -> (Channel, ChannelActivity) + Send + Sync;

impl ChannelFactory {
    /// Uses `connect` to create a channel to an address.
    pub fn new(connect: impl Fn(&Timing, &str) -> Channel + Send + Sync + 'static) -> Self {
        Self(Arc::new(move |timing, address| {
            (connect(timing, address), ChannelActivity::default())
        }))
    }

    /// Uses mTLS over TCP.
    pub(crate) fn tls(tls: Arc<ClientConfig>, proxy: Option<HttpProxy>) -> Self {
        Self(Arc::new(move |timing, address| {
            channel(timing, address, proxy.clone(), &tls)
        }))
    }

    pub(crate) fn connect(&self, timing: &Timing, address: &str) -> (Channel, ChannelActivity) {
        (self.0)(timing, address)
    }
}

impl fmt::Debug for ChannelFactory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChannelFactory").finish_non_exhaustive()
    }
}

/// The gRPC stub for agents, with the protocol's message size limit.
pub(crate) fn federation_stub(channel: Channel) -> FederationStub<Channel> {
    FederationStub::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

/// The gRPC stub for operators, with the protocol's message size limit.
pub(crate) fn admin_stub(channel: Channel) -> AdminStub<Channel> {
    AdminStub::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

/// Waits for the response to one call, until the channel is silent for `limit`.
pub(crate) async fn call<T>(
    server: &str,
    activity: &ChannelActivity,
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, ClientError> {
    match activity.timeout(limit, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(ClientError::from_status(server, status)),
        Err(_) => Err(ClientError::Timeout {
            server: server.to_owned(),
            limit,
        }),
    }
}

/// Sends a request to one server after another until one responds. A rejection is a response.
pub(crate) async fn first_response<T, F: Future<Output = Result<T, ClientError>>>(
    servers: &[String],
    mut request: impl FnMut(String) -> F,
) -> Result<T, ClientError> {
    let mut last: Option<Box<ClientError>> = None;
    for server in servers {
        match request(server.clone()).await {
            Err(error) if !error.is_final() => {
                tracing::debug!(
                    server,
                    error = error.chain(),
                    "request failed, trying the next server"
                );

                // The operator must learn of a server that is too old, also while another is down.
                last = last
                    .filter(|last| last.is_unimplemented())
                    .or(Some(Box::new(error)));
            }
            response => return response,
        }
    }

    match last {
        Some(last) => Err(ClientError::Unreachable {
            tried: servers.to_vec(),
            last,
        }),
        None => Err(InvalidServers::Empty.into()),
    }
}

/// What is needed to connect to the servers.
#[derive(Debug, Clone)]
pub(crate) struct Connector {
    pub(crate) servers: Servers,
    pub(crate) channels: ChannelFactory,
    pub(crate) timing: Timing,
}

impl Connector {
    /// Starts with a random server, so that agents are spread over all of them.
    pub(crate) fn connections(&self) -> Connections {
        let (min, max) = self.timing.reconnect_backoff;
        let position = rand::rng().random_range(0..MAX_SERVERS);
        Connections {
            connector: self.clone(),
            backoff: Backoff::new(min, max),
            position,
            first: true,
            attempts: 0,
        }
    }
}

/// An endless round-robin over the servers, with a back-off before each connection except the
/// first.
#[derive(Debug)]
pub(crate) struct Connections {
    connector: Connector,
    backoff: Backoff,
    position: usize,
    first: bool,
    /// Connections since the last usable one.
    attempts: usize,
}

impl Connections {
    /// Connects to the next server. `succeeded` resets the back-off: the last connection was
    /// usable.
    pub(crate) async fn next(&mut self, succeeded: bool) -> Connection {
        if succeeded {
            self.backoff.reset();
            self.attempts = 0;
        }

        if !std::mem::take(&mut self.first) {
            self.backoff.wait().await;
        }

        let server = self.next_address();
        let (channel, activity) = self
            .connector
            .channels
            .connect(&self.connector.timing, &server);

        Connection {
            server,
            stub: federation_stub(channel),
            activity,
        }
    }

    /// Each round tries all listed servers, and then the fallbacks.
    fn next_address(&mut self) -> String {
        let listed = self.connector.servers.get().len().max(1);
        let all = self.connector.servers.with_fallbacks();
        let mut index = self.attempts % all.len().max(1);
        self.attempts = self.attempts.wrapping_add(1);

        if index < listed {
            index = self.position % listed;
            self.position = self.position.wrapping_add(1);
        }
        // `Servers` is never empty.
        all.get(index).cloned().unwrap_or_default()
    }
}

/// A connection to one server.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) server: String,
    pub(crate) stub: FederationStub<Channel>,
    pub(crate) activity: ChannelActivity,
}
