//! Connections to an ambient pod.

use std::net::SocketAddr;
use std::sync::Arc;

use agent_ambient::{Hop, Inbound, Member};
use east_west_gateway_data_path::dial::FirstData;
use east_west_gateway_data_path::tunnel::SEND_BUFFER;
use east_west_gateway_route::{RefusalReason, sni};
use federation_kit::exit::chain;
use tokio::io::AsyncWriteExt;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::either::Either;

use crate::connection::{Accepted, Connection, PodProxy};
use crate::handshake::{self, HANDSHAKE_TIMEOUT, Handshake};
use crate::late_detection::{self, Detected};
use crate::refusals::{self, Subject};
use crate::session::{self, ServedSession};
use crate::stream::{Client, Server, TlsClient, close_server, plain};
use crate::{application, waypoint};

/// The beginning of a connection, or of the session that carries it.
struct Origin {
    proxy: Arc<PodProxy>,
    source: SocketAddr,
    destination: SocketAddr,
    handshake: Handshake,
}

pub(crate) async fn serve(proxy: Arc<PodProxy>, accepted: Accepted) {
    let Accepted {
        source,
        destination,
        ..
    } = accepted;
    let member = Arc::clone(&proxy.pod.access.borrow().member);

    // Boxed, so that an open connection does not keep the memory of its handshake.
    let accepted = Box::pin(timeout(
        HANDSHAKE_TIMEOUT,
        handshake::accept(&proxy, &member, accepted),
    ))
    .await;

    let accepted = accepted
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .inspect_err(|error| {
            proxy.node.rejected.inc();
            tracing::debug!(pod = proxy.pod.name, %source, %error, "handshake failed");
        });
    let Ok((client, handshake, permit)) = accepted else {
        return;
    };

    let origin = Origin {
        proxy,
        source,
        destination,
        handshake,
    };

    match (client, origin.handshake.session_window) {
        (Either::Right(Either::Left(client)), Some(window)) => {
            let permits = permit.semaphore();
            Box::pin(serve_session(&origin.into(), client, permits, window)).await;
        }
        (client, _) => serve_connection(&origin, member, client).await,
    }
}

async fn serve_session(
    origin: &Arc<Origin>,
    mut client: TlsClient,
    permits: &Arc<Semaphore>,
    window: u32,
) {
    let Origin { proxy, source, .. } = &**origin;
    let accept = |stream, permit| {
        let origin = Arc::clone(origin);
        let member = Arc::clone(&proxy.pod.access.borrow().member);
        proxy.node.connections.spawn("connection", async move {
            serve_connection(&origin, member, Either::Right(Either::Right(stream))).await;
            drop(permit);
        });
    };

    client.get_mut().1.set_buffer_limit(SEND_BUFFER);

    let limit = proxy.node.settings.max_connections.get() as usize;
    let session = ServedSession {
        permits,
        budget: &proxy.budget,
        lifetimes: &proxy.node.lifetimes,
        window,
        lifetime: session::lifetime_for(&client, permits, limit),
    };

    let served = Box::pin(session.run(client, accept));
    if let Some(Err(error)) = proxy.ended.run_until_cancelled(served).await {
        tracing::debug!(pod = proxy.pod.name, %source, %error, "session failed");
    }
}

async fn serve_connection(origin: &Origin, member: Arc<Member>, mut client: Client) {
    let mut connection = Connection::new(&origin.proxy, origin.source, origin.destination);
    let needs_detection = origin
        .handshake
        .needs_late_detection(&member, origin.destination.port());

    let Some(mut server) = Box::pin(connect(origin, member, &mut connection, &mut client)).await
    else {
        return;
    };

    let mut sent_bytes = 0;
    if needs_detection {
        let Some(sent) = Box::pin(divert_http(
            origin,
            &mut connection,
            &mut client,
            &mut server,
        ))
        .await
        else {
            return;
        };

        sent_bytes = sent;
    }

    connection.relay(&mut client, &mut server, sent_bytes).await;
}

/// Replaces the application by the waypoint if the client sends HTTP. Returns how many bytes
/// `server` has received. Reports its failures.
async fn divert_http(
    origin: &Origin,
    connection: &mut Connection<'_>,
    client: &mut Client,
    server: &mut Server,
) -> Option<usize> {
    let Either::Left(Either::Left(application)) = server else {
        return Some(0);
    };

    let detected = connection
        .while_allowed(late_detection::detect(client, application.get_mut()))
        .await;

    let (received, is_partly_sent) = match detected
        .inspect_err(|error| connection.log([0, 0], Some(error)))
        .ok()?
    {
        Detected::Other { bytes } => return Some(bytes),
        Detected::Http {
            received,
            is_partly_sent,
        } => (received, is_partly_sent),
    };

    // Without a reset, a server can take the beginning of a line for a request.
    if !is_partly_sent {
        close_server(server);
    }

    connection.inbound.as_mut()?.hop = Hop::ToWaypoint;
    let connected = waypoint::connect(
        &origin.proxy,
        connection,
        connection.inbound.as_ref()?,
        origin.source.port(),
    )
    .await;

    *server = connected
        .inspect_err(|error| connection.fail(RefusalReason::Unreachable, error))
        .ok()?;

    let send = async {
        server.write_all(&received).await?;
        server.flush().await
    };

    connection
        .while_allowed(send)
        .await
        .inspect_err(|error| connection.log([0, 0], Some(error)))
        .ok()?;
    Some(received.len())
}

/// Authorizes the client, and connects to the application or the waypoint. Reports its failures.
async fn connect(
    &Origin {
        ref proxy,
        source,
        destination,
        ref handshake,
    }: &Origin,
    member: Arc<Member>,
    connection: &mut Connection<'_>,
    client: &mut Client,
) -> Option<Server> {
    let Handshake {
        peer,
        server_name,
        protocols,
        ..
    } = handshake;
    let hop = handshake.hop(&member, destination.port());
    let mut inbound = Inbound {
        client: peer.as_ref().map(|peer| peer.id.clone()),
        routed_for: None,
        source: source.ip(),
        destination,
        service: None,
        server_name: server_name.clone(),
        hop,
    };
    let federation = Arc::clone(&proxy.pod.access.borrow().federation);
    let named = sni::parse(server_name).ok().map(|(port, _)| port);
    inbound.service = named.filter(|port| member.serves(port, &inbound, &federation));

    let resolved = inbound
        .resolve_client(member.waypoint.as_ref(), protocols)
        .map_err(String::from);
    connection.service = member.port_services.get(&destination.port()).cloned();
    connection.inbound = Some(inbound);
    connection.peer = peer.clone();
    let authorized = resolved.and_then(|()| connection.authorize());
    authorized
        .inspect_err(|reason| connection.fail(RefusalReason::PolicyDenied, reason))
        .ok()?;

    let server = match &connection.inbound {
        Some(inbound) if hop == Hop::ToWaypoint => {
            waypoint::connect(proxy, connection, inbound, source.port()).await
        }
        _ => application::connect(proxy, source.ip(), destination, FirstData::Unknown)
            .await
            .inspect_err(|error| refusals::suspect(proxy, destination, Subject::Application, error))
            .map(plain)
            .map_err(|error| chain(&error).to_string()),
    };
    // The relay notices if the client has disconnected.
    let _disconnected = handshake::reply(client, server.is_ok()).await;
    server
        .inspect_err(|error| connection.fail(RefusalReason::Unreachable, error))
        .ok()
}
