//! The connections to the API server.
//!
//! kube's own client speaks only HTTP/1.1, where an idle watch and a dead connection look the same.
//! TCP keepalive does not help behind a proxy whose kernel still acknowledges. So this client
//! prefers HTTP/2, and sends pings.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http::{Request, Response, Version};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Incoming;
use hyper_rustls::{
    DefaultServerNameResolver, FixedServerNameResolver, HttpsConnector, ResolveServerName,
};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{self, Builder};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kube::client::{Body, ConfigExt, RustlsTlsError};
use kube::{Client, Config};
use rustls::pki_types::ServerName;
use tokio::time::timeout;
use tower::{BoxError, ServiceBuilder};

use super::CONNECT_TIMEOUT;

/// Silence after which a connection sends a ping.
const PING_INTERVAL: Duration = Duration::from_secs(4);
/// A connection without a response to its ping is closed after this time.
const PING_TIMEOUT: Duration = Duration::from_secs(8);
/// HTTP/1.1 has no pings, so an idle watch ends after this time, and its caller resumes it on a new
/// connection.
const HTTP1_WATCH_IDLE: Duration = Duration::from_secs(12);
/// A request without a response for this time retires the connections of its pool.
const SLOW_RESPONSE: Duration = Duration::from_secs(3);
/// The API server closes a connection after 90 s without a request, which could race with the next
/// request.
const POOL_IDLE: Duration = Duration::from_secs(60);

type Connector = TimeoutConnector<HttpsConnector<HttpConnector>>;
type HttpClient = legacy::Client<Connector, Body>;
type ResponseBody = UnsyncBoxBody<Bytes, hyper::Error>;

/// An API server allows as few as 100 streams on a connection, and hyper then waits instead of
/// opening another connection.
struct Transport {
    /// Each watch has its own connection.
    watches: HttpClient,
    /// A renewal must not wait behind other requests.
    leases: Pool,
    others: Pool,
}

/// Connections that requests share.
struct Pool {
    connector: Connector,
    current: Mutex<HttpClient>,
}

/// Creates a client without retries.
pub(super) fn client(config: Config) -> kube::Result<Client> {
    if let Some(proxy_url) = config.proxy_url {
        return Err(kube::Error::ProxyProtocolUnsupported { proxy_url });
    }

    let authentication = config.auth_layer()?;
    let connector = connector(&config)?;
    let transport = Arc::new(Transport {
        watches: builder().pool_max_idle_per_host(0).build(connector.clone()),
        leases: Pool::new(connector.clone()),
        others: Pool::new(connector),
    });

    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(authentication)
        .layer(config.extra_headers_layer()?)
        .service_fn(move |request| Arc::clone(&transport).send(request));
    Ok(Client::new(service, config.default_namespace))
}

fn connector(config: &Config) -> kube::Result<Connector> {
    // Fails only if the process has a provider already.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let mut tls = config.rustls_client_config()?;
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];

    let server_name: Arc<dyn ResolveServerName + Send + Sync> = match config.tls_server_name.clone()
    {
        Some(name) => {
            let name = ServerName::try_from(name).map_err(RustlsTlsError::InvalidServerName);
            Arc::new(FixedServerNameResolver::new(
                name.map_err(kube::Error::RustlsTls)?,
            ))
        }
        None => Arc::new(DefaultServerNameResolver::default()),
    };

    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    // The addresses of a name share this time, so that a dead address does not hide the next one.
    tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));

    let mut connector = TimeoutConnector::new(HttpsConnector::new(tcp, tls, false, server_name));
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    Ok(connector)
}

fn builder() -> Builder {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .pool_idle_timeout(POOL_IDLE)
        .http2_keep_alive_interval(PING_INTERVAL)
        .http2_keep_alive_timeout(PING_TIMEOUT)
        .http2_keep_alive_while_idle(true);
    builder
}

impl Transport {
    async fn send(
        self: Arc<Self>,
        request: Request<Body>,
    ) -> Result<Response<ResponseBody>, BoxError> {
        let query = request.uri().query().unwrap_or_default();
        let has = |parameter| query.split('&').any(|it| it == parameter);
        let is_watch = has("watch=1") || has("watch=true");
        // After the end of another watch, its caller reads all objects again.
        let is_resumable = has("allowWatchBookmarks=true");

        let response = if is_watch {
            self.watches.request(request).await?
        } else if request.uri().path().contains("/apis/coordination.k8s.io/") {
            self.leases.send(request).await?
        } else {
            self.others.send(request).await?
        };

        if is_resumable && response.version() < Version::HTTP_2 {
            return Ok(response.map(end_when_idle));
        }
        Ok(response.map(BodyExt::boxed_unsync))
    }
}

impl Pool {
    fn new(connector: Connector) -> Self {
        Self {
            current: Mutex::new(builder().build(connector.clone())),
            connector,
        }
    }

    async fn send(&self, request: Request<Body>) -> Result<Response<Incoming>, legacy::Error> {
        let current = || self.current.lock().unwrap_or_else(PoisonError::into_inner);
        let mut response = current().request(request);
        if let Ok(result) = timeout(SLOW_RESPONSE, &mut response).await {
            return result;
        }

        // An API server without its etcd still answers pings. A new connection can reach another
        // API server.
        *current() = builder().build(self.connector.clone());
        response.await
    }
}

fn end_when_idle(body: Incoming) -> ResponseBody {
    let frames = stream::unfold(body, |mut body| async move {
        let frame = timeout(HTTP1_WATCH_IDLE, body.frame()).await.ok()??;
        Some((frame, body))
    });
    StreamBody::new(frames).boxed_unsync()
}
