//! Serves the sessions of other gateways.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use east_west_gateway_data_path::tunnel::{TunnelStream, server_options};
use east_west_gateway_route::{ClientKey, RefusalReason};
use federation_trust::verify::VerifiedPeer;
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use http::{Request, Response};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use super::request::{ConnectRequest, status};
use crate::datagrams;
use crate::listen::ingress;
use crate::proxy_state::ProxyState;
use crate::tls::ClientTlsStream;
use crate::transport::Transport;

/// Serves a session until it ends. `from` is the address of the client.
pub async fn serve(
    proxy: &Arc<ProxyState>,
    client: ClientTlsStream,
    caller: VerifiedPeer,
    from: SocketAddr,
) -> Result<(), RefusalReason> {
    let mut options = server_options(u32::try_from(proxy.limits.max_connections).unwrap_or(u32::MAX));
    options.enable_connect_protocol();
    let limit = Duration::from_secs(proxy.limits.handshake_seconds);
    let handshake = timeout(limit, options.handshake::<_, Bytes>(client)).await;
    let mut session =
        handshake.map_err(|_| RefusalReason::SlowHandshake)?.map_err(|_| RefusalReason::HandshakeFailed)?;
    let mut is_draining = false;
    loop {
        tokio::select! {
            request = session.accept() => {
                let Some(Ok((request, respond))) = request else { return Ok(()) };
                let connection = handle(Arc::clone(proxy), caller.clone(), from, request, respond);
                proxy.connections.spawn("tunnelled connection", connection);
            }
            // Open connections continue.
            () = proxy.draining.cancelled(), if !is_draining => {
                session.graceful_shutdown();
                is_draining = true;
            }
        }
    }
}

/// What a stream is connected to.
enum Server {
    Connection(OwnedSemaphorePermit, ingress::Terminated, TcpStream),
    Datagrams(datagrams::ingress::Opened),
}

async fn handle(
    proxy: Arc<ProxyState>,
    caller: VerifiedPeer,
    from: SocketAddr,
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
) {
    let connected = async {
        let request = ConnectRequest::from_http(&request)?;
        let client = request.client.filter(|_| caller.id.is_gateway()).unwrap_or(from);
        if request.transport == Transport::Udp {
            return datagrams::ingress::Opened::new(&proxy, &request, &caller, client).map(Server::Datagrams);
        }
        let permit = Arc::clone(&proxy.ingress_permits).try_acquire_owned();
        let permit = permit.map_err(|_full| RefusalReason::TooManyConnections)?;
        let ConnectRequest { target, subset, .. } = request;
        let terminated = ingress::Terminated::register(&proxy, target, caller)?;
        let server = terminated.connect(&proxy, &subset, client, Some(ClientKey::of(client.ip()))).await?;
        Ok(Server::Connection(permit, terminated, server))
    };
    let mut reply = |status, is_end| -> Option<SendStream<Bytes>> {
        let mut response = Response::new(());
        *response.status_mut() = status;
        // Fails if the client has ended the session.
        respond.send_response(response, is_end).ok()
    };
    match connected.await {
        Ok(server) => {
            let Some(to_client) = reply(http::StatusCode::OK, false) else { return };
            let client = TunnelStream::new(to_client, request.into_body());
            match server {
                Server::Connection(_permit, terminated, server) => {
                    terminated.relay(&proxy, client, server).await;
                }
                Server::Datagrams(opened) => opened.relay(&proxy, client).await,
            }
        }
        Err(reason) => {
            proxy.metrics.connection_refused(reason);
            reply(status(reason), true);
        }
    }
}
