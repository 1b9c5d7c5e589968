//! Sockets for egress listeners on the gateway's own addresses.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use east_west_gateway_data_path::dial::set_socket_options;
use federation_kit::bind::BindError;
use federation_kit::udp::DatagramSocket;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, UdpSocket};

/// Maximum number of connections that wait to be accepted.
pub(crate) const BACKLOG: i32 = 1_024;

/// Default listen addresses: `::`, which also accepts IPv4, or `0.0.0.0` if the kernel does not
/// support IPv6.
pub fn default_addresses() -> Vec<IpAddr> {
    let probe = SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0));
    match socket(probe, false, false) {
        Ok(_closed) => vec![probe.ip()],
        Err(_no_ipv6) => vec![Ipv4Addr::UNSPECIFIED.into()],
    }
}

/// Binds an address. With `dual_stack`, `::` also accepts IPv4; otherwise IPv4 addresses can use
/// the same port.
pub(super) fn bind(address: SocketAddr, dual_stack: bool) -> Result<TcpListener, BindError> {
    let bound = socket(address, !dual_stack, false).and_then(|socket| {
        socket.listen(BACKLOG)?;
        TcpListener::from_std(socket.into())
    });
    bound.map_err(|error| BindError::new(address, error))
}

/// The same for datagrams.
pub(super) fn bind_udp(
    address: SocketAddr,
    dual_stack: bool,
) -> Result<DatagramSocket<UdpSocket>, BindError> {
    let bind = || {
        let socket = Socket::new(
            Domain::for_address(address),
            Type::DGRAM,
            Some(Protocol::UDP),
        )?;

        if address.is_ipv6() {
            socket.set_only_v6(!dual_stack)?;
        }

        socket.bind(&address.into())?;
        socket.set_nonblocking(true)?;
        DatagramSocket::new(UdpSocket::from_std(socket.into())?)
    };

    bind().map_err(|error| BindError::new(address, error))
}

/// Binds a socket. With `shared`, others of this process can have the same address.
pub(crate) fn socket(address: SocketAddr, only_v6: bool, shared: bool) -> io::Result<Socket> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;

    if address.is_ipv6() {
        socket.set_only_v6(only_v6)?;
    }

    // A restart does not have to wait for old connections.
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(shared)?;
    socket.set_nonblocking(true)?;
    set_socket_options(&socket);
    socket.bind(&address.into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn listener_supports_dual_stack_and_separate_sockets() {
        let [all] = default_addresses()[..] else {
            panic!("one address")
        };

        let listener = bind(SocketAddr::new(all, 0), true).unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port))
            .await
            .unwrap();

        let taken = bind(SocketAddr::new(all, port), true).unwrap_err();
        assert!(taken.to_string().contains("another process"), "{taken}");

        drop(listener);

        if all.is_ipv6() {
            // Another test can use the IPv4 port.
            let is_separate = (0..64).any(|_| {
                let first = bind((Ipv6Addr::UNSPECIFIED, 0).into(), false).unwrap();
                let port = first.local_addr().unwrap().port();
                bind((Ipv4Addr::UNSPECIFIED, port).into(), false).is_ok()
            });
            assert!(is_separate);
        }
    }
}
