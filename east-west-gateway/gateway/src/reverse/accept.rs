//! Accepts reverse sessions and callbacks. A load balancer sends them to any replica, which hands
//! them over to the one in their header.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use east_west_gateway_data_path::dial::FirstData;
use east_west_gateway_route::RefusalReason;
use east_west_gateway_route::forward::Arrival;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::copy::Side;
use super::registry::Callback;
use super::server;
use super::wire::{Header, ReplicaId, with_proxied};
use crate::access_log::LoggedConnection;
use crate::applied_config::AppliedConfig;
use crate::forwarded::{ForwardGuard, Purpose};
use crate::listen::hello;
use crate::listen::ingress::{Relayed, refusal};
use crate::proxy_state::ProxyState;
use crate::tls::InboundConnection;
use crate::tracker::ConnectionKind;
use crate::unverified::{Reservation, Step};

/// A connection whose header has been read.
#[derive(Debug)]
pub(crate) struct ReverseConnection {
    pub(crate) stream: TcpStream,
    pub(crate) client: SocketAddr,
    pub(crate) header: Header,
    /// What was read after the header.
    pub(crate) bytes: Vec<u8>,
    pub(crate) is_proxied: bool,
    pub(crate) reservation: Reservation,
}

/// Handles the connection. If it is the callback for another replica, it is only connected.
pub(crate) async fn accept(
    proxy: &Arc<ProxyState>,
    arrival: Arrival,
    connection: ReverseConnection,
) -> Result<Option<Box<Relayed>>, RefusalReason> {
    let Header { replica, ticket } = connection.header;
    if let Some(client) = ticket.and_then(|ticket| proxy.reverse_from.redeem(ticket)) {
        let stream = connection
            .stream
            .into_std()
            .map_err(|_| RefusalReason::ClientClosed)?;
        let callback = Callback {
            stream,
            response: connection.bytes,
            is_proxied: connection.is_proxied,
        };
        return client
            .send(callback)
            .map(|()| None)
            .map_err(|_| RefusalReason::ClientClosed);
    }

    let applied = proxy.current().ok_or(RefusalReason::NotReady)?;
    if applied.config.paths.reverse_from.is_empty() {
        return Err(RefusalReason::WrongCluster);
    }

    // On Kubernetes, the address of a connection is that of the pod. Where it differs, the gateway
    // hands over to itself.
    let own_ip = connection
        .stream
        .local_addr()
        .map(|address| address.ip().to_canonical())
        .ok();
    let own_address = own_ip.zip(proxy.internal_port).map(SocketAddr::from);
    let address = match (arrival, ticket) {
        (Arrival::Internal, _) => None,
        (_, Some(_)) => proxy.replicas.address(replica),
        (_, None) => Some(select_replica(proxy, replica, own_address)?),
    };

    if let Some(address) = address
        && Some(address) != own_address
    {
        drop(applied);
        return hand_over(proxy, connection, address).await;
    }
    if ticket.is_some() {
        // Its client has given up, or another gateway was faster.
        return Err(RefusalReason::ClientClosed);
    }

    let replica = address.map_or(replica, ReplicaId::of);
    serve_session(proxy, applied, connection, replica).await?;
    Ok(None)
}

/// The ready replica for a new session: `wanted`, or else this gateway, or else any replica.
/// The client of a removed replica learns of the new ones only from a response.
fn select_replica(
    proxy: &ProxyState,
    wanted: ReplicaId,
    own_address: Option<SocketAddr>,
) -> Result<SocketAddr, RefusalReason> {
    let best = proxy
        .replicas
        .ready()
        .into_iter()
        .min_by_key(|(id, address)| {
            (
                *id != wanted,
                Some(*address) != own_address,
                rand::random::<u32>(),
            )
        });
    let (_, address) = best.ok_or(RefusalReason::NotReady)?;
    Ok(address)
}

/// Reads the ClientHello, and serves the reverse session until it ends.
async fn serve_session(
    proxy: &Arc<ProxyState>,
    applied: Arc<AppliedConfig>,
    connection: ReverseConnection,
    replica: ReplicaId,
) -> Result<(), RefusalReason> {
    let ReverseConnection {
        mut stream,
        client,
        bytes,
        is_proxied,
        reservation,
        ..
    } = connection;

    // After a handover, the client is not local, although it is at the internal listener.
    reservation.enter(&proxy.unverified, Step::FirstBytes, client);

    let hello = timeout(
        Duration::from_secs(proxy.limits.hello_seconds),
        hello::read_rest(&mut stream, bytes),
    );
    let (hello, bytes) = hello.await.map_err(|_| RefusalReason::SlowHello)??;

    let inbound = InboundConnection {
        stream,
        client,
        bytes,
        hello,
        is_proxied,
        reservation,
        log: LoggedConnection::default(),
    };
    Box::pin(server::serve(proxy, applied, inbound, replica)).await
}

/// Sends the connection to the internal listener of a replica, which hands over no further.
async fn hand_over(
    proxy: &Arc<ProxyState>,
    connection: ReverseConnection,
    address: SocketAddr,
) -> Result<Option<Box<Relayed>>, RefusalReason> {
    let ReverseConnection {
        stream,
        client,
        header,
        bytes,
        is_proxied,
        reservation,
    } = connection;
    let purpose = if header.ticket.is_some() {
        Purpose::CallbackHandover
    } else {
        Purpose::SessionHandover
    };
    purpose.check_limits(proxy, client)?;

    let (_, mut replica) = proxy.dial_endpoint(&[address], FirstData::Ours).await?;
    let first = [
        Header {
            replica: ReplicaId::of(address),
            ..header
        }
        .encode(),
        bytes,
    ]
    .concat();
    replica
        .write_all(&with_proxied(is_proxied, &first))
        .await
        .map_err(|_| RefusalReason::Unreachable)?;
    let tracked = proxy
        .tracker
        .register(ConnectionKind::Forwarded(None))
        .map_err(refusal)?;
    let guard = ForwardGuard::new(proxy, purpose, client, &reservation);
    // The replica is the end of a tunnel, so this gateway copies the mark like other data.
    let mut relayed = Relayed::forwarded([stream, replica].map(Side::direct), tracked, guard, None);
    if header.ticket.is_some() {
        return Ok(Some(relayed));
    }
    // A session would never end by itself, and delay the end of the drain.
    proxy.draining.run_until_cancelled(relayed.run(proxy)).await;
    Ok(None)
}
