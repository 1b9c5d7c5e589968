//! Serves the sessions of other gateways.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use east_west_gateway_data_path::buffers;
use east_west_gateway_data_path::link::PeerPath;
use east_west_gateway_data_path::tunnel::{
    BatchedIo, Lease, Monitor, MovableStream, SEND_BUFFER, SessionLoad, TunnelStream,
    server_options,
};
use east_west_gateway_route::session::liveness::Liveness;
use east_west_gateway_route::{ClientKey, RefusalReason};
use federation_trust::verify::VerifiedPeer;
use h2::RecvStream;
use h2::server::SendResponse;
use http::{Request, Response, StatusCode};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::request::{ConnectRequest, MoveToken, status};
use crate::access_log::LoggedConnection;
use crate::datagrams;
use crate::listen::ingress;
use crate::permits::Permit;
use crate::proxy_state::ProxyState;
use crate::tls::ClientTlsStream;
use crate::transport::Transport;

/// Maximum size of the headers of one request. The default of h2 is 16 MiB.
const MAX_HEADER_BYTES: u32 = 16 * 1024;

/// Serves a session until it ends. `from` is the address of the client. After `retired`, the
/// session takes no new connections.
pub async fn serve(
    proxy: &Arc<ProxyState>,
    mut client: ClientTlsStream,
    caller: VerifiedPeer,
    from: SocketAddr,
    retired: &CancellationToken,
    log: LoggedConnection,
) -> Result<(), RefusalReason> {
    let mut options =
        server_options(u32::try_from(proxy.limits.max_connections).unwrap_or(u32::MAX));
    let window = buffers::pressure().window();
    options
        .initial_window_size(window)
        .enable_connect_protocol()
        .max_header_list_size(MAX_HEADER_BYTES);
    let limit = Duration::from_secs(proxy.limits.handshake_seconds);

    // No other connection reports to this path, so the session waits for its client as in an
    // outage.
    let path = Arc::new(PeerPath::default());
    let socket = client.get_mut().0.get_mut();
    socket.report_to(Arc::clone(&path));

    let activity = socket.begin_session();
    client.get_mut().1.set_buffer_limit(SEND_BUFFER);
    let handshake = timeout(limit, options.handshake::<_, Bytes>(BatchedIo::new(client))).await;
    let mut session = match handshake {
        Ok(Ok(session)) => session,
        Ok(Err(_)) => return Err(RefusalReason::HandshakeFailed),
        Err(_elapsed) => return Err(RefusalReason::SlowHandshake),
    };

    let pings = session.ping_pong().expect("the connection is new");
    let load = Arc::<SessionLoad>::default();

    let mut monitor = Monitor::start(
        pings,
        activity,
        path,
        Arc::clone(&load),
        proxy.peers.context.windows.clone(),
        window,
    );

    let mut is_retired = false;

    loop {
        let next = poll_fn(|cx| {
            if let Poll::Ready(request) = session.poll_accept(cx) {
                return Poll::Ready(request);
            }
            while ready!(monitor.poll(cx, |size| session.set_initial_window_size(size)))
                != Liveness::Dead
            {}
            Poll::Ready(None)
        });

        tokio::select! {
            request = next => {
                let Some(Ok((request, respond))) = request else { return Ok(()) };
                let stream = NewStream { request, respond, lease: load.lease() };
                match MoveToken::from_request(&stream.request) {
                    Some(token) => continue_connection(proxy, &caller, token, stream),
                    None => proxy.connections.spawn("tunnelled connection", handle(Arc::clone(proxy), caller.clone(), from, stream, log.begin_stream())),
                }
            }
            // Open connections continue.
            () = retired.cancelled(), if !is_retired => {
                session.graceful_shutdown();
                is_retired = true;
            }
        }
    }
}

/// A stream that waits for its response.
struct NewStream {
    request: Request<RecvStream>,
    respond: SendResponse<Bytes>,
    lease: Lease,
}

impl NewStream {
    /// Sends the response. Returns `None` if the client has reset the stream.
    fn accept(mut self, response: Response<()>) -> Option<TunnelStream> {
        let to_client = self.respond.send_response(response, false).ok()?;
        Some(TunnelStream::new(to_client, self.request.into_body()).with_lease(self.lease))
    }

    fn reject(mut self, status: StatusCode) {
        let mut response = Response::new(());
        *response.status_mut() = status;
        let _reset = self.respond.send_response(response, true);
    }
}

/// Hands the stream to an open connection of the same client, which remains subject to its
/// policies.
fn continue_connection(
    proxy: &ProxyState,
    caller: &VerifiedPeer,
    token: MoveToken,
    stream: NewStream,
) {
    if !proxy.bundles.load().still_trusts(caller) {
        return stream.reject(StatusCode::FORBIDDEN);
    }
    let Some(connection) = proxy.moves.take(&(caller.id.clone(), token)) else {
        return stream.reject(StatusCode::NOT_FOUND);
    };

    if let Some(stream) = stream.accept(Response::new(())) {
        let _ended = connection.send(stream);
    }
}

/// What a stream is connected to.
enum Server {
    Connection(Permit, ingress::Terminated, TcpStream),
    Datagrams(datagrams::ingress::Opened),
}

/// Responds to a stream, and forwards its data until the connection ends.
async fn handle(
    proxy: Arc<ProxyState>,
    caller: VerifiedPeer,
    from: SocketAddr,
    stream: NewStream,
    log: LoggedConnection,
) {
    let move_key =
        MoveToken::offered(stream.request.headers()).map(|token| (caller.id.clone(), token));

    let server = match connect(&proxy, caller, from, &stream.request, &log).await {
        Ok(server) => server,
        Err(reason) => {
            proxy.record_refusal(&log, reason);
            stream.reject(status(reason));
            return;
        }
    };

    // The response repeats the token only if the connection can move to another session.
    let mut response = Response::new(());
    let mut mover = None;
    if let Some(key @ (_, token)) = move_key {
        mover = proxy.moves.register(key);
        if mover.is_some() {
            token.offer(response.headers_mut());
        }
    }

    let Some(stream) = stream.accept(response) else {
        return;
    };
    let client = MovableStream::new(stream, mover);

    match server {
        Server::Connection(_permit, terminated, server) => {
            terminated.relay(&proxy, client, server).await
        }
        Server::Datagrams(opened) => opened.relay(&proxy, client).await,
    }
}

/// Authorizes a CONNECT request, and connects to an endpoint of its service.
async fn connect(
    proxy: &Arc<ProxyState>,
    caller: VerifiedPeer,
    from: SocketAddr,
    request: &Request<RecvStream>,
    log: &LoggedConnection,
) -> Result<Server, RefusalReason> {
    let mut request = ConnectRequest::from_http(request)?;
    log.set_service(request.transport, &request.target);

    // Only a gateway may name another client.
    let mut client = from;
    if caller.id.is_gateway() {
        client = request.client.unwrap_or(from);
        log.update(|line| {
            line.client = client;
            line.workload = request.workload.take();
        });
    }

    let server = match request.transport {
        Transport::Tcp => connect_endpoint(proxy, &caller, client, &request, log).await,
        Transport::Udp => {
            datagrams::ingress::Opened::new(proxy, &request, &caller, client, log.clone())
                .map(Server::Datagrams)
        }
    };

    if let Err(RefusalReason::PolicyDenied) = server
        && let Some(applied) = proxy.current()
    {
        let port = (request.transport, &request.target);
        proxy.denials.record(&applied.config, port, &caller.id, log);
    }
    server
}

async fn connect_endpoint(
    proxy: &ProxyState,
    caller: &VerifiedPeer,
    client: SocketAddr,
    request: &ConnectRequest,
    log: &LoggedConnection,
) -> Result<Server, RefusalReason> {
    let permit = proxy
        .ingress_permits
        .try_acquire(caller.id.trust_domain())
        .ok_or(RefusalReason::TooManyConnections)?;

    let target = request.target.clone();
    let terminated = ingress::Terminated::register(proxy, target, caller.clone(), log.clone())?;
    let key = Some(ClientKey::of(client.ip()));
    let server = terminated
        .connect(proxy, &request.subset, client, key)
        .await?;

    Ok(Server::Connection(permit, terminated, server))
}
