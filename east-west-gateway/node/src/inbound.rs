//! Connections to an ambient pod.

use std::net::SocketAddr;
use std::sync::Arc;

use agent_ambient::{Hop, Inbound};
use agent_inject::ambient::rules::TO_APPLICATION;
use east_west_gateway_data_path::dial::FirstData;
use east_west_gateway_route::{RefusalReason, sni};
use federation_kit::exit::chain;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::connection::{Accepted, Client, Connection, NO_TIMEOUT, PodProxy, Server, plain};
use crate::handshake::{self, HANDSHAKE_TIMEOUT, Handshake};
use crate::waypoint;

pub(crate) async fn serve(proxy: Arc<PodProxy>, accepted: Accepted) {
    let Accepted { stream, source, destination, permit: _permit } = accepted;
    let mut connection = Connection::new(&proxy, source, destination);
    // Boxed, so that an open connection does not keep the memory of its handshake.
    let connected = Box::pin(connect(&proxy, &mut connection, stream, (source, destination))).await;
    if let Some((mut client, mut server)) = connected {
        connection.relay(&mut client, &mut server).await;
    }
}

/// Authorizes the client, and connects to the application or the waypoint. Reports its failures.
async fn connect(
    proxy: &PodProxy,
    connection: &mut Connection<'_>,
    stream: TcpStream,
    (source, destination): (SocketAddr, SocketAddr),
) -> Option<(Client, Server)> {
    let member = Arc::clone(&proxy.pod.access.borrow().member);
    let accepted =
        timeout(HANDSHAKE_TIMEOUT, handshake::accept(proxy, &member, stream, destination.port())).await;
    let accepted = accepted.unwrap_or_else(|elapsed| Err(elapsed.into())).inspect_err(|error| {
        proxy.node.rejected.inc();
        tracing::debug!(pod = proxy.pod.name, %source, %error, "handshake failed");
    });
    let Handshake { mut client, peer, server_name, protocols, hop } = accepted.ok()?;
    let mut inbound = Inbound {
        client: peer.as_ref().map(|peer| peer.id.clone()),
        source: source.ip(),
        destination,
        service: sni::parse(&server_name)
            .ok()
            .map(|(port, _)| port)
            .filter(|port| member.services.contains(port)),
        server_name,
        hop,
    };
    let resolved = inbound.resolve_client(member.waypoint.as_ref(), &protocols).map_err(String::from);
    connection.service = member.port_services.get(&destination.port()).cloned();
    (connection.inbound, connection.peer) = (Some(inbound), peer);
    let authorized = resolved.and_then(|()| connection.authorize());
    authorized.inspect_err(|reason| connection.fail(RefusalReason::PolicyDenied, reason)).ok()?;

    let server = match &connection.inbound {
        Some(inbound) if hop == Hop::ToWaypoint => {
            waypoint::connect(proxy, connection, inbound, source.port()).await
        }
        _ => {
            let server = proxy.connect(destination, TO_APPLICATION, FirstData::Unknown, NO_TIMEOUT).await;
            server.map(plain).map_err(|error| chain(&error).to_string())
        }
    };
    // The relay notices if the client has disconnected.
    let _disconnected = handshake::reply(&mut client, server.is_ok()).await;
    Some((client, server.inspect_err(|error| connection.fail(RefusalReason::Unreachable, error)).ok()?))
}
