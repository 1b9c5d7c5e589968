//! A mock of another trust domain's bundle endpoint, with a configurable response.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use federation_model::{Bundle, TrustDomain};
use federation_testkit::ca::Ca;
use federation_testkit::web::{WebCa, server};
use federation_trust::{SharedIdentity, provider};
use rustls::ServerConfig;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

/// The response to every request.
#[derive(Debug, Clone)]
pub(crate) enum MockResponse {
    Json(String),
    Redirect(String),
    Status(&'static str),
    Megabytes(usize),
}

pub(crate) struct MockEndpoint {
    pub(crate) domain: TrustDomain,
    ca: Ca,
    host: &'static str,
    address: SocketAddr,
    response: Arc<Mutex<MockResponse>>,
}

impl MockEndpoint {
    /// Starts an endpoint with the SPIFFE ID of a SPIRE server.
    pub(crate) async fn start(domain: &str) -> Self {
        Self::by_spiffe(Ca::for_domain(domain)).await
    }

    /// Starts another endpoint with the same identity.
    pub(crate) async fn same_identity(other: &Self) -> Self {
        Self::by_spiffe(other.ca.clone()).await
    }

    async fn by_spiffe(ca: Ca) -> Self {
        let id = format!("spiffe://{}/spire/server", ca.0.domain());
        let identity = SharedIdentity::new(ca.identity(&id));
        let tls = builder().with_cert_resolver(Arc::new(identity));
        Self::serve(ca, "127.0.0.1", tls).await
    }

    /// Starts an endpoint at `localhost` with a certificate for `name`.
    pub(crate) async fn web(web: &WebCa, name: &str) -> Self {
        let tls = server(&web.issue(name), &[]);
        Self::serve(Ca::for_domain("partner.example"), "localhost", tls).await
    }

    async fn serve(ca: Ca, host: &'static str, tls: ServerConfig) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let response = Arc::new(Mutex::new(MockResponse::Status("503 Service Unavailable")));
        let tls = TlsAcceptor::from(Arc::new(tls));
        let shared_response = Arc::clone(&response);

        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                // Clients that reject the certificate or the response close the connection; that is
                // expected.
                let Ok(stream) = tls.accept(tcp).await else {
                    continue;
                };
                let response = shared_response.lock().unwrap().clone();
                let _ = respond(BufReader::new(stream), response).await;
            }
        });

        Self {
            domain: ca.0.domain().clone(),
            ca,
            host,
            address,
            response,
        }
    }

    pub(crate) fn set_response(&self, response: MockResponse) {
        *self.response.lock().unwrap() = response;
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("https://{}:{}{path}", self.host, self.address.port())
    }

    pub(crate) fn bundle(&self, sequence: u64) -> Bundle {
        Bundle::new(
            self.domain.clone(),
            vec![self.ca.0.ca_certificate()],
            sequence,
            60,
        )
    }
}

fn builder() -> rustls::ConfigBuilder<ServerConfig, rustls::server::WantsServerCert> {
    let builder = ServerConfig::builder_with_provider(provider());
    builder
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
}

async fn respond<S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin>(
    mut stream: BufReader<S>,
    response: MockResponse,
) -> std::io::Result<()> {
    let mut line = String::new();
    while stream.read_line(&mut line).await? > 2 {
        line.clear();
    }

    let (status, header, body) = match response {
        MockResponse::Json(body) => ("200 OK", String::new(), body),
        MockResponse::Redirect(url) => ("302 Found", format!("location: {url}\r\n"), String::new()),
        MockResponse::Status(status) => (status, String::new(), String::new()),
        MockResponse::Megabytes(number) => {
            ("200 OK", String::new(), " ".repeat(number * 1024 * 1024))
        }
    };

    let head = format!(
        "HTTP/1.1 {status}\r\n{header}content-length: {}\r\nconnection: close\r\n\r\n",
        body.len()
    );
    stream.write_all(head.as_bytes()).await?;
    stream.write_all(body.as_bytes()).await?;
    stream.shutdown().await
}
