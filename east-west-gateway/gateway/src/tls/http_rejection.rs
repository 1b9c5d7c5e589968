//! Refuses a connection with an HTTP response.
//!
//! In TLS 1.3 a proxy has sent its request before it learns that the connection failed. After a
//! mere disconnect it may not retry, because a workload might have processed the request. An HTTP
//! response states that none has.

use std::time::Duration;

use agent_data_plane::UNREACHED_HEADER;
use east_west_gateway_route::{ClientProtocol, RefusalReason};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::ClientTlsStream;
use crate::listen::lingering_close;

/// Maximum time to wait for the first request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// An empty SETTINGS frame, which must come first, and a GOAWAY frame without error and with last
/// stream 0. It means that no stream was processed and all can be retried (RFC 9113 sections 3.4
/// and 6.8).
const GO_AWAY: [u8; 26] = [
    0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
];

/// Waits for the first request, responds in its protocol, and closes the connection.
pub(super) async fn reject_http(mut client: ClientTlsStream, reason: RefusalReason) {
    let response = match timeout(REQUEST_TIMEOUT, detect_protocol(&mut client)).await {
        Ok(ClientProtocol::Http1) => http_response(reason).into_bytes(),
        Ok(ClientProtocol::Http2) => GO_AWAY.to_vec(),
        Ok(ClientProtocol::Other | ClientProtocol::NeedMore) | Err(_) => Vec::new(),
    };

    // The client may have disconnected, which needs no handling.
    let _disconnected = client.write_all(&response).await;
    let _disconnected = client.shutdown().await;
    lingering_close(client.into_inner().0.into_inner()).await;
}

async fn detect_protocol(client: &mut ClientTlsStream) -> ClientProtocol {
    let mut received = Vec::new();
    loop {
        match client.read_buf(&mut received).await {
            Ok(0) | Err(_) => return ClientProtocol::Other,
            Ok(_) => match ClientProtocol::detect(&received) {
                ClientProtocol::NeedMore => {}
                protocol => return protocol,
            },
        }
    }
}

pub(crate) fn http_response(reason: RefusalReason) -> String {
    let reason = reason.label();
    format!(
        "HTTP/1.1 503 Service Unavailable\r\n{UNREACHED_HEADER}: {reason}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
    )
}
