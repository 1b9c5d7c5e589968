//! An HTTP server that describes each request, and a link to it that can fail.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::body::Bytes;
use axum::http::Version;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

/// Serves HTTP/1.1 and HTTP/2 without TLS, on all loopback addresses.
pub struct Backend {
    pub port: u16,
    pub connections: Arc<AtomicUsize>,
}

impl Backend {
    pub async fn start(name: &'static str) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let connections = Arc::new(AtomicUsize::new(0));
        let accepted = Arc::clone(&connections);

        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                accepted.fetch_add(1, Ordering::Relaxed);
                let address = stream.local_addr().unwrap();
                tokio::spawn(serve(stream, name, address));
            }
        });
        Self { port, connections }
    }

    pub fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }

    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }
}

/// Serves one connection. The response to `/version`, `/address` and `/size` is the protocol, the
/// address of the server, and the size of the request's body. The response to other paths is
/// `name`.
pub async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    name: &'static str,
    address: SocketAddr,
) {
    use axum::routing::any;

    let router = Router::new()
        .route(
            "/version",
            any(|version: Version| async move { format!("{version:?}") }),
        )
        .route("/address", any(move || async move { address.to_string() }))
        .route(
            "/size",
            any(|body: Bytes| async move { body.len().to_string() }),
        )
        .fallback(any(move || async move { name }))
        .layer(axum::extract::DefaultBodyLimit::disable());

    let server = auto::Builder::new(TokioExecutor::new());

    // Fails if Envoy closes the connection.
    let _ = server
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router))
        .await;
}

/// Forwards connections to `server`, until `silent` is cancelled. After that, all connections stay
/// open, and nothing is read from them.
pub async fn start_link(server: SocketAddr, silent: CancellationToken) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();

    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let silent = silent.clone();
            tokio::spawn(async move {
                let mut server = TcpStream::connect(server).await.unwrap();
                tokio::select! {
                    _ = tokio::io::copy_bidirectional(&mut client, &mut server) => {}
                    () = silent.cancelled() => std::future::pending().await,
                }
            });
        }
    });

    address
}
