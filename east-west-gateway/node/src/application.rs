//! The connections of the node proxy to the application of a pod. They use loopback.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use agent_inject::ClientAddress;
use agent_inject::ambient::rules::SWAPPED;
use agent_inject::client_address::CLIENTS;
use east_west_gateway_data_path::copy::reset;
use east_west_gateway_data_path::dial::{DialError, FirstData, connect_socket, set_socket_options};
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_util::either::Either;

use crate::connection::{NO_TIMEOUT, PodProxy};
use crate::stream::Server;

/// Idle time before a keepalive probe. Connection tracking forgets a connection after five days.
/// Frequent probes could cross those of the application, which then get no answer; grpc-go closes
/// the connection after that.
const KEEPALIVE: Duration = Duration::from_secs(3_600);

/// Connects for `client`, from the address that the settings of the pod select.
pub(crate) async fn connect(
    proxy: &PodProxy,
    client: IpAddr,
    application: SocketAddr,
    first: FirstData,
) -> Result<TcpStream, DialError> {
    let client_address = *proxy.client_address.borrow();
    let source = match client_address {
        ClientAddress::Original => client,
        ClientAddress::Fixed => CLIENTS.address_for(application.ip()),
    };

    let socket = || {
        let socket = proxy.socket(application, SWAPPED)?;
        // Otherwise, all connections would share one range of ports.
        setsockopt(&socket, sockopt::IpBindAddressNoPort, &true)?;
        socket.bind(SocketAddr::new(application.ip(), 0))?;
        Ok(socket)
    };

    let socket = socket().map_err(DialError::Connect)?;
    let swapped = SocketAddr::new(source, application.port());
    let stream = connect_socket(socket, swapped, first, NO_TIMEOUT).await?;
    reset(&stream);
    SockRef::from(&stream)
        .set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE))
        .map_err(DialError::Connect)?;
    Ok(stream)
}

/// Starts frequent keepalive probes when one side closes, because connection tracking forgets a
/// half-closed connection after 60 s.
pub(crate) struct HalfCloseKeepalive<'a> {
    server: &'a mut Server,
    is_pending: bool,
}

impl<'a> HalfCloseKeepalive<'a> {
    /// Connections to other servers than the application have such probes from their start.
    pub(crate) fn new(server: &'a mut Server, is_application: bool) -> Self {
        Self {
            server,
            is_pending: is_application,
        }
    }

    fn start(&mut self) {
        if std::mem::take(&mut self.is_pending)
            && let Either::Left(Either::Left(application)) = &self.server
        {
            set_socket_options(application.get_ref());
        }
    }
}

impl AsyncRead for HalfCloseKeepalive<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut *self.server).poll_read(cx, buffer))?;
        if buffer.filled().len() == before {
            self.start();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for HalfCloseKeepalive<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.server).poll_write(cx, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.server).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.start();
        Pin::new(&mut *self.server).poll_shutdown(cx)
    }
}
