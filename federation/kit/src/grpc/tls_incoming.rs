//! Accepts TLS connections for a gRPC server.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream;
use rustls::ServerConfig;
use rustls::server::Acceptor;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use super::accept::AcceptLoop;
use super::authentication::ClientLimits;
use super::connect::reduce_latency;
use super::handshake_metrics::{HandshakeFailure, HandshakeMetrics};
use super::read_budget::BudgetedStream;
use super::tls_peer::TlsConnection;
use crate::bind::{self, BindError};
use crate::connection_limit::{Activity, ConnectionLimit, Slot, Source};

/// Maximum duration of a TLS handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of concurrent handshakes. Each source address has a fair share. The listener
/// always accepts, because a flood would otherwise fill the kernel's queue for all sources.
pub const MAX_HANDSHAKES: usize = 2_048;

/// How long a handshake counts as busy after its ClientHello. Exceeds the stall time of the longest
/// supported link.
const BUSY_TIME: Duration = Duration::from_secs(4);
/// The same on a public port. Exceeds two round trips of the longest supported link.
const PUBLIC_BUSY_TIME: Duration = Duration::from_secs(1);

/// What a handshake may read, in bytes. Enough for a ClientHello and ten RSA certificates; rustls
/// would buffer 64 KiB.
const HANDSHAKE_BYTES: u64 = 20 * 1024;

/// A bound listener, as a stream of connections with a complete TLS handshake. Failed handshakes
/// are counted and skipped: the stream never yields an error and never ends. Dropping the stream
/// cancels running handshakes.
#[derive(Debug)]
pub struct TlsIncoming {
    listener: TcpListener,
    local: SocketAddr,
    acceptor: Handshake,
    accept: AcceptLoop,
    limit: ConnectionLimit<Source>,
    handshakes: JoinSet<Option<TlsConnection>>,
}

#[derive(Clone)]
struct Handshake {
    config: Arc<ServerConfig>,
    metrics: HandshakeMetrics,
    clients: Option<ClientLimits>,
    busy_time: Duration,
}

impl std::fmt::Debug for Handshake {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handshake").finish_non_exhaustive()
    }
}

impl TlsIncoming {
    /// Binds the listener. `config` verifies clients; it must offer ALPN `h2` if clients use ALPN.
    ///
    /// # Errors
    /// When the address is in use, not available or not permitted.
    pub async fn bind(
        address: SocketAddr,
        config: Arc<ServerConfig>,
        metrics: HandshakeMetrics,
    ) -> Result<Self, BindError> {
        let listener = bind::tcp(address).await?;
        let local = bind::bound(&listener, address)?;

        Ok(Self {
            listener,
            local,
            acceptor: Handshake {
                config,
                metrics,
                clients: None,
                busy_time: BUSY_TIME,
            },
            accept: AcceptLoop::default(),
            limit: ConnectionLimit::new(MAX_HANDSHAKES),
            handshakes: JoinSet::new(),
        })
    }

    /// Replaces [`MAX_HANDSHAKES`] (at least 1).
    #[must_use]
    pub fn max_handshakes(mut self, max: usize) -> Self {
        self.limit = ConnectionLimit::new(max.max(1));
        self
    }

    /// Evicts stalled handshakes sooner. Behind kube-proxy all clients have the same sources, so
    /// only its age tells the handshake of a flood from that of a member.
    #[must_use]
    pub const fn public(mut self) -> Self {
        self.acceptor.busy_time = PUBLIC_BUSY_TIME;
        self
    }

    /// Limits the connections of clients without a certificate.
    #[must_use]
    pub fn limit_clients(mut self, limits: ClientLimits) -> Self {
        self.acceptor.clients = Some(limits);
        self
    }

    /// The address it listens on.
    #[must_use]
    pub const fn local_addr(&self) -> SocketAddr {
        self.local
    }
}

impl Handshake {
    async fn run(
        self,
        tcp: TcpStream,
        peer: SocketAddr,
        slot: Slot<Source>,
    ) -> Option<TlsConnection> {
        reduce_latency(&tcp);

        let (failure, error) = tokio::select! {
            biased;
            result = timeout(HANDSHAKE_TIMEOUT, self.accept(tcp, slot.activity())) => match result {
                Ok(Ok(stream)) => match self.admit(TlsConnection::new(stream, peer)) {
                    Some(connection) => {
                        self.metrics.succeeded();
                        return Some(connection);
                    }
                    None => (HandshakeFailure::Overloaded, None),
                },
                Ok(Err(error)) => (HandshakeFailure::of(&error), Some(error)),
                Err(_) => (HandshakeFailure::Timeout, None),
            },
            () = slot.evicted() => (HandshakeFailure::Overloaded, None),
        };

        self.record_failure(peer, failure, error);
        None
    }

    fn admit(&self, connection: TlsConnection) -> Option<TlsConnection> {
        match &self.clients {
            Some(limits) if connection.peer().chain.is_empty() => connection.limit(limits),
            _ => Some(connection),
        }
    }

    async fn accept(
        &self,
        tcp: TcpStream,
        activity: &Activity,
    ) -> io::Result<TlsStream<BudgetedStream>> {
        let stream = BudgetedStream {
            tcp,
            budget: Some(HANDSHAKE_BYTES),
        };
        let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let busy = activity.begin();

        let mut handshake = pin!(hello.into_stream(Arc::clone(&self.config)));
        if let Ok(result) = timeout(self.busy_time, &mut handshake).await {
            return result;
        }

        drop(busy);
        handshake.await
    }

    fn record_failure(
        &self,
        peer: SocketAddr,
        failure: HandshakeFailure,
        error: Option<io::Error>,
    ) {
        let error = error.map(tracing::field::display);
        tracing::debug!(%peer, reason = failure.reason(), error, "tls handshake failed");
        self.metrics.failed(failure);
    }
}

impl Stream for TlsIncoming {
    type Item = Result<TlsConnection, Infallible>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();

        loop {
            // When the set is empty, the listener provides the next wake-up.
            while let Poll::Ready(Some(ended)) = this.handshakes.poll_join_next(cx) {
                match ended {
                    Ok(Some(connection)) => return Poll::Ready(Some(Ok(connection))),
                    Ok(None) => {}
                    Err(error) => tracing::error!(%error, "tls handshake task failed"),
                }
            }

            match this.accept.poll(cx, |cx| this.listener.poll_accept(cx)) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready((tcp, peer)) => match this.limit.admit(peer.into()) {
                    Some(slot) => drop(
                        this.handshakes
                            .spawn(this.acceptor.clone().run(tcp, peer, slot)),
                    ),
                    None => this
                        .acceptor
                        .record_failure(peer, HandshakeFailure::Overloaded, None),
                },
            }
        }
    }
}
