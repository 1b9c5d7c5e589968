//! Reads the first bytes of an accepted connection, which say what it is.

use std::net::SocketAddr;
use std::time::Duration;

use east_west_gateway_route::RefusalReason;
use east_west_gateway_route::decide::offers_proxied;
use east_west_gateway_route::forward::Arrival;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::either::Either;

use super::{hello, lingering_close};
use crate::proxy_header;
use crate::proxy_state::ProxyState;
use crate::reverse::accept::ReverseConnection;
use crate::reverse::wire::{Header, read_proxied};
use crate::tls::InboundConnection;

/// What a client has opened.
pub(super) enum Opening {
    /// The health check of a load balancer.
    HealthCheck,
    /// A reverse session or a callback.
    Reverse(ReverseConnection),
    /// A TLS connection.
    Tls(InboundConnection),
}

/// A client that sent something else gets a TLS alert where possible.
pub(super) async fn read(
    proxy: &ProxyState,
    arrival: Arrival,
    mut stream: TcpStream,
    client: SocketAddr,
) -> Result<Opening, RefusalReason> {
    let limit = Duration::from_secs(proxy.limits.hello_seconds);
    let first = async {
        let has_proxy_header = proxy.expects_proxy_header && arrival == Arrival::Public;
        let client = if has_proxy_header {
            proxy_header::read(&mut stream).await?
        } else {
            Some(client)
        };
        let Some(client) = client else {
            return Ok(None);
        };
        let mut bytes = Vec::with_capacity(hello::FIRST_READ);
        let is_proxied = read_proxied(&mut stream, &mut bytes).await?;
        let first = match Header::read(&mut stream, &mut bytes).await? {
            Some(header) => Either::Left((header, bytes)),
            None => Either::Right(hello::read_rest(&mut stream, bytes).await?),
        };
        Ok(Some((client, is_proxied, first)))
    };
    match timeout(limit, first)
        .await
        .map_err(|_elapsed| RefusalReason::SlowHello)?
    {
        Ok(None) => Ok(Opening::HealthCheck),
        Ok(Some((client, is_proxied, Either::Left((header, bytes))))) => {
            Ok(Opening::Reverse(ReverseConnection {
                stream,
                client,
                header,
                bytes,
                is_proxied,
            }))
        }
        Ok(Some((client, is_proxied, Either::Right((hello, bytes))))) => {
            let is_proxied = is_proxied || offers_proxied(&hello);
            Ok(Opening::Tls(InboundConnection {
                stream,
                client,
                bytes,
                hello,
                is_proxied,
            }))
        }
        Err(reason @ (RefusalReason::MalformedHello | RefusalReason::LongHello)) => {
            lingering_close::send_alert(stream, &lingering_close::DECODE_ERROR).await;
            Err(reason)
        }
        Err(reason) => {
            lingering_close(stream).await;
            Err(reason)
        }
    }
}
