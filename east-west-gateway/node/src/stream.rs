//! The two sides of a connection.

use east_west_gateway_data_path::copy::Close;
use east_west_gateway_data_path::prefixed::PrefixedIo;
use east_west_gateway_data_path::tunnel::TunnelStream;
use tokio::net::TcpStream;
use tokio_util::either::Either;

type Socket = PrefixedIo<TcpStream>;
type MaybeTls<S> = Either<S, Box<tokio_rustls::client::TlsStream<S>>>;

/// A TCP connection, or the tunnel of a virtual machine.
pub(crate) type Transport = MaybeTls<Socket>;
pub(crate) type TlsClient = Box<tokio_rustls::server::TlsStream<Socket>>;
pub(crate) type TlsServer = Box<tokio_rustls::client::TlsStream<Transport>>;

/// A connection with mTLS has its own handshake, or is part of a session.
pub(crate) type Mtls<Single> = Either<Single, TunnelStream>;
pub(crate) type Client = Either<Socket, Mtls<TlsClient>>;
pub(crate) type Server = Either<Transport, Mtls<TlsServer>>;

pub(crate) fn socket(stream: TcpStream) -> Socket {
    PrefixedIo::new(Vec::new(), stream)
}

pub(crate) fn plain(stream: TcpStream) -> Server {
    Either::Left(Either::Left(socket(stream)))
}

/// Lets the kernel deliver the remaining data after the close, instead of a reset.
pub(crate) fn close_client(client: &Client) {
    match client {
        Either::Left(plain) => close(plain),
        Either::Right(Either::Left(tls)) => close(tls.get_ref().0),
        Either::Right(Either::Right(_in_session)) => {}
    }
}

/// Like [`close_client`].
pub(crate) fn close_server(server: &Server) {
    let transport = match server {
        Either::Left(plain) => plain,
        Either::Right(Either::Left(tls)) => tls.get_ref().0,
        Either::Right(Either::Right(_in_session)) => return,
    };

    close(match transport {
        Either::Left(direct) => direct,
        Either::Right(tunnel) => tunnel.get_ref().0,
    });
}

fn close(socket: &Socket) {
    Close::Orderly.set(socket.get_ref());
}
