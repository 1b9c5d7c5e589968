//! Detects HTTP on ports without a declared protocol, as the sidecar of a client would. The sidecar of the endpoint cannot do it: it
//! selects its filters before it decrypts the connection.

use std::io;

use east_west_gateway_route::client_protocol::ClientProtocol;
use federation_model::data_plane::{AppProtocol, EgressListener, HTTP_DETECTION};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Whether the gateway must announce HTTP to the endpoint. What it reads from the client is in `buffered`.
pub(super) async fn announces_http(
    port: &EgressListener,
    client: &mut TcpStream,
    buffered: &mut Vec<u8>,
) -> io::Result<bool> {
    if port.app != AppProtocol::Undeclared || !port.targets().any(|target| target.via.reaches_workload()) {
        return Ok(false);
    }
    let detect = async {
        while client.read_buf(buffered).await? > 0 {
            match ClientProtocol::detect(buffered) {
                ClientProtocol::Http1 | ClientProtocol::Http2 => return Ok(true),
                ClientProtocol::Other => break,
                ClientProtocol::NeedMore => {}
            }
        }
        Ok(false)
    };
    timeout(HTTP_DETECTION, detect).await.unwrap_or(Ok(false))
}
