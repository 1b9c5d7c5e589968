//! A client that presents any certificate chain, and the applications that it tries to reach.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use federation_testkit::ca::{Ca, bundles};
use federation_testkit::certificate_table::Credentials;
use federation_testkit::http::get_on;
use federation_testkit::within_deadline;
use federation_trust::authorize::AllowAll;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use rustls::ClientConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// What an application speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum App {
    /// It responds with the header `x-forwarded-client-cert`.
    Http,
    /// It speaks first, and its client sends nothing.
    Tcp,
}

impl App {
    pub async fn start(self) -> SocketAddr {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(self.serve(stream));
            }
        });
        address
    }

    pub async fn serve(self, mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
        let mut request = String::new();
        while self == Self::Http && !request.ends_with("\r\n\r\n") {
            request.push(stream.read_u8().await?.into());
        }

        let body = request
            .lines()
            .find_map(|line| line.strip_prefix("x-forwarded-client-cert: "))
            .unwrap_or_default();
        let head = format!(
            "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}",
            body.len()
        );
        stream
            .write_all(format!("{head}\r\n\r\n{body}").as_bytes())
            .await?;
        stream.shutdown().await
    }

    pub async fn answers(self, mut stream: impl AsyncRead + AsyncWrite + Unpin) -> bool {
        match self {
            Self::Http => matches!(
                get_on(stream, "web.demo.svc.clusterset.local", "/").await,
                Ok((200, _))
            ),
            Self::Tcp => within_deadline(stream.read_u8()).await.is_ok(),
        }
    }
}

/// Presents a chain without parsing it.
pub fn resolver((chain, key): &Credentials) -> Arc<SingleCertAndKey> {
    let key = PrivateKeyDer::from_pem_slice(key.to_pem().as_bytes()).unwrap();
    let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).unwrap();
    Arc::new(CertifiedKey::new(chain.clone(), key).into())
}

/// The client of one TLS listener.
pub struct Client {
    pub server: SocketAddr,
    pub sni: &'static str,
    pub config: ClientConfig,
}

impl Client {
    pub fn new(server: SocketAddr, sni: &'static str, trusted: &Ca) -> Self {
        let config = client_config(ClientTls {
            identity: None,
            server: ServerAuth::Bundles {
                bundles: bundles([trusted]),
                authorize: Arc::new(AllowAll),
            },
            alpn: vec![b"istio".into()],
        });

        Self {
            server,
            sni,
            config: Arc::unwrap_or_clone(config.unwrap()),
        }
    }

    pub async fn connect(&self, credentials: &Credentials) -> io::Result<TlsStream<TcpStream>> {
        let mut config = self.config.clone();
        config.client_auth_cert_resolver = resolver(credentials);

        let stream = TcpStream::connect(self.server).await?;
        stream.set_nodelay(true)?;
        TlsConnector::from(Arc::new(config))
            .connect(self.sni.try_into().unwrap(), stream)
            .await
    }

    pub async fn reaches(&self, app: App, credentials: &Credentials) -> bool {
        match self.connect(credentials).await {
            Ok(stream) => app.answers(stream).await,
            Err(_) => false,
        }
    }
}
