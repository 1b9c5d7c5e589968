//! Reads the first bytes of an accepted connection, which say what it is.

use std::net::SocketAddr;
use std::time::Duration;

use east_west_gateway_route::decide::offers_proxied;
use east_west_gateway_route::forward::Arrival;
use east_west_gateway_route::{RefusalReason, proxy_header};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::either::Either;

use super::{hello, lingering_close};
use crate::access_log::LoggedConnection;
use crate::proxy_state::ProxyState;
use crate::reverse::accept::ReverseConnection;
use crate::reverse::wire::{Header, read_proxied};
use crate::tls::InboundConnection;
use crate::unverified::{Reservation, Step};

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
    mut client: SocketAddr,
    reservation: Reservation,
) -> Result<Opening, RefusalReason> {
    let limit = Duration::from_secs(proxy.limits.hello_seconds);

    let first = async {
        let mut bytes = Vec::with_capacity(hello::FIRST_READ);
        if proxy.expects_proxy_header && arrival == Arrival::Public {
            if let Some(named) = read_proxy_header(proxy, &mut stream, client, &mut bytes).await? {
                client = named;
                reservation.enter(&proxy.unverified, Step::FirstBytes, client);
            } else if bytes.is_empty()
                && matches!(stream.read_buf(&mut bytes).await, Ok(0) | Err(_))
            {
                return Ok(None);
            }
        }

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
                reservation,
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
                reservation,
                log: LoggedConnection::default(),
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

/// Returns the client that the load balancer names, or `None` if the load balancer itself connects.
async fn read_proxy_header(
    proxy: &ProxyState,
    stream: &mut TcpStream,
    peer: SocketAddr,
    bytes: &mut Vec<u8>,
) -> Result<Option<SocketAddr>, RefusalReason> {
    let senders = &proxy.proxy_header_senders;
    if !senders
        .iter()
        .any(|range| range.contains(&peer.ip().to_canonical()))
    {
        return Err(RefusalReason::UntrustedProxy);
    }

    hello::read_prefix(stream, bytes, proxy_header::parse)
        .await
        .map_err(|_| RefusalReason::NoProxyHeader)
}
