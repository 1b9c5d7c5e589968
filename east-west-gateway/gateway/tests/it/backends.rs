//! Backends behind a gateway.

use std::net::SocketAddr;
use std::sync::Arc;

use federation_trust::authorize::AllowAll;
use federation_trust::tls::{ClientAuth, ServerTls, server_config};
use federation_trust::{Identity, SharedBundles};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;

/// A server that ends when it is dropped.
pub(crate) struct Backend {
    pub(crate) address: SocketAddr,
    accepting: JoinHandle<()>,
}

impl Drop for Backend {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

impl Backend {
    /// Stops the server. Its port is closed when this returns.
    pub(crate) async fn stop(mut self) -> SocketAddr {
        self.accepting.abort();
        let _aborted = (&mut self.accepting).await;
        self.address
    }
}

async fn any() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// Starts an HTTP server that responds with `name`, the path and the length of the request body.
pub(crate) async fn http(name: &'static str) -> Backend {
    let (listener, address) = any().await;
    let answer = async move |uri: http::Uri, body: String| {
        format!("{name} received {} and {} bytes", uri.path(), body.len())
    };
    let router = axum::Router::new().fallback(answer);
    let accepting = tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    Backend { address, accepting }
}

/// Starts a TCP server that waits for the end of the client's data and responds with `name` and
/// that data.
pub(crate) async fn after_end(name: &'static str) -> Backend {
    let (listener, address) = any().await;
    let accepting = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(answer_at_end(name, stream));
        }
    });
    Backend { address, accepting }
}

/// Like [`after_end`], with mTLS.
pub(crate) async fn tls_after_end(
    name: &'static str,
    identity: Identity,
    bundles: SharedBundles,
) -> Backend {
    let acceptor = acceptor(identity, bundles);

    let (listener, address) = any().await;
    let accepting = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                if let Ok(stream) = acceptor.accept(stream).await {
                    answer_at_end(name, stream).await;
                }
            });
        }
    });

    Backend { address, accepting }
}

/// Like [`echo`], with mTLS.
pub(crate) async fn tls_echo(identity: Identity, bundles: SharedBundles) -> Backend {
    let acceptor = acceptor(identity, bundles);
    let (listener, address) = any().await;
    let accepting = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let handshake = acceptor.accept(stream);
            tokio::spawn(async move {
                let (mut read, mut write) = tokio::io::split(handshake.await?);
                tokio::io::copy(&mut read, &mut write).await
            });
        }
    });

    Backend { address, accepting }
}

fn acceptor(identity: Identity, bundles: SharedBundles) -> TlsAcceptor {
    let config = server_config(ServerTls {
        identity: crate::fixture::shared(identity),
        bundles,
        client_auth: ClientAuth::Required,
        authorize: Arc::new(AllowAll),
        alpn: vec![b"istio".to_vec()],
    });
    TlsAcceptor::from(config.unwrap())
}

async fn answer_at_end(name: &str, mut stream: impl AsyncRead + AsyncWrite + Unpin) {
    let mut sent = Vec::new();
    if stream.read_to_end(&mut sent).await.is_ok() {
        let mut answer = format!("{name}:").into_bytes();
        answer.extend(sent);
        let _disconnected = stream.write_all(&answer).await;
        let _disconnected = stream.shutdown().await;
    }
}

/// Starts an echo server.
pub(crate) async fn echo() -> Backend {
    echo_at("127.0.0.1").await
}

/// Starts an echo server at this loopback address.
pub(crate) async fn echo_at(ip: &str) -> Backend {
    let listener = TcpListener::bind((ip, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();

    let accepting = tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let (mut read, mut write) = stream.split();
                let _disconnected = tokio::io::copy(&mut read, &mut write).await;
            });
        }
    });
    Backend { address, accepting }
}
