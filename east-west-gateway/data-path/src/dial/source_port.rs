//! Chooses the source ports of connections, if the kernel's ports would run out.
//!
//! A gateway connects for all clients from one address. After a close, the kernel does not choose
//! the port for the same destination for 60 s, and gets slow once half of its 28,232 ports wait.
//! But it reuses a port that the socket is bound to at once, because TCP timestamps tell the two
//! connections apart. The sysctl `tcp_tw_reuse` would do the same, and needs privileges.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::Instant;

use federation_kit::token_bucket::TokenBucket;
use tokio::net::{TcpSocket, TcpStream};

use super::DialError;

/// Our own ports lie above the kernel's default range, because the kernel does not choose a bound
/// port for any destination.
const FIRST_PORT: u16 = 61_000;
const PORTS: u32 = 4_536;
/// How many own ports one connection tries. Open connections keep theirs.
const ATTEMPTS: usize = 3;

/// The kernel chooses the ports of at most 12,000 connections in a minute. So a firewall sees an
/// early reuse of a port only at rates that need it.
static KERNEL_PORTS: Mutex<TokenBucket> = Mutex::new(TokenBucket::new(100, 6_000));
static STARTED: LazyLock<Instant> = LazyLock::new(Instant::now);
static NEXT_PORT: AtomicU32 = AtomicU32::new(0);

/// Connects a socket that `new_socket` creates.
pub(super) async fn connect(
    new_socket: impl Fn() -> io::Result<TcpSocket>,
    address: SocketAddr,
) -> Result<TcpStream, DialError> {
    let kernel_attempt = if take_kernel_port() { 0 } else { ATTEMPTS };

    for attempt in 0..=ATTEMPTS {
        let socket = new_socket()?;
        let connected = if attempt == kernel_attempt {
            socket.connect(address).await
        } else {
            connect_from(next_port(), socket, address).await
        };

        match connected {
            Err(error) if is_port_in_use(&error) => {}
            result => return Ok(result?),
        }
    }

    // The kernel reports the same error if it has no source address, such as one for IPv6.
    UdpSocket::bind((any_address(address), 0))?.connect(address)?;
    Err(DialError::NoSourcePort)
}

fn take_kernel_port() -> bool {
    let mut ports = KERNEL_PORTS.lock().unwrap_or_else(PoisonError::into_inner);
    ports.take(STARTED.elapsed()).is_ok()
}

fn next_port() -> u16 {
    let offset = NEXT_PORT.fetch_add(1, Ordering::Relaxed) % PORTS;
    FIRST_PORT + u16::try_from(offset).unwrap_or_default()
}

async fn connect_from(port: u16, socket: TcpSocket, address: SocketAddr) -> io::Result<TcpStream> {
    // If the destination is local and does not listen, the socket would connect to itself.
    if port == address.port() {
        return Err(ErrorKind::AddrInUse.into());
    }

    socket.set_reuseaddr(true)?;
    socket.bind(SocketAddr::new(any_address(address), port))?;
    socket.connect(address).await
}

fn any_address(destination: SocketAddr) -> IpAddr {
    if destination.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    }
}

fn is_port_in_use(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::AddrInUse | ErrorKind::AddrNotAvailable
    )
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn own_port_is_reused_after_a_close_but_not_before() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let connect = async || connect_from(FIRST_PORT, TcpSocket::new_v4()?, address).await;

        for _ in 0..3 {
            let mut client = connect().await.unwrap();
            let (mut server, _) = listener.accept().await.unwrap();
            assert!(is_port_in_use(&connect().await.unwrap_err()));

            // The side that closes first keeps the port in TIME_WAIT.
            client.shutdown().await.unwrap();
            assert_eq!(server.read(&mut [0]).await.unwrap(), 0);
            drop(server);
            assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
        }
    }

    #[tokio::test]
    async fn own_ports_take_over_at_a_high_rate() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let now = STARTED.elapsed();
        KERNEL_PORTS.lock().unwrap().charge(now, 1_000_000);

        let client = connect(TcpSocket::new_v4, address).await.unwrap();
        assert!(client.local_addr().unwrap().port() >= FIRST_PORT);
    }
}
