//! Binds the sockets of the DNS server, and runs it.

use std::net::{IpAddr, SocketAddr};
use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use federation_kit::connection_limit::ConnectionLimit;
use hickory_proto::op::ResponseCode;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;

use super::forward::Forwarder;
use super::metrics::{DnsMetrics, Zone};
use super::sockets::{self, DnsSocket};
use super::table::SharedTable;
use super::wire::{Question, Responder, Sections};
use super::{tcp, threads};

/// Maximum number of queries that wait for upstream servers. Each client address has a fair share.
/// Further ones are answered with SERVFAIL.
pub(super) const MAX_FORWARDS: usize = 1_024;

/// Options of the DNS server.
#[derive(Debug, Clone)]
pub struct DnsOptions {
    /// The UDP and TCP address. With port 0 the system chooses a port that is free for both.
    pub listen: SocketAddr,
    /// The upstream servers for other zones. If empty, such queries are refused.
    pub upstream: Vec<SocketAddr>,
    /// How long a query may wait for the upstream servers.
    pub upstream_timeout: Duration,
}

impl DnsOptions {
    /// Options with an upstream timeout of two seconds.
    pub fn new(listen: SocketAddr, upstream: Vec<SocketAddr>) -> Self {
        Self {
            listen,
            upstream,
            upstream_timeout: Duration::from_secs(2),
        }
    }
}

/// The DNS server could not start, or stopped with an error.
#[derive(Debug, thiserror::Error)]
pub enum DnsError {
    /// The address cannot be bound.
    #[error("DNS server cannot listen on {address}")]
    Bind {
        address: SocketAddr,
        /// The reason.
        #[source]
        source: io::Error,
    },
    /// The forwarder could not be created.
    #[error("cannot create the forwarder to the upstream DNS servers")]
    Upstream(#[source] Box<hickory_resolver::net::NetError>),
    /// The socket failed.
    #[error("DNS server socket failed")]
    Socket(#[source] io::Error),
}

/// A DNS server whose sockets are bound. It responds once [`DnsServer::run`] is called.
#[derive(Debug)]
pub struct DnsServer {
    udp: Vec<DnsSocket>,
    tcp: TcpListener,
    address: SocketAddr,
    shared: Arc<Shared>,
}

/// What all queries share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) responder: Responder,
    forwarder: Option<Forwarder>,
    forwards: ConnectionLimit<IpAddr>,
}

impl DnsServer {
    /// Binds the sockets and registers the metrics.
    ///
    /// # Errors
    /// If the address cannot be bound, or the forwarder cannot be created.
    pub async fn bind(
        options: &DnsOptions,
        table: SharedTable,
        registry: &mut Registry,
    ) -> Result<Self, DnsError> {
        let forwarder = match options.upstream.as_slice() {
            [] => None,
            upstream => {
                let forwarder = Forwarder::new(upstream, options.upstream_timeout);
                Some(forwarder.map_err(|error| DnsError::Upstream(Box::new(error)))?)
            }
        };

        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let bound = sockets::bind(options.listen, cores).await;
        let (udp, tcp) = bound.map_err(|source| DnsError::Bind {
            address: options.listen,
            source,
        })?;
        let address = tcp.local_addr().map_err(DnsError::Socket)?;
        let metrics = DnsMetrics::register(registry);

        let responder = Responder {
            table,
            metrics,
            forwards: forwarder.is_some(),
        };

        let shared = Shared {
            responder,
            forwarder,
            forwards: ConnectionLimit::new(MAX_FORWARDS),
        };

        Ok(Self {
            udp,
            tcp,
            address,
            shared: Arc::new(shared),
        })
    }

    /// The UDP and TCP address.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// The metrics of this server.
    pub fn metrics(&self) -> DnsMetrics {
        self.shared.responder.metrics.clone()
    }

    /// Serves until `stop` completes. Queries in progress are dropped then; their clients retry.
    ///
    /// # Errors
    /// If a socket fails.
    pub async fn run(self, stop: impl Future<Output = ()>) -> Result<(), DnsError> {
        tokio::select! {
            () = stop => Ok(()),
            result = threads::run(self.udp, &self.shared) => result.map_err(DnsError::Socket),
            () = tcp::serve(&self.tcp, &self.shared) => Ok(()),
        }
    }
}

impl Shared {
    /// Resolves a question at the upstream servers.
    pub(super) async fn forward(&self, question: Question, client: IpAddr) -> Vec<u8> {
        let (Some(forwarder), Some(slot)) = (&self.forwarder, self.forwards.admit(client)) else {
            return self.overloaded(question);
        };

        let _waiting = slot.activity().begin();
        let resolved = tokio::select! {
            resolved = forwarder.resolve(question.query()) => Some(resolved),
            () = slot.evicted() => None,
        };
        let Some((code, sections)) = resolved else {
            return self.overloaded(question);
        };

        self.responder.metrics.count_response(Zone::forwarded, code);
        question.response(code, sections, Zone::forwarded)
    }

    /// The response to a question that cannot be forwarded.
    pub(super) fn overloaded(&self, question: Question) -> Vec<u8> {
        self.responder
            .metrics
            .count_response(Zone::forwarded, ResponseCode::ServFail);
        question.response(ResponseCode::ServFail, Sections::default(), Zone::forwarded)
    }
}
