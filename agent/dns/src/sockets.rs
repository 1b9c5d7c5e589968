//! The socket loops that both listeners share.

use std::io::{self, PipeReader};
use std::iter;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::AsFd;
use std::time::Duration;

use federation_kit::connection_limit::{Activity, ConnectionLimit};
use federation_kit::udp::{Batch, Client, DatagramSocket};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Largest query, in bytes. Larger datagrams are cut, and then do not decode.
pub(crate) const MAX_QUERY_BYTES: usize = 4_096;
/// Maximum number of open connections of a listener. A further one replaces an idle connection of
/// the owner with the most.
pub(crate) const MAX_CONNECTIONS: usize = 256;
/// Attempts to find a port that is free for both UDP and TCP, if the system chooses it.
const PORT_ATTEMPTS: usize = 16;

/// A UDP socket of a listener.
pub(crate) type DnsSocket = DatagramSocket<UdpSocket>;

/// Binds a socket. If it `is_shared` with others of this process, the kernel distributes the
/// clients.
fn bind_udp(address: SocketAddr, is_shared: bool) -> io::Result<DnsSocket> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::DGRAM,
        Some(Protocol::UDP),
    )?;
    socket.set_reuse_port(is_shared)?;
    socket.bind(&address.into())?;
    DatagramSocket::new(socket.into())
}

/// Binds `count` UDP sockets and a TCP listener. Another process could share the address with the
/// sockets, but not with the listener.
pub(crate) async fn bind(
    listen: SocketAddr,
    count: usize,
) -> io::Result<(Vec<DnsSocket>, TcpListener)> {
    let mut attempts = if listen.port() == 0 { PORT_ATTEMPTS } else { 1 };
    loop {
        let first = bind_udp(listen, count > 1)?;
        let address = first.socket.local_addr()?;

        match TcpListener::bind(address).await {
            Ok(tcp) => {
                let others = (1..count).map(|_| bind_udp(address, true));
                return Ok((
                    iter::once(Ok(first))
                        .chain(others)
                        .collect::<io::Result<_>>()?,
                    tcp,
                ));
            }
            Err(error) if attempts <= 1 => return Err(error),
            Err(_) => attempts -= 1,
        }
    }
}

/// Passes each datagram to `handle`. Blocks until the socket fails, or the other end of `running`
/// is closed.
pub(crate) fn receive(
    socket: &DnsSocket,
    running: &PipeReader,
    mut handle: impl FnMut(Client, &[u8]),
) -> io::Result<()> {
    let mut batch = Batch::default();
    while wait(socket, running)? {
        let queries = match socket.receive(&mut batch) {
            Ok(queries) => queries,
            // An ICMP error: the client of an earlier response is gone. The socket still works.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::ConnectionRefused | io::ErrorKind::WouldBlock
                ) =>
            {
                continue;
            }
            Err(error) => return Err(error),
        };

        for (client, query) in queries {
            handle(client, query.get(..MAX_QUERY_BYTES).unwrap_or(query));
        }
    }

    Ok(())
}

/// Waits for datagrams. Returns `false` when the other end of `running` is closed.
fn wait(socket: &DnsSocket, running: &PipeReader) -> io::Result<bool> {
    let wait = |fd| PollFd::new(fd, PollFlags::POLLIN);
    let mut files = [wait(socket.socket.as_fd()), wait(running.as_fd())];
    match poll(&mut files, PollTimeout::NONE) {
        Err(nix::Error::EINTR) => Ok(true),
        Err(error) => Err(error.into()),
        Ok(_) => Ok(!files.last().and_then(PollFd::any).unwrap_or_default()),
    }
}

/// Failures are logged; the client asks again.
pub(crate) fn send(socket: &DnsSocket, client: Client, response: &[u8]) {
    if let Err(error) = socket.send(client, response) {
        tracing::debug!(client = %client.address, %error, "DNS response not sent");
    }
}

/// Serves each connection in a task. Clients with the same `owner` have one fair share of the
/// connections.
pub(crate) async fn accept<F: Future<Output = ()> + Send + 'static>(
    listener: &TcpListener,
    owner: fn(IpAddr) -> IpAddr,
    serve: impl Fn(TcpStream, IpAddr, Activity) -> F,
) {
    let slots = ConnectionLimit::new(MAX_CONNECTIONS);

    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}

        match listener.accept().await {
            Ok((stream, client)) => {
                let Some(slot) = slots.admit(owner(client.ip())) else {
                    continue;
                };

                let serving = serve(stream, client.ip(), slot.activity().clone());
                connections.spawn(async move {
                    tokio::select! {
                        biased;
                        () = serving => {}
                        () = slot.evicted() => {}
                    }
                });
            }
            // The client disconnected, or the process has no free file descriptors. The pause
            // prevents a busy loop.
            Err(error) => {
                tracing::warn!(%error, "DNS connection not accepted");
                sleep(Duration::from_millis(50)).await;
            }
        }
    }
}
