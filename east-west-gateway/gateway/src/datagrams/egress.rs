//! Datagrams of local clients to an imported service.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use agent_data_plane::{ServicePortId, Target, Via};
use bytes::Bytes;
use east_west_gateway_data_path::dial::{DialError, MtlsTarget};
use east_west_gateway_route::pick::{self, Choice, MAX_ATTEMPTS};
use east_west_gateway_route::{ClientKey, RefusalReason};
use federation_kit::udp::{Batch, Client, DatagramSocket};
use federation_model::edge::TrafficProtocol;
use federation_trust::verify::VerifiedPeer;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio::time::Instant;

use super::link::Link;
use crate::access_log::LoggedConnection;
use crate::egress::clients;
use crate::egress::peer_watchdog::watch_peer;
use crate::egress::policies::ImportClient;
use crate::egress::upstream::{connect_first, peer_of};
use crate::listen::ACCEPT_PAUSE;
use crate::listen::ingress::refusal;
use crate::metrics::Direction;
use crate::proxy_state::ProxyState;
use crate::tracker::{ConnectionKind, DatagramSession, TrackedConnection};
use crate::transport::Transport;
use crate::tunnel::Opened;
use crate::tunnel::request::ConnectRequest;

/// How many datagrams of a client can wait, for example while its session is opened.
const MAX_WAITING: usize = 64;
/// The same for a client that the agent has not listed. A resolver sends two queries at once.
const MAX_WAITING_UNLISTED: usize = 2;
/// The number of sessions at which ended ones are first removed.
const MIN_SWEEP: usize = 64;

thread_local! {
    /// Shared by all listeners.
    static BATCH: RefCell<Batch> = RefCell::default();
}

/// The clients of a listener.
struct Listener {
    proxy: Arc<ProxyState>,
    port: ServicePortId,
    socket: Arc<DatagramSocket<UdpSocket>>,
    /// Each session's queue. It is closed when the session has ended.
    sessions: HashMap<Client, mpsc::Sender<Bytes>>,
    sweep_at: usize,
}

/// Serves clients. Dropping the future ends their sessions.
pub async fn serve(socket: DatagramSocket<UdpSocket>, proxy: Arc<ProxyState>, port: ServicePortId) {
    let socket = Arc::new(socket);
    let mut listener = Listener {
        proxy,
        port,
        socket: Arc::clone(&socket),
        sessions: HashMap::new(),
        sweep_at: MIN_SWEEP,
    };

    // Fails only while the runtime shuts down.
    while let Ok(()) = socket.socket.readable().await {
        // New sessions count against a limit only when their tasks run.
        tokio::task::consume_budget().await;

        let received = socket.socket.try_io(Interest::READABLE, || {
            BATCH.with_borrow_mut(|batch| {
                let datagrams = socket.receive(batch)?;
                datagrams.for_each(|(client, datagram)| listener.forward(client, datagram));
                Ok(())
            })
        });

        match received.map_err(|error| (error.kind(), error)) {
            // After `ConnectionRefused`, the client of an earlier answer is gone.
            Ok(()) | Err((io::ErrorKind::WouldBlock | io::ErrorKind::ConnectionRefused, _)) => {}
            Err((_, error)) => {
                tracing::warn!(service = %listener.port.service, %error, "cannot receive datagrams, retrying");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

impl Listener {
    /// Passes a datagram to the session of its client, and opens one if there is none.
    fn forward(&mut self, client: Client, datagram: &[u8]) {
        let datagram = Bytes::copy_from_slice(datagram);
        let queued = match self.sessions.get(&client) {
            Some(session) if self.has_filled_unlisted_queue(client, session) => {
                Err(TrySendError::Full(datagram))
            }
            Some(session) => session.try_send(datagram),
            None => Err(TrySendError::Closed(datagram)),
        };

        let datagram = match queued {
            Ok(()) => return,
            Err(TrySendError::Full(_)) => {
                self.proxy.metrics.datagrams_dropped.inc();
                return;
            }
            Err(TrySendError::Closed(datagram)) => datagram,
        };

        if self.sessions.len() >= self.sweep_at {
            self.sessions.retain(|_, session| !session.is_closed());
            self.sweep_at = MIN_SWEEP.max(self.sessions.len() * 2);
        }

        let (session, received) = mpsc::channel(MAX_WAITING);

        // The queue is new, so it has room.
        let _queued = session.try_send(datagram);
        self.sessions.insert(client, session);

        let link = Link::Client {
            received,
            socket: Arc::clone(&self.socket),
            client,
        };

        let session = run(
            Arc::clone(&self.proxy),
            self.port.clone(),
            client.address,
            link,
        );

        self.proxy
            .connections
            .spawn("session of datagrams", session);
    }

    fn has_filled_unlisted_queue(&self, client: Client, session: &mpsc::Sender<Bytes>) -> bool {
        if MAX_WAITING - session.capacity() < MAX_WAITING_UNLISTED {
            return false;
        }

        let import_client = ImportClient {
            transport: Transport::Udp,
            port: &self.port,
            address: client.address.ip(),
        };
        !self.proxy.local_clients.allows(client.address)
            || (self.proxy.current()).is_some_and(|it| import_client.awaits_groups(&it.config))
    }
}

async fn run(proxy: Arc<ProxyState>, port: ServicePortId, address: SocketAddr, client: Link) {
    let admitted = clients::admit(&proxy, &proxy.udp_permits, Transport::Udp, &port, address).await;
    let log = proxy.log_egress(address, Transport::Udp, &port);
    let _permit = match admitted {
        Ok(permit) => permit,
        Err(reason) => return proxy.record_refusal(&log, reason),
    };

    match connect(&proxy, &port, address, &log).await {
        Ok((server, mut tracked)) => {
            tracked.log = log;
            super::relay(&proxy, Direction::Egress, [client, server], tracked).await
        }
        // That is no failure of the service.
        Err(reason @ RefusalReason::PolicyDenied) => proxy.record_refusal(&log, reason),
        Err(reason) => {
            proxy.record_refusal(&log, reason);
            let key = proxy.traffic_key(address, &port.service, None, TrafficProtocol::Udp);
            proxy.traffic.recorder.failed(key);
            tracing::debug!(service = %port.service, port = port.port, reason = reason.label(), "datagrams rejected");
        }
    }
}

/// Opens a session with the first target that accepts it.
async fn connect(
    proxy: &Arc<ProxyState>,
    port: &ServicePortId,
    client: SocketAddr,
    log: &LoggedConnection,
) -> Result<(Link, TrackedConnection), RefusalReason> {
    let started = Instant::now();
    let applied = proxy.current().ok_or(RefusalReason::NotReady)?;
    let import_client = ImportClient {
        transport: Transport::Udp,
        port,
        address: client.ip(),
    };
    let import = import_client.listener(&applied.config)?;
    let import = import.as_ref();

    let key = if import.sticky {
        ClientKey::of(client.ip())
    } else {
        ClientKey::of_port(client)
    };

    let health = |target: &Target| proxy.health.status(None, target);
    let mut order = pick::targets(import, Choice::Client(key), MAX_ATTEMPTS, health).into_iter();
    let dial = |target| {
        log.count_attempt(&applied.config, target);
        open(proxy, target, client)
    };

    while let Some((target, opened)) = connect_first(proxy, port, &mut order, dial).await {
        log.set_target(&applied.config, target);
        if let Via::Mtls { .. } = &target.via {
            proxy.health.record_success(None, target);
        }

        let Some((server, peer)) = opened else {
            proxy
                .traffic
                .recorder
                .attempt_failed(&port.service, &target.cluster);
            continue;
        };

        let session = DatagramSession {
            direction: Direction::Egress,
            port: port.clone(),
            client: Some(client.ip()),
            peer,
            to: target.address,
        };

        let tracked = proxy
            .tracker
            .register(ConnectionKind::Datagrams(Box::new(session)))
            .map_err(refusal)?;
        let key = proxy.traffic_key(
            client,
            &port.service,
            Some(&target.cluster),
            TrafficProtocol::Udp,
        );
        let traffic = proxy.traffic.recorder.connected(key, started, 0);

        return Ok((
            server,
            tracked
                .with_peer(watch_peer(proxy, target))
                .with_traffic(traffic),
        ));
    }

    Err(RefusalReason::Unreachable)
}

/// Opens a session with a target. `None` if it is a gateway that does not forward to this service.
async fn open(
    proxy: &ProxyState,
    target: &Target,
    client: SocketAddr,
) -> Result<Option<(Link, Option<VerifiedPeer>)>, DialError> {
    let Via::Mtls {
        sni,
        trust_domain,
        expect,
    } = &target.via
    else {
        return Ok(Some((
            Link::endpoint(target.address).map_err(DialError::Connect)?,
            None,
        )));
    };

    let Some(mut request) = ConnectRequest::of_sni(sni, Transport::Udp, Some(client)) else {
        return Ok(None);
    };
    request.workload = proxy.client_workload(client);

    let mtls = MtlsTarget {
        address: target.address,
        sni,
        trust_domain,
        expect,
    };

    let Opened { stream, server } = proxy
        .peers
        .pool(&peer_of(target))
        .open(mtls, &request)
        .await?;

    Ok(match stream {
        Ok(stream) => Some((Link::gateway(stream), Some(server))),
        Err(_) => None,
    })
}
