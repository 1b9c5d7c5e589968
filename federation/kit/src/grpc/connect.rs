//! Channels to gRPC servers. A channel connects at the first request and reconnects when needed.
//! Requests fail with `Unavailable` if the connection fails.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::{TcpStream, UnixStream};
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_util::io::InspectReader;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

use super::activity::ChannelActivity;
use super::address::LocalAddr;
use super::host_port::split_host_port;
use crate::http_proxy::HttpProxy;
use crate::long_link::{CONNECT_TIMEOUT, PING_INTERVAL, PING_TIMEOUT};

/// Connection timeout and keep-alive settings of a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChannelTimeouts {
    /// Maximum time for the TCP connection and the TLS handshake together.
    pub connect: Duration,
    /// Interval of HTTP/2 pings, also while no request runs.
    pub ping_interval: Duration,
    /// Maximum time to wait for a ping response before the connection is closed.
    pub ping_timeout: Duration,
}

impl ChannelTimeouts {
    /// For channels that leave the cluster. Their calls need timeouts too, to notice a failed
    /// server sooner.
    pub const LONG_LINK: Self = Self {
        connect: CONNECT_TIMEOUT,
        ping_interval: PING_INTERVAL,
        ping_timeout: PING_TIMEOUT,
    };
}

impl Default for ChannelTimeouts {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(5),
            ping_interval: Duration::from_secs(5),
            ping_timeout: Duration::from_secs(5),
        }
    }
}

/// Returns a channel over TLS to `address` (`host:port` or `ip:port`). `config` verifies the
/// server; `server_name` is only sent as SNI.
#[must_use]
pub fn connect_tls(
    address: impl Into<String>,
    config: Arc<ClientConfig>,
    server_name: ServerName<'static>,
) -> Channel {
    connect_tls_with(ChannelTimeouts::default(), address, config, server_name)
}

/// Like [`connect_tls`], with the given timeouts.
#[must_use]
pub fn connect_tls_with(
    timeouts: ChannelTimeouts,
    address: impl Into<String>,
    config: Arc<ClientConfig>,
    server_name: ServerName<'static>,
) -> Channel {
    connect_tls_observed(
        timeouts,
        address,
        None,
        config,
        server_name,
        ChannelActivity::default(),
    )
}

/// Like [`connect_tls_with`], but connects with [`connect_tcp`], and records handshakes and
/// received data in `activity`.
#[must_use]
pub fn connect_tls_observed(
    timeouts: ChannelTimeouts,
    address: impl Into<String>,
    proxy: Option<HttpProxy>,
    config: Arc<ClientConfig>,
    server_name: ServerName<'static>,
    activity: ChannelActivity,
) -> Channel {
    let address: Arc<str> = address.into().into();

    let tls = TlsConnector::from(config);
    let connector = service_fn(move |_: Uri| {
        let address = Arc::clone(&address);
        let tls = tls.clone();
        let server_name = server_name.clone();
        let proxy = proxy.clone();
        let activity = activity.clone();
        let reads = activity.clone();

        async move {
            let started = Instant::now();
            let tcp = connect_tcp(&address, proxy.as_ref()).await?;
            activity.record_handshake(started);
            let tcp = InspectReader::new(tcp, move |bytes| reads.record_read(bytes.len()));

            // Measured again, because a proxy may have answered the TCP handshake.
            let started = Instant::now();
            let stream = tls.connect(server_name, tcp).await?;
            activity.record_handshake(started);
            io::Result::Ok(TokioIo::new(stream))
        }
    });

    endpoint(timeouts).connect_with_connector_lazy(connector)
}

/// Connects to `address` (`host:port` or `ip:port`), through `proxy` if it applies to the host.
///
/// # Errors
/// If the address is invalid or the connection fails.
pub async fn connect_tcp(address: &str, proxy: Option<&HttpProxy>) -> io::Result<TcpStream> {
    match proxy.zip(split_host_port(address)) {
        Some((proxy, (host, port))) if proxy.applies_to(host, port) => {
            proxy.connect(host, port).await.inspect(reduce_latency)
        }
        _ => tcp(address).await,
    }
}

/// Returns a channel to a Unix socket.
#[must_use]
pub fn connect_unix(path: &Path) -> Channel {
    let path: Arc<Path> = path.into();
    let connector = service_fn(move |_: Uri| {
        let path = Arc::clone(&path);
        async move { UnixStream::connect(&path).await.map(TokioIo::new) }
    });
    endpoint(ChannelTimeouts::default()).connect_with_connector_lazy(connector)
}

/// Returns a channel to a local address.
#[must_use]
pub fn connect_local(address: &LocalAddr) -> Channel {
    match address {
        LocalAddr::Unix(path) => connect_unix(path),
        LocalAddr::Tcp(address) => {
            let address = *address;
            let connector =
                service_fn(move |_: Uri| async move { tcp(address).await.map(TokioIo::new) });
            endpoint(ChannelTimeouts::default()).connect_with_connector_lazy(connector)
        }
    }
}

async fn tcp(address: impl tokio::net::ToSocketAddrs) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    reduce_latency(&stream);
    Ok(stream)
}

/// Sends small messages at once, and keeps the kernel's queue short, because pings wait behind it.
/// The connection also works without these options.
pub(super) fn reduce_latency(stream: &TcpStream) {
    let _ = stream.set_nodelay(true);
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(16 * 1024);
}

/// The URI is a placeholder: the connector knows the address, and TLS verifies the server.
fn endpoint(timeouts: ChannelTimeouts) -> Endpoint {
    Endpoint::from_static("http://isthmus.invalid")
        .connect_timeout(timeouts.connect)
        .http2_keep_alive_interval(timeouts.ping_interval)
        .keep_alive_timeout(timeouts.ping_timeout)
        .keep_alive_while_idle(true)
}
