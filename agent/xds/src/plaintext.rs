//! Which clients send plaintext to pods with a sidecar. They would be denied if the pods required mTLS.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use agent_envoy_api::envoy::config::core::v3::socket_address::PortSpecifier;
use agent_envoy_api::envoy::config::core::v3::{Address, address};
use agent_envoy_api::envoy::data::accesslog::v3::TcpAccessLogEntry;
use agent_envoy_api::envoy::service::accesslog::v3::access_log_service_server::AccessLogService;
use agent_envoy_api::envoy::service::accesslog::v3::stream_access_logs_message::LogEntries;
use agent_envoy_api::envoy::service::accesslog::v3::{StreamAccessLogsMessage, StreamAccessLogsResponse};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

/// How long a connection counts.
const LIFETIME: Duration = Duration::from_secs(3_600);
/// Maximum number of pairs of a client and a port. Any pod can send invented ones.
const MAX_PAIRS: usize = 10_000;

/// The clients of the last hour. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct PlaintextClients(Arc<Mutex<HashMap<(IpAddr, SocketAddr), Instant>>>);

/// Receives connections from Envoys. Streams end when `stop` is canceled.
#[derive(Debug, Clone)]
pub struct PlaintextLog {
    clients: PlaintextClients,
    stop: CancellationToken,
}

impl PlaintextClients {
    fn add(&self, entries: impl IntoIterator<Item = (IpAddr, SocketAddr)>) {
        let now = Instant::now();
        let mut clients = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for pair in entries {
            if clients.len() >= MAX_PAIRS {
                clients.retain(|_, last| now.duration_since(*last) < LIFETIME);
            }
            if clients.len() < MAX_PAIRS || clients.contains_key(&pair) {
                clients.insert(pair, now);
            }
        }
    }

    /// The clients, the ports of the pods that they connected to, and the time since the last connection.
    pub fn list(&self) -> Vec<(IpAddr, SocketAddr, Duration)> {
        let clients = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let all = clients.iter().map(|((client, pod), last)| (*client, *pod, last.elapsed()));
        let mut recent: Vec<_> = all.filter(|(.., ago)| *ago < LIFETIME).collect();
        recent.sort_unstable();
        recent
    }
}

impl PlaintextLog {
    /// Adds the received connections to `clients`.
    pub fn new(clients: PlaintextClients, stop: CancellationToken) -> Self {
        Self { clients, stop }
    }
}

#[tonic::async_trait]
impl AccessLogService for PlaintextLog {
    async fn stream_access_logs(
        &self,
        request: Request<Streaming<StreamAccessLogsMessage>>,
    ) -> Result<Response<StreamAccessLogsResponse>, Status> {
        let mut messages = request.into_inner();
        loop {
            let message = tokio::select! {
                message = messages.message() => message?,
                () = self.stop.cancelled() => None,
            };
            let Some(message) = message else { return Ok(Response::new(StreamAccessLogsResponse {})) };
            if let Some(LogEntries::TcpLogs(entries)) = message.log_entries {
                self.clients.add(entries.log_entry.iter().filter_map(connection));
            }
        }
    }
}

/// The client and the port of the pod.
fn connection(entry: &TcpAccessLogEntry) -> Option<(IpAddr, SocketAddr)> {
    let common = entry.common_properties.as_ref()?;
    let client = socket(common.downstream_remote_address.as_ref()?)?;
    Some((client.ip(), socket(common.downstream_local_address.as_ref()?)?))
}

fn socket(address: &Address) -> Option<SocketAddr> {
    let Some(address::Address::SocketAddress(socket)) = &address.address else { return None };
    let Some(PortSpecifier::PortValue(port)) = socket.port_specifier else { return None };
    Some(SocketAddr::new(socket.address.parse().ok()?, port.try_into().ok()?))
}
