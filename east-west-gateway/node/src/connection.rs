//! What inbound and outbound connections share: sockets in the pod, the relay, metrics and the
//! access log.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use agent_ambient::{Hop, Inbound};
use agent_inject::ClientAddress;
use east_west_gateway_data_path::affinity::AffinityTable;
use east_west_gateway_data_path::copy::{Direction, copy, reset};
use east_west_gateway_data_path::dial::hedge::Hedger;
use east_west_gateway_data_path::dial::{Credentials, DialError, FirstData, connect_socket};
use east_west_gateway_data_path::health::HealthTracker;
use east_west_gateway_data_path::standard_metrics::{CountedConnection, Reporter, SeriesKey};
use east_west_gateway_route::RefusalReason;
use federation_kit::netns::Network;
use federation_model::traffic::TrafficKey;
use federation_model::{ClusterId, ServiceId};
use federation_trust::verify::VerifiedPeer;
use socket2::SockRef;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::application::HalfCloseKeepalive;
use crate::handshake_limit::HandshakeLimit;
use crate::refusals::Refusals;
use crate::session::{Budget, Pool};
use crate::state::{Access, Node, Pod};
use crate::stream::{self, Client, Server};
use crate::traffic;

/// Timeout of a connection without an alternative. It exceeds that of the kernel, so the timeout of
/// the application decides.
pub(crate) const NO_TIMEOUT: Duration = Duration::from_secs(180);

/// The proxy of one pod.
#[derive(Debug)]
pub(crate) struct PodProxy {
    pub(crate) node: Arc<Node>,
    pub(crate) pod: Arc<Pod>,
    pub(crate) network: Arc<Network>,
    /// For each pod, because NetworkPolicies differ.
    pub(crate) health: HealthTracker,
    pub(crate) affinity: AffinityTable,
    pub(crate) refusals: Refusals,
    /// What the application sees as the address of new clients.
    pub(crate) client_address: watch::Sender<ClientAddress>,
    pub(crate) sessions: Pool,
    pub(crate) handshakes: HandshakeLimit,
    /// For the sessions of its namespace, in both directions.
    pub(crate) budget: Budget,
    /// For handshakes with other clusters.
    pub(crate) hedger: Hedger,
    pub(crate) ended: CancellationToken,
}

pub(crate) struct Accepted {
    pub(crate) stream: TcpStream,
    pub(crate) source: SocketAddr,
    pub(crate) destination: SocketAddr,
    pub(crate) permit: OwnedSemaphorePermit,
}

/// What is checked and reported of a connection.
pub(crate) struct Connection<'a> {
    proxy: &'a PodProxy,
    addresses: (SocketAddr, SocketAddr),
    started: Instant,
    pub(crate) service: Option<(ServiceId, Arc<str>)>,
    pub(crate) peer: Option<VerifiedPeer>,
    /// `None` for an outbound connection.
    pub(crate) inbound: Option<Inbound>,
    /// The cluster that serves an outbound connection to a service.
    pub(crate) server_cluster: Option<ClusterId>,
}

impl PodProxy {
    pub(crate) fn credentials(&self) -> Credentials<'_> {
        Credentials {
            identity: &self.pod.identity,
            bundles: &self.node.bundles,
        }
    }

    /// Connects from the network namespace of the pod.
    pub(crate) async fn connect(
        &self,
        address: SocketAddr,
        mark: u32,
        first: FirstData,
        limit: Duration,
    ) -> Result<TcpStream, DialError> {
        let socket = self.socket(address, mark).map_err(DialError::Connect)?;
        connect_socket(socket, address, first, limit)
            .await
            .inspect(reset)
    }

    /// A socket in the network namespace of the pod, for the IP family of `address`.
    pub(crate) fn socket(&self, address: SocketAddr, mark: u32) -> io::Result<TcpSocket> {
        let socket = self.network.enter(if address.is_ipv4() {
            TcpSocket::new_v4
        } else {
            TcpSocket::new_v6
        })?;
        SockRef::from(&socket).set_mark(mark)?;
        Ok(socket)
    }
}

impl<'a> Connection<'a> {
    pub(crate) fn new(proxy: &'a PodProxy, source: SocketAddr, destination: SocketAddr) -> Self {
        Self {
            proxy,
            addresses: (source, destination),
            started: Instant::now(),
            service: None,
            peer: None,
            inbound: None,
            server_cluster: None,
        }
    }

    /// Fails with the reason if the present configuration forbids the connection.
    pub(crate) fn authorize(&self) -> Result<(), String> {
        if self
            .peer
            .as_ref()
            .is_some_and(|peer| !self.proxy.node.bundles.load().still_trusts(peer))
        {
            return Err("the peer is no longer trusted".to_owned());
        }

        let access = self.proxy.pod.access.borrow();
        self.inbound.as_ref().map_or(Ok(()), |inbound| {
            access.member.authorize(&access.federation, inbound)
        })
    }

    /// Reports a connection that reached no application.
    pub(crate) fn fail(&self, reason: RefusalReason, error: &str) {
        self.count(|key| key.failed(reason));
        if let Some(key) = self.traffic_key(false) {
            self.proxy.node.traffic.failed(key);
        }
        self.log([0, 0], Some(error));
    }

    /// Forwards data until the connection ends or is forbidden. Both sides get a reset, unless both
    /// have closed properly. The server has already received `sent_bytes`.
    pub(crate) async fn relay(&self, client: &mut Client, server: &mut Server, sent_bytes: usize) {
        let counted = self.count(|key| key);
        let bytes = [0, 0].map(AtomicUsize::new);
        let call = self
            .traffic_key(true)
            .map(|key| self.proxy.node.traffic.connected(key, self.started, 0));

        let moved = |direction, count| {
            let [from_client, to_client] = &bytes;
            if direction == Direction::ToServer {
                from_client
            } else {
                to_client
            }
            .fetch_add(count, Relaxed);

            counted
                .iter()
                .for_each(|counted| counted.moved(direction, count));
            call.iter().for_each(|call| call.moved(direction, count));
        };

        if sent_bytes > 0 {
            moved(Direction::ToServer, sent_bytes);
        }

        let mut kept_alive = HalfCloseKeepalive::new(server, self.inbound.is_some());
        let result = self
            .while_allowed(copy(client, &mut kept_alive, moved))
            .await;
        if result.is_ok() {
            stream::close_client(client);
            stream::close_server(server);
        }

        self.log(bytes.map(AtomicUsize::into_inner), result.err().as_deref());
    }

    /// Fails with the text for the access log, also when the connection becomes forbidden.
    pub(crate) async fn while_allowed<T>(
        &self,
        copy: impl Future<Output = io::Result<T>>,
    ) -> Result<T, String> {
        let mut copy = pin!(copy);
        let mut changes = self.proxy.pod.access.subscribe();
        let mut was_allowed = false;
        let mut promotions = self.proxy.node.active_clusters.subscribe();

        loop {
            self.authorize()?;
            if self.is_to_standby() {
                return Err("the cluster is no longer active".to_owned());
            }

            // A denied client gets its responses from the waypoint, but must not keep a stream that
            // was allowed earlier.
            let is_allowed = !self.denies_all_requests();
            if std::mem::replace(&mut was_allowed, is_allowed) && !is_allowed {
                return Err("the policies deny all requests of the client".to_owned());
            }

            tokio::select! {
                result = &mut copy => return result.map_err(|error| error.to_string()),
                () = self.proxy.ended.cancelled() => return Err("the pod or the proxy has ended".to_owned()),
                _ = promotions.changed() => {}
                _ = changes.changed() => {}
            }
        }
    }

    fn is_to_standby(&self) -> bool {
        let (_, destination) = self.addresses;
        let active_clusters = self.proxy.node.active_clusters.borrow();

        match (&self.server_cluster, active_clusters.get(&destination)) {
            (Some(cluster), Some(active)) => cluster != active,
            _ => false,
        }
    }

    fn denies_all_requests(&self) -> bool {
        let access = self.proxy.pod.access.borrow();
        self.inbound.as_ref().is_some_and(|inbound| {
            access
                .member
                .denies_all_requests(&access.federation, inbound)
        })
    }

    /// Its data was counted on the way to the waypoint.
    fn is_from_waypoint(&self) -> bool {
        self.inbound
            .as_ref()
            .is_some_and(|inbound| inbound.hop == Hop::FromWaypoint)
    }

    fn traffic_key(&self, is_connected: bool) -> Option<TrafficKey> {
        if self.is_from_waypoint() {
            return None;
        }
        traffic::key(self, &self.proxy.pod.access.borrow(), is_connected)
    }

    fn count(&self, complete: impl FnOnce(SeriesKey) -> SeriesKey) -> Option<CountedConnection> {
        if self.is_from_waypoint() {
            return None;
        }

        let Access { member, federation } = self.proxy.pod.access.borrow().clone();
        let reporter = if self.inbound.is_some() {
            Reporter::Destination
        } else {
            Reporter::Source
        };

        let pod = (Arc::clone(&member.workload), member.id.clone());
        let key = SeriesKey::of_pod(reporter, pod, self.service.clone(), self.peer.as_ref());

        self.proxy.node.metrics.count(
            complete(key),
            &federation.trust.cluster,
            &federation.trust.cluster_domains,
        )
    }

    pub(crate) fn log(&self, [bytes_received, bytes_sent]: [usize; 2], error: Option<&str>) {
        if self.proxy.node.settings.access_log {
            tracing::info!(
                target: "access",
                pod = self.proxy.pod.name,
                direction = if self.inbound.is_some() { "inbound" } else { "outbound" },
                source = %self.addresses.0,
                destination = %self.addresses.1,
                service = self.service.as_ref().map(|(_, host)| &**host),
                peer = self.peer.as_ref().map(|peer| peer.id.to_string()),
                bytes_received,
                bytes_sent,
                duration_ms = u64::try_from(self.started.elapsed().as_millis()).ok(),
                error,
                "connection ended"
            );
        }
    }
}
