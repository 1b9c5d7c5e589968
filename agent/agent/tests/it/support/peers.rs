//! The peers of an Envoy: HTTP backends, a gateway of another cluster, and clients.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};

use federation_model::SpiffeId;
use federation_testkit::ca::Ca;
use federation_testkit::http::get_on;
use federation_trust::authorize::AllowAll;
use federation_trust::tls::{
    ClientAuth, ClientTls, ServerAuth, ServerTls, client_config, server_config,
};
use federation_trust::{CertificateIssuer, Identity, SharedBundles, SharedIdentity, verify};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::client::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::backend::{Backend, serve};

/// A connection that a gateway received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReceivedCall {
    pub sni: String,
    pub alpn: String,
    pub client: String,
}

/// An address that refuses connections.
pub async fn closed_address() -> SocketAddr {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .unwrap()
        .local_addr()
        .unwrap()
}

/// Starts an HTTP server that responds with `name`.
pub async fn start_backend(name: &'static str) -> SocketAddr {
    Backend::start(name).await.address()
}

/// Starts a server that sends these bytes in response to any request, and closes the connection.
pub async fn raw_server(response: &'static [u8]) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();

    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let size = stream.read(&mut [0; 4_096]).await?;
                if size > 0 {
                    stream.write_all(response).await?;
                    stream.shutdown().await?;
                    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
                }
                io::Result::Ok(())
            });
        }
    });

    address
}

/// Starts a gateway that terminates mTLS and responds with `name`. Returns its address and the
/// received calls.
pub async fn remote_gateway(
    ca: &Ca,
    id: &SpiffeId,
    trusted: SharedBundles,
    name: &'static str,
) -> (SocketAddr, Arc<Mutex<Vec<ReceivedCall>>>) {
    let identity = ca.issuer().issue_identity(id).unwrap();
    let tls = server_config(ServerTls {
        identity: SharedIdentity::new(identity),
        bundles: trusted,
        client_auth: ClientAuth::Required,
        authorize: Arc::new(AllowAll),
        alpn: vec![b"istio".to_vec()],
    });

    let acceptor = TlsAcceptor::from(tls.unwrap());
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let calls = Arc::new(Mutex::new(Vec::new()));
    let received = Arc::clone(&calls);

    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let acceptor = acceptor.clone();

            let received = Arc::clone(&received);
            tokio::spawn(async move {
                let Ok(stream) = acceptor.accept(stream).await else {
                    return;
                };

                let (_, session) = stream.get_ref();
                let client = verify::peer_id(session.peer_certificates().unwrap()).unwrap();
                received.lock().unwrap().push(ReceivedCall {
                    sni: session.server_name().unwrap_or_default().to_owned(),
                    alpn: String::from_utf8_lossy(session.alpn_protocol().unwrap_or_default())
                        .into_owned(),
                    client: client.to_string(),
                });
                serve(stream, name, address).await;
            });
        }
    });

    (address, calls)
}

/// Sends a GET request over mTLS. `identity` is the issuing CA and the SPIFFE id; `None` sends no
/// certificate.
pub async fn mtls_get(
    server: SocketAddr,
    sni: &str,
    identity: Option<(&Ca, &str)>,
    trusted: SharedBundles,
) -> io::Result<(u16, String)> {
    let identity = identity.map(|(ca, id)| ca.identity(id));
    get_on(
        mtls_connect(server, sni, identity, trusted).await?,
        "anything",
        "/",
    )
    .await
}

/// Connects over mTLS, and offers the ALPN protocols of Istio's proxies.
pub async fn mtls_connect(
    server: SocketAddr,
    sni: &str,
    identity: Option<Identity>,
    trusted: SharedBundles,
) -> io::Result<TlsStream<TcpStream>> {
    let tls = client_config(ClientTls {
        identity: identity.map(SharedIdentity::new),
        server: ServerAuth::Bundles {
            bundles: trusted,
            authorize: Arc::new(AllowAll),
        },
        alpn: ["istio-peer-exchange", "istio"]
            .map(|name| name.as_bytes().to_vec())
            .into(),
    });

    let stream = TcpStream::connect(server).await?;
    let name = sni
        .to_owned()
        .try_into()
        .map_err(|_| io::ErrorKind::InvalidInput)?;
    TlsConnector::from(tls.unwrap()).connect(name, stream).await
}
