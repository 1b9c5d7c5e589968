//! Detects HTTP on ports without a declared protocol, as the sidecar of a client would. The sidecar
//! of the endpoint cannot do it: it selects its filters before it decrypts the connection.

use std::io;

use agent_data_plane::HTTP_DETECTION;
use east_west_gateway_route::client_protocol::ClientProtocol;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Whether the client sends HTTP. What was read from it is in `buffered`.
pub async fn detect_http(client: &mut TcpStream, buffered: &mut Vec<u8>) -> io::Result<bool> {
    let detect = async {
        loop {
            match ClientProtocol::detect(buffered) {
                ClientProtocol::Http1 | ClientProtocol::Http2 => return Ok(true),
                ClientProtocol::Other => break,
                ClientProtocol::NeedMore if client.read_buf(buffered).await? == 0 => break,
                ClientProtocol::NeedMore => {}
            }
        }

        Ok(false)
    };

    timeout(HTTP_DETECTION, detect).await.unwrap_or(Ok(false))
}
