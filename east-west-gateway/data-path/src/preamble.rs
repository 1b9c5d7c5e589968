//! The protocol `isthmus/2`: the client sends its [`ClientKey`], and the server replies whether it
//! has reached an endpoint.
//!
//! In TLS 1.3, a client is connected before the server has reached an endpoint. After a negative
//! reply, no endpoint has received any data, so the client can try another target. Sessions between
//! node proxies and the tunnels of machines use the same reply.

use std::io;

use east_west_gateway_route::ClientKey;
use east_west_gateway_route::decide::PREAMBLE_ALPN;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::rustls::CommonState;

const CONNECTED: u8 = 1;
const UNREACHABLE: u8 = 0;

/// Whether the TLS handshake has selected this protocol.
pub fn is_negotiated(tls: &CommonState) -> bool {
    tls.alpn_protocol() == Some(PREAMBLE_ALPN.as_bytes())
}

/// Sends the key. A client without session affinity has none.
pub async fn send_key(
    server: &mut (impl AsyncWrite + Unpin),
    key: Option<ClientKey>,
) -> io::Result<()> {
    server.write_all(&ClientKey::to_bytes(key)).await?;
    server.flush().await
}

/// Reads what [`send_key`] has sent.
pub async fn read_key(client: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<ClientKey>> {
    let mut key = [0; 8];
    client.read_exact(&mut key).await?;
    Ok(ClientKey::from_bytes(key))
}

/// Tells the client whether an endpoint has accepted the connection.
pub async fn send_reply(
    client: &mut (impl AsyncWrite + Unpin),
    is_connected: bool,
) -> io::Result<()> {
    client
        .write_u8(if is_connected { CONNECTED } else { UNREACHABLE })
        .await?;
    client.flush().await
}

/// Returns whether an endpoint has accepted the connection. Cancel-safe.
pub async fn read_reply(server: &mut (impl AsyncRead + Unpin)) -> io::Result<bool> {
    Ok(server.read_u8().await? == CONNECTED)
}
