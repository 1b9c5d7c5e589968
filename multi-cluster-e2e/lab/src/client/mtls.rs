//! An mTLS client that connects to an east-west gateway directly, as another cluster's gateway
//! does. It reports the response or the TLS alert, and the TLS records that it received.

use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use agent_api::gateway::gateway_control_client::GatewayControlClient;
use agent_api::gateway::{IssueRequest, WatchRequest};
use agent_data_plane::{ClusterTag, GatewayConfig, ServicePortId};
use anyhow::Context as _;
use federation_model::{ClusterId, SpiffeId};
use federation_trust::authorize::AllowAll;
use federation_trust::bundle_set::{BundleSet, SharedBundles};
use federation_trust::identity::{Identity, SharedIdentity};
use federation_trust::key::PrivateKey;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::verify::peer_id;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, HandshakeKind};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Timeout of one request.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of bytes of the response that are read, and of received TLS bytes that are
/// recorded.
const MAX_BYTES: usize = 64 * 1024;

/// The client's certificate and the trust bundles with which it verifies gateways.
#[derive(Debug, Clone)]
pub struct MtlsClient {
    identity: Option<SharedIdentity>,
    bundles: SharedBundles,
}

/// The result of one call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallOutcome {
    /// The verified identity of the gateway, if the handshake completed.
    pub server: Option<SpiffeId>,
    /// Whether the TLS session was resumed, without a new certificate check.
    pub resumed: bool,
    /// The response as text, or how the call was refused.
    pub answer: Result<String, Refusal>,
    /// The content type and length of each received TLS record.
    pub records: Vec<(u8, usize)>,
}

/// How a call was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// With this TLS alert (RFC 8446 section 6, in the spelling of rustls).
    Alert(String),
    /// The connection was closed without a TLS alert.
    Closed,
    /// With another error.
    Other(String),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Alert(alert) => write!(f, "TLS alert {alert}"),
            Self::Closed => f.write_str("a closed connection without a TLS alert"),
            Self::Other(error) => f.write_str(error),
        }
    }
}

impl MtlsClient {
    /// Creates a client with a gateway certificate from a cluster's agent, and the trust bundles of
    /// that cluster.
    pub async fn as_gateway(agent_socket: &Path) -> anyhow::Result<Self> {
        let channel = federation_kit::grpc::connect_unix(agent_socket);
        let mut agent = GatewayControlClient::new(channel)
            .max_decoding_message_size(agent_api::MAX_LOCAL_MESSAGE_BYTES);
        let key = PrivateKey::generate()?;
        let issued = agent
            .issue(IssueRequest { csr: key.csr()?.0 })
            .await
            .context("the agent did not issue a certificate")?;

        let chain = issued
            .into_inner()
            .chain
            .into_iter()
            .map(CertificateDer::from)
            .collect();

        let identity = Identity::new(chain, &key)?;
        let watch = WatchRequest {
            gateway: "isthmus-lab".to_owned(),
            version: federation_kit::build_info::VERSION.to_owned(),
            selects_endpoints: true,
            accepts_patches: false,
            keeps_connections: true,
            knows_paths: true,
            filters_clients: true,
        };

        let mut configs = agent
            .watch(watch)
            .await
            .context("the agent did not accept the configuration watch")?
            .into_inner();

        let config = configs
            .message()
            .await?
            .context("the agent ended the configuration watch")?;

        let config = GatewayConfig::try_from(config)?;
        let (bundles, _) = BundleSet::from_bundles(config.trust.bundles.values());
        Ok(Self {
            identity: Some(SharedIdentity::new(identity)),
            bundles: SharedBundles::new(bundles),
        })
    }

    /// Copies the client without its certificate.
    #[must_use]
    pub fn without_certificate(&self) -> Self {
        Self {
            identity: None,
            bundles: self.bundles.clone(),
        }
    }

    /// Copies the client with another certificate.
    #[must_use]
    pub fn with_identity(&self, identity: Identity) -> Self {
        Self {
            identity: Some(SharedIdentity::new(identity)),
            bundles: self.bundles.clone(),
        }
    }

    /// The SPIFFE ID in its certificate.
    pub fn id(&self) -> Option<SpiffeId> {
        self.identity
            .as_ref()?
            .get()
            .map(|identity| identity.id().clone())
    }

    /// Sends an HTTP request to `gateway`, for the service that `sni` names.
    pub async fn call(&self, gateway: SocketAddr, sni: &str) -> anyhow::Result<CallOutcome> {
        let config = client_config(ClientTls {
            identity: self.identity.clone(),
            server: ServerAuth::Bundles {
                bundles: self.bundles.clone(),
                authorize: Arc::new(AllowAll),
            },
            alpn: vec![b"istio".to_vec()],
        })?;
        call_with(config, gateway, sni).await
    }
}

/// The SNI with which a gateway forwards a connection to `port`, such as `demo/echo:8080`, in
/// `cluster`.
pub fn forwarded_sni(cluster: &ClusterId, port: &str) -> anyhow::Result<String> {
    Ok(port
        .parse::<ServicePortId>()?
        .subset_sni(&ClusterTag::prepend(Some(ClusterTag::of(cluster)), "")))
}

/// Sends an HTTP request with any TLS configuration, also an invalid one.
pub async fn call_with(
    config: Arc<ClientConfig>,
    gateway: SocketAddr,
    sni: &str,
) -> anyhow::Result<CallOutcome> {
    let name = ServerName::try_from(sni.to_owned())
        .with_context(|| format!("{sni:?} is not a valid server name"))?;
    let tcp = TcpStream::connect(gateway)
        .await
        .with_context(|| format!("cannot connect to the gateway {gateway}"))?;

    // Without TCP_NODELAY, the peer's delayed acknowledgements would add to the measured time.
    tcp.set_nodelay(true)?;

    let received = Arc::new(Mutex::new(Vec::new()));
    let tap = Tap {
        inner: tcp,
        received: Arc::clone(&received),
    };

    let exchange = exchange(TlsConnector::from(config), name, tap);
    let (handshake, answer) = tokio::time::timeout(CALL_TIMEOUT, exchange)
        .await
        .context("the gateway did not answer in time")?;
    let records = records(&received.lock().unwrap_or_else(PoisonError::into_inner));
    let Handshake { server, resumed } = handshake;

    Ok(CallOutcome {
        server,
        resumed,
        answer,
        records,
    })
}

/// The result of a TLS handshake.
#[derive(Default)]
struct Handshake {
    server: Option<SpiffeId>,
    resumed: bool,
}

async fn exchange(
    connector: TlsConnector,
    name: ServerName<'static>,
    tap: Tap,
) -> (Handshake, Result<String, Refusal>) {
    let mut stream = match connector.connect(name, tap).await {
        Ok(stream) => stream,
        Err(error) => return (Handshake::default(), Err(refusal(&error))),
    };

    let session = stream.get_ref().1;
    let server = Handshake {
        server: session
            .peer_certificates()
            .and_then(|chain| peer_id(chain).ok()),
        resumed: session.handshake_kind() == Some(HandshakeKind::Resumed),
    };

    // In TLS 1.3 the client's handshake completes before the server has verified its certificate,
    // so a rejection arrives when the response is read.
    if let Err(error) = stream
        .write_all(b"GET / HTTP/1.1\r\nhost: lab\r\nconnection: close\r\n\r\n")
        .await
    {
        return (server, Err(refusal(&error)));
    }

    let mut answer = Vec::new();
    let mut limited = (&mut stream).take(MAX_BYTES as u64);
    let answer = match limited.read_to_end(&mut answer).await {
        Ok(0) => Err(Refusal::Closed),
        Ok(_) => Ok(String::from_utf8_lossy(&answer).into_owned()),
        Err(error) => Err(refusal(&error)),
    };
    (server, answer)
}

fn refusal(error: &std::io::Error) -> Refusal {
    match error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<rustls::Error>())
    {
        Some(rustls::Error::AlertReceived(alert)) => Refusal::Alert(format!("{alert:?}")),
        Some(other) => Refusal::Other(other.to_string()),
        None if error.kind() == std::io::ErrorKind::UnexpectedEof => Refusal::Closed,
        None if error.kind() == std::io::ErrorKind::ConnectionReset => Refusal::Closed,
        None => Refusal::Other(error.to_string()),
    }
}

/// Splits received bytes into TLS records (RFC 8446 section 5.1).
fn records(received: &[u8]) -> Vec<(u8, usize)> {
    let mut found = Vec::new();
    let mut rest = received;
    while let [kind, _, _, high, low, body @ ..] = rest {
        let length = usize::from(u16::from_be_bytes([*high, *low]));
        found.push((*kind, length));
        rest = body.get(length..).unwrap_or_default();
    }
    found
}

/// A TCP stream that records what it receives.
#[derive(Debug)]
struct Tap {
    inner: TcpStream,
    received: Arc<Mutex<Vec<u8>>>,
}

impl AsyncRead for Tap {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.inner).poll_read(cx, buf))?;
        let mut received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        let room = MAX_BYTES.saturating_sub(received.len());
        let fresh = buf.filled().get(before..).unwrap_or_default();
        received.extend(fresh.iter().take(room));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Tap {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_split_by_their_headers() {
        let received = [22, 3, 3, 0, 2, 9, 9, 21, 3, 3, 0, 1, 0];
        assert_eq!(records(&received), [(22, 2), (21, 1)]);
        assert_eq!(
            records(&[23, 3, 3, 1, 0, 5]),
            [(23, 256)],
            "an incomplete record is counted by its header"
        );
        assert_eq!(records(&[23, 3]), []);
    }
}
