//! Valid and invalid clients from other clusters.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use federation_testkit::AcceptAll;
use federation_trust::authorize::AllowAll;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::{Identity, SharedBundles};
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::fixture::{DEADLINE, TestPki, shared};

/// Settings of a client.
#[derive(Clone)]
pub(crate) struct TestClient {
    pub(crate) identity: Option<Identity>,
    pub(crate) alpn: Vec<&'static str>,
    pub(crate) versions: Vec<&'static rustls::SupportedProtocolVersion>,
    /// Maximum number of bytes per write to the socket.
    pub(crate) write_size: usize,
    pub(crate) bundles: SharedBundles,
}

impl TestClient {
    pub(crate) fn new(pki: &TestPki, id: &str) -> Self {
        Self::with(pki, Some(pki.identity(id)))
    }

    pub(crate) fn with(pki: &TestPki, identity: Option<Identity>) -> Self {
        Self {
            identity,
            alpn: vec!["istio"],
            versions: vec![&rustls::version::TLS13, &rustls::version::TLS12],
            write_size: usize::MAX,
            bundles: pki.shared_bundles(),
        }
    }

    pub(crate) fn config(&self) -> Arc<ClientConfig> {
        let server = ServerAuth::Bundles {
            bundles: self.bundles.clone(),
            authorize: Arc::new(AllowAll),
        };

        let alpn = self
            .alpn
            .iter()
            .map(|name| name.as_bytes().to_vec())
            .collect();

        let identity = self.identity.clone().map(shared);
        client_config(ClientTls {
            identity,
            server,
            alpn,
        })
        .unwrap()
    }

    /// Connects to `to`. `name` is the SNI, or an IP address to send none.
    pub(crate) async fn connect(
        &self,
        to: SocketAddr,
        name: &str,
    ) -> io::Result<TlsStream<RecordedStream>> {
        let stream = TcpStream::connect(to).await?;
        stream.set_nodelay(true)?;
        self.handshake(stream, name).await
    }

    /// The same on an open connection.
    pub(crate) async fn handshake(
        &self,
        stream: TcpStream,
        name: &str,
    ) -> io::Result<TlsStream<RecordedStream>> {
        let recorded = RecordedStream {
            inner: stream,
            write_size: self.write_size,
            received: Vec::new(),
        };

        let name = ServerName::try_from(name.to_owned()).unwrap();
        let connector = TlsConnector::from(self.config());
        timeout(DEADLINE, connector.connect(name, recorded))
            .await
            .unwrap()
    }

    /// Connects, sends a request, and records everything that the client can observe.
    pub(crate) async fn observe(&self, to: SocketAddr, name: &str) -> Observation {
        let connector = TlsConnector::from(self.versioned_config());
        let stream = TcpStream::connect(to).await.unwrap();
        let recorded = RecordedStream {
            inner: stream,
            write_size: self.write_size,
            received: Vec::new(),
        };

        let name = ServerName::try_from(name.to_owned()).unwrap();
        let handshake = timeout(DEADLINE, connector.connect(name, recorded).into_fallible())
            .await
            .unwrap();

        match handshake {
            Err((error, recorded)) => Observation::new(Err(error), Ok(vec![]), &recorded),
            Ok(mut tls) => {
                // The gateway may have closed the connection already. Only the response matters.
                let _disconnected = tls
                    .write_all(b"GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n")
                    .await;

                let _disconnected = tls.flush().await;
                let mut answer = Vec::new();
                let read = timeout(DEADLINE, tls.read_to_end(&mut answer))
                    .await
                    .unwrap()
                    .map(|_| answer);
                Observation::new(Ok(()), read, tls.get_ref().0)
            }
        }
    }

    pub(crate) fn versioned_config(&self) -> Arc<ClientConfig> {
        let config = self.config();
        if self.versions.len() == 2 {
            return config;
        }

        // The same identity with a single TLS version.
        let server = ServerAuth::Bundles {
            bundles: self.bundles.clone(),
            authorize: Arc::new(AllowAll),
        };

        let identity = self.identity.clone().map(shared);
        let tls = ClientTls {
            identity,
            server,
            alpn: vec![],
        };

        let mut single_version = config_for_versions(&self.versions, tls);
        single_version.alpn_protocols = config.alpn_protocols.clone();
        Arc::new(single_version)
    }
}

/// Creates a client configuration for these TLS versions that accepts every server, as a port
/// scanner does.
fn config_for_versions(
    versions: &[&'static rustls::SupportedProtocolVersion],
    tls: ClientTls,
) -> ClientConfig {
    let builder = ClientConfig::builder_with_provider(federation_trust::provider())
        .with_protocol_versions(versions)
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAll));

    match tls.identity {
        Some(identity) => builder.with_client_cert_resolver(Arc::new(identity)),
        None => builder.with_no_client_auth(),
    }
}

/// Everything that a client can observe of a refusal: the result of the handshake, the data after
/// it, and the types of all TLS records.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Observation {
    pub(crate) handshake: Result<(), String>,
    pub(crate) read: Result<Vec<u8>, String>,
    pub(crate) records: Vec<u8>,
}

impl Observation {
    fn new(
        handshake: io::Result<()>,
        read: io::Result<Vec<u8>>,
        recorded: &RecordedStream,
    ) -> Self {
        let text = |error: io::Error| error.to_string();
        Self {
            handshake: handshake.map_err(text),
            read: read.map_err(text),
            records: recorded.records(),
        }
    }

    /// The error of the first failed step.
    pub(crate) fn failure(&self) -> &str {
        match (&self.handshake, &self.read) {
            (Err(error), _) | (Ok(()), Err(error)) => error,
            (Ok(()), Ok(_)) => "none",
        }
    }
}

/// Records received data and splits writes.
#[derive(Debug)]
pub(crate) struct RecordedStream {
    pub(crate) inner: TcpStream,
    write_size: usize,
    received: Vec<u8>,
}

impl RecordedStream {
    fn records(&self) -> Vec<u8> {
        let mut kinds = Vec::new();
        let mut rest = &self.received[..];
        while let [kind, _, _, high, low, after @ ..] = rest {
            kinds.push(*kind);
            rest = after
                .get(usize::from(u16::from_be_bytes([*high, *low]))..)
                .unwrap_or_default();
        }

        kinds
    }
}

impl AsyncRead for RecordedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.inner).poll_read(cx, buf))?;
        self.received.extend(&buf.filled()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for RecordedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let part = buf.len().min(self.write_size);
        Pin::new(&mut self.inner).poll_write(cx, &buf[..part])
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

/// Sends raw bytes, closes the write side, and returns the response.
pub(crate) async fn send_raw(to: SocketAddr, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(to).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let mut answer = Vec::new();
    // A reset counts as an empty response.
    let _reset = timeout(DEADLINE, stream.read_to_end(&mut answer))
        .await
        .unwrap();
    answer
}

/// Sends `text` and reads the response before closing the write side, because HTTP servers treat a
/// half-close as a disconnect.
pub(crate) async fn exchange(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    text: &str,
) -> io::Result<String> {
    stream.write_all(text.as_bytes()).await?;
    stream.flush().await?;
    let mut answer = String::new();
    timeout(DEADLINE, stream.read_to_string(&mut answer))
        .await
        .unwrap()?;
    stream.shutdown().await?;
    Ok(answer)
}

/// Sends `text`, closes the write side, and reads the response.
pub(crate) async fn send_and_read(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    text: &str,
) -> io::Result<String> {
    stream.write_all(text.as_bytes()).await?;
    stream.shutdown().await?;
    let mut answer = String::new();
    timeout(DEADLINE, stream.read_to_string(&mut answer))
        .await
        .unwrap()?;
    Ok(answer)
}
