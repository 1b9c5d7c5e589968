//! Which clients send plaintext to pods with a sidecar. They would be denied if the pods required
//! mTLS.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use agent_envoy_api::envoy::config::core::v3::socket_address::PortSpecifier;
use agent_envoy_api::envoy::config::core::v3::{Address, address};
use agent_envoy_api::envoy::data::accesslog::v3::TcpAccessLogEntry;
use agent_envoy_api::envoy::service::accesslog::v3::access_log_service_server::AccessLogService;
use agent_envoy_api::envoy::service::accesslog::v3::stream_access_logs_message::LogEntries;
use agent_envoy_api::envoy::service::accesslog::v3::{
    StreamAccessLogsMessage, StreamAccessLogsResponse,
};
use federation_kit::fair_pool::{EntryId, FairPool};
use federation_model::Namespace;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::ProxyAccount;

/// How long a connection counts.
const LIFETIME: Duration = Duration::from_secs(3_600);
/// Maximum number of pairs of a client and a port. Any pod can send invented ones, so each
/// namespace has a fair share.
const MAX_PAIRS: usize = 10_000;

/// The clients of the last hour. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct PlaintextClients(Arc<Mutex<Pairs>>);

/// A client, and the port of a pod.
type Pair = (IpAddr, SocketAddr);
/// The namespace of the Envoy that reported a pair. `None` on the local socket.
type Owner = Option<Namespace>;

#[derive(Debug, Default)]
struct Pairs {
    /// With the time of the last connection.
    pool: FairPool<Owner, (Pair, Instant)>,
    ids: HashMap<(Owner, Pair), EntryId>,
}

/// Receives connections from Envoys. Streams end when `stop` is canceled.
#[derive(Debug, Clone)]
pub struct PlaintextLog {
    clients: PlaintextClients,
    stop: CancellationToken,
}

impl Pairs {
    fn add(&mut self, owner: &Owner, pair: Pair, now: Instant) {
        let id = self.pool.insert(owner.clone(), (pair, now));
        if let Some(previous) = self.ids.insert((owner.clone(), pair), id) {
            self.pool.remove(previous);
        }

        if self.pool.total() > MAX_PAIRS
            && let Some(victim) = self.select_victim(now)
            && let Some((owner, (pair, _))) = self.pool.remove(victim)
        {
            self.ids.remove(&(owner, pair));
        }
    }

    /// An expired pair, or else the oldest pair of the namespace with the most.
    fn select_victim(&self, now: Instant) -> Option<EntryId> {
        let (oldest, (_, last)) = self.pool.iter().next()?;
        if now.duration_since(*last) >= LIFETIME {
            return Some(oldest);
        }
        self.pool
            .owned_by(self.pool.largest_owner()?)
            .next()
            .map(|(id, _)| id)
    }
}

impl PlaintextClients {
    fn add(&self, owner: &Owner, entries: impl IntoIterator<Item = Pair>, now: Instant) {
        let mut clients = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for pair in entries {
            clients.add(owner, pair, now);
        }
    }

    /// The clients, the ports of the pods that they connected to, and the time since the last
    /// connection.
    pub fn list(&self) -> Vec<(IpAddr, SocketAddr, Duration)> {
        let clients = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let all = clients
            .pool
            .iter()
            .map(|(_, ((client, pod), last))| (*client, *pod, last.elapsed()));
        let mut recent: Vec<_> = all.filter(|(.., ago)| *ago < LIFETIME).collect();
        recent.sort_unstable();
        recent.dedup_by_key(|(client, pod, _)| (*client, *pod));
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
        let owner = request
            .extensions()
            .get::<ProxyAccount>()
            .map(|account| account.namespace.clone());

        let mut messages = request.into_inner();
        loop {
            let message = tokio::select! {
                message = messages.message() => message?,
                () = self.stop.cancelled() => None,
            };
            let Some(message) = message else {
                return Ok(Response::new(StreamAccessLogsResponse {}));
            };

            if let Some(LogEntries::TcpLogs(entries)) = message.log_entries {
                self.clients.add(
                    &owner,
                    entries.log_entry.iter().filter_map(connection),
                    Instant::now(),
                );
            }
        }
    }
}

/// The client and the port of the pod.
fn connection(entry: &TcpAccessLogEntry) -> Option<Pair> {
    let common = entry.common_properties.as_ref()?;
    let client = socket(common.downstream_remote_address.as_ref()?)?;
    Some((
        client.ip(),
        socket(common.downstream_local_address.as_ref()?)?,
    ))
}

fn socket(address: &Address) -> Option<SocketAddr> {
    let Some(address::Address::SocketAddress(socket)) = &address.address else {
        return None;
    };
    let Some(PortSpecifier::PortValue(port)) = socket.port_specifier else {
        return None;
    };

    Some(SocketAddr::new(
        socket.address.parse().ok()?,
        port.try_into().ok()?,
    ))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn pair(client: usize) -> Pair {
        (
            Ipv4Addr::from_bits(client.try_into().unwrap()).into(),
            ([10, 0, 0, 1], 80).into(),
        )
    }

    fn add(
        clients: &PlaintextClients,
        namespace: &str,
        pairs: std::ops::Range<usize>,
        now: Instant,
    ) {
        clients.add(&Some(namespace.parse().unwrap()), pairs.map(pair), now);
    }

    fn is_listed(clients: &PlaintextClients, client: usize) -> bool {
        clients
            .list()
            .iter()
            .any(|(address, ..)| *address == pair(client).0)
    }

    #[test]
    fn invented_clients_displace_none_of_other_namespaces() {
        let clients = PlaintextClients::default();
        let now = Instant::now();
        add(&clients, "early", 0..1, now);
        add(&clients, "many", 0..2 * MAX_PAIRS, now);
        add(&clients, "late", 1..2, now);
        add(&clients, "many", 2..2 * MAX_PAIRS, now);
        assert!(is_listed(&clients, 0) && is_listed(&clients, 1));
        assert_eq!(clients.list().len(), MAX_PAIRS);
    }

    #[test]
    fn expired_clients_are_evicted_first() {
        let clients = PlaintextClients::default();
        let now = Instant::now();
        add(&clients, "early", 0..1, now);
        add(&clients, "many", 1..MAX_PAIRS + 1, now + LIFETIME);
        assert!(!is_listed(&clients, 0) && is_listed(&clients, 1));
    }

    #[test]
    fn client_is_listed_once() {
        let clients = PlaintextClients::default();
        for namespace in ["a", "a", "b"] {
            add(&clients, namespace, 0..1, Instant::now());
        }
        assert_eq!(clients.list().len(), 1);
    }
}
