//! The beginning of a connection outside of a session: with the [`preamble`] if the peer supports
//! it, as node proxies do.

use std::io;
use std::time::Duration;

use east_west_gateway_data_path::link::PeerStream;
use east_west_gateway_data_path::preamble;
use east_west_gateway_route::{ClientKey, RefusalReason};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{ClientTlsStream, http_rejection::reject_http};
use crate::listen::lingering_close;

/// Maximum number of bytes from the client that are buffered until an upstream is connected.
const MAX_BUFFERED: usize = 64 * 1024;
/// Size of one read from the client.
const READ_SIZE: usize = 4 * 1024;

/// Reports the connect result to the client: with the reply of the preamble, or else with an HTTP
/// response on failure.
pub async fn send_reply<S>(
    mut client: ClientTlsStream,
    server: Result<S, RefusalReason>,
) -> Result<(ClientTlsStream, S), RefusalReason> {
    if !preamble::is_negotiated(client.get_ref().1) {
        return match server {
            Ok(server) => Ok((client, server)),
            Err(reason) => {
                reject_http(client, reason).await;
                Err(reason)
            }
        };
    }

    match (
        preamble::send_reply(&mut client, server.is_ok()).await,
        server,
    ) {
        (Ok(()), Ok(server)) => Ok((client, server)),
        // The client has disconnected.
        (Err(_), Ok(_)) => Err(RefusalReason::HandshakeFailed),
        (_, Err(reason)) => {
            // Unread data would cause a reset, which could discard the reply.
            let _disconnected = client.shutdown().await;
            lingering_close(client.into_inner().0.into_inner()).await;
            Err(reason)
        }
    }
}

/// Returns the key for session affinity: the key in the preamble, or `seen` for other clients.
pub async fn read_client_key(
    caller: &mut ClientTlsStream,
    seen: Option<ClientKey>,
    limit: Duration,
) -> Result<Option<ClientKey>, RefusalReason> {
    if !preamble::is_negotiated(caller.get_ref().1) {
        return Ok(seen);
    }
    match timeout(limit, preamble::read_key(caller)).await {
        Ok(Ok(key)) => Ok(key),
        Ok(Err(_)) => Err(RefusalReason::HandshakeFailed),
        Err(_elapsed) => Err(RefusalReason::SlowHandshake),
    }
}

/// Result of sending a connection to an upstream.
#[derive(Debug)]
pub enum ConnectReply {
    /// An endpoint accepted the connection.
    Connected,
    /// No endpoint is reachable, and none received any data.
    Unreachable,
    /// The gateway does not allow the connection, and forwarded no data.
    Refused,
    /// The connection failed without a reply. An endpoint may have processed the data.
    Failed(io::Error),
    /// The client has disconnected.
    ClientClosed,
}

/// Sends the client data that was buffered so far to an endpoint that has accepted the connection.
pub async fn connect_endpoint(
    server: &mut (impl AsyncWrite + Unpin),
    buffered: &[u8],
) -> ConnectReply {
    server
        .write_all(buffered)
        .await
        .map_or_else(ConnectReply::Failed, |()| ConnectReply::Connected)
}

/// Sends the client key and the buffered data to a peer, and forwards new data until the reply
/// arrives.
pub async fn connect_gateway(
    client: &mut TcpStream,
    key: Option<ClientKey>,
    server: &mut PeerStream,
    buffered: &mut Vec<u8>,
) -> ConnectReply {
    let has_preamble = preamble::is_negotiated(server.get_ref().1);
    let (mut from_gateway, mut to_gateway) = tokio::io::split(server);
    let mut sent = 0;
    let mut client_open = true;

    if has_preamble && let Err(error) = preamble::send_key(&mut to_gateway, key).await {
        return ConnectReply::Failed(error);
    }

    loop {
        let unsent = buffered.get(sent..).unwrap_or_default();
        if !unsent.is_empty() {
            if let Err(error) = write(&mut to_gateway, unsent).await {
                return ConnectReply::Failed(error);
            }
            sent = buffered.len();
        }

        if !has_preamble {
            return ConnectReply::Connected;
        }

        buffered.reserve(READ_SIZE);

        tokio::select! {
            result = preamble::read_reply(&mut from_gateway) => return match result {
                Ok(true) => ConnectReply::Connected,
                Ok(false) => ConnectReply::Unreachable,
                Err(error) => ConnectReply::Failed(error),
            },
            // After the end of the client's data, the relay will read the end again.
            result = client.read_buf(buffered), if client_open && sent < MAX_BUFFERED => match result {
                Ok(read) => client_open = read > 0,
                Err(_) => return ConnectReply::ClientClosed,
            },
        }
    }
}

async fn write(to: &mut (impl AsyncWrite + Unpin), data: &[u8]) -> io::Result<()> {
    to.write_all(data).await?;
    to.flush().await
}
