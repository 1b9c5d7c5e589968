//! Closes a refused connection so that the client receives the refusal.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Maximum time to wait for the client to close its side.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of bytes to read and discard.
const MAX_DISCARDED: usize = 64 * 1024;

/// An unencrypted fatal alert (RFC 8446 section 6), for clients that fail before the handshake.
const fn alert(description: u8) -> [u8; 7] {
    [21, 3, 1, 0, 2, 2, description]
}

/// Alert `decode_error`: the client sent a TLS record without a valid ClientHello.
pub const DECODE_ERROR: [u8; 7] = alert(50);
/// Alert `protocol_version`: the client supports no common TLS version.
pub const PROTOCOL_VERSION: [u8; 7] = alert(70);

/// Sends an alert and closes the connection.
pub async fn send_alert(mut stream: TcpStream, message: &[u8]) {
    // The connection is closed even if the client does not receive the alert.
    let _disconnected = stream.write_all(message).await;
    lingering_close(stream).await;
}

/// Closes the write side and discards what the client still sends, within limits. Closing a socket
/// with unread data would send a reset, which can discard an alert that is still in transit.
pub async fn lingering_close(mut stream: impl AsyncRead + AsyncWrite + Unpin) {
    if stream.shutdown().await.is_err() {
        return;
    }

    let mut buf = [0; 1024];
    let mut discarded = 0_usize;

    // The connection is dropped in any case.
    let _closed = timeout(CLOSE_TIMEOUT, async {
        while discarded < MAX_DISCARDED {
            match stream.read(&mut buf).await {
                Ok(n) if n > 0 => discarded = discarded.saturating_add(n),
                _ => break,
            }
        }
    })
    .await;
}
