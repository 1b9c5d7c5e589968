//! Ends the connections of the webhook, whose clients do not authenticate.
//!
//! The API server does not retry a request that it sent on a closing connection. So the webhook
//! announces each end: with `Connection: close` in HTTP/1.1, and with GOAWAY in HTTP/2.

use std::time::Duration;

use axum::Router;
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Version};
use axum::middleware::map_response;
use axum::response::Response;
use federation_kit::grpc::{ClientLimits, TlsIncoming};
use tonic::service::Routes;
use tonic::transport::Server;

/// Maximum number of connections. Each source address has a fair share.
const MAX_CONNECTIONS: usize = 2_048;
/// The age at which a connection accepts no further requests.
const DRAIN_AGE: Duration = Duration::from_secs(15);
/// The age at which it is closed. The API server waits at most 5 s for a response.
const MAX_AGE: Duration = Duration::from_secs(30);

/// Serves `router` until `shutdown` completes.
pub(super) async fn serve(
    incoming: TlsIncoming,
    router: Router,
    shutdown: impl Future<Output = ()>,
) -> Result<(), tonic::transport::Error> {
    let incoming = incoming.limit_clients(
        ClientLimits::unauthenticated(MAX_CONNECTIONS, MAX_AGE).without_read_budget(),
    );

    Server::builder()
        .accept_http1(true)
        .max_connection_age(DRAIN_AGE)
        .add_routes(Routes::from(router.layer(map_response(disable_keep_alive))))
        .serve_with_incoming_shutdown(incoming, shutdown)
        .await
}

async fn disable_keep_alive(version: Version, mut response: Response) -> Response {
    if version < Version::HTTP_2 {
        response
            .headers_mut()
            .insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::routing::post;
    use federation_kit::grpc::HandshakeMetrics;
    use federation_testkit::eventually;
    use rustls::pki_types::PrivateKeyDer;
    use rustls::{ClientConfig, RootCertStore, ServerConfig};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;
    use tokio::time::{self, sleep, timeout};
    use tokio_rustls::TlsConnector;
    use tokio_rustls::client::TlsStream;

    use super::*;

    const LONG: Duration = Duration::from_secs(20);

    /// Starts a server, and connects to it.
    async fn connect() -> TlsStream<TcpStream> {
        let own = rcgen::generate_simple_self_signed(["webhook.test".to_owned()]).unwrap();
        let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
        let server = ServerConfig::builder().with_no_client_auth();
        let server = server
            .with_single_cert(vec![own.cert.der().clone()], key)
            .unwrap();
        let metrics = HandshakeMetrics::default();
        let incoming = TlsIncoming::bind(
            ([127, 0, 0, 1], 0).into(),
            Arc::new(server),
            metrics.clone(),
        );
        let incoming = incoming.await.unwrap();
        let tcp = TcpStream::connect(incoming.local_addr()).await.unwrap();
        let router = Router::new().route("/", post(async |body: String| body));
        tokio::spawn(serve(incoming, router, std::future::pending()));

        let mut roots = RootCertStore::empty();
        roots.add(own.cert.der().clone()).unwrap();
        let client = ClientConfig::builder()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let connector = TlsConnector::from(Arc::new(client));
        let stream = connector
            .connect("webhook.test".try_into().unwrap(), tcp)
            .await
            .unwrap();
        eventually(LONG, async || metrics.successes() == 1)
            .await
            .unwrap();
        stream
    }

    async fn read_until_closed(mut stream: TlsStream<TcpStream>) -> String {
        let mut received = Vec::new();
        assert!(
            timeout(LONG, stream.read_to_end(&mut received))
                .await
                .is_ok(),
            "the connection is open"
        );
        String::from_utf8_lossy(&received).into_owned()
    }

    #[tokio::test]
    async fn webhook_announces_the_end_of_a_connection_in_its_response() {
        let mut stream = connect().await;
        stream
            .write_all(b"POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 0\r\n\r\n")
            .await
            .unwrap();

        let response = read_until_closed(stream).await;
        assert!(
            response.starts_with("HTTP/1.1 200") && response.contains("connection: close"),
            "{response}"
        );
    }

    #[tokio::test]
    async fn webhook_closes_stalled_connections() {
        for sent in [
            "",
            "POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 9\r\n\r\n",
            "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        ] {
            let mut stream = connect().await;
            stream.write_all(sent.as_bytes()).await.unwrap();
            time::pause();
            sleep(MAX_AGE * 2).await;
            time::resume();
            read_until_closed(stream).await;
        }
    }
}
