//! One listening port in front of one real port.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use socket2::SockRef;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::forward::{forward, quality, wait_not_held, wait_refused};
use super::schedule::connect_time;
use super::{ClientLookup, SharedDirections, Traffic};
use crate::process::socket_owner::SocketOwner;

/// Maximum number of bytes that a client may send before its connection is open, such as a TLS
/// ClientHello.
const MAX_EARLY_BYTES: usize = 64 * 1024;

pub(super) struct Proxy<E> {
    pub(super) directions: SharedDirections<E>,
    pub(super) to: E,
    pub(super) target: SocketAddr,
    pub(super) client_lookup: ClientLookup<E>,
}

/// From client to server, and back.
type Both = [watch::Receiver<Traffic>; 2];

impl<E: Ord + Clone> Proxy<E> {
    /// Serves until it is dropped, which also closes its connections.
    pub(super) async fn run(self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                Some(_) = connections.join_next() => continue,
            };

            // Out of file descriptors: a later accept may succeed.
            let Ok((client, from)) = accepted else {
                tokio::task::yield_now().await;
                continue;
            };

            let local = client.local_addr().unwrap_or(self.target);
            let both = match (self.client_lookup)(from, local) {
                SocketOwner::Process(end) => [
                    self.directions.watch(&end, &self.to),
                    self.directions.watch(&self.to, &end),
                ],
                SocketOwner::OtherProcess => [perfect(), perfect()],
                SocketOwner::Closed => continue,
            };

            connections.spawn(serve(both, client, self.target));
        }
    }
}

/// A direction without delay that never changes.
fn perfect() -> watch::Receiver<Traffic> {
    watch::Sender::new(Traffic::default()).subscribe()
}

async fn serve(both: Both, mut client: TcpStream, target: SocketAddr) {
    let [request, response] = both.clone();
    let result = tokio::select! {
        result = connect_and_forward(both, &mut client, target) => result,
        () = wait_refused(request) => Err(io::ErrorKind::ConnectionRefused.into()),
        () = wait_refused(response) => Err(io::ErrorKind::ConnectionRefused.into()),
    };

    if result.is_err() {
        reset_on_close(&client);
    }
}

async fn connect_and_forward(
    [request, response]: Both,
    client: &mut TcpStream,
    target: SocketAddr,
) -> io::Result<()> {
    let mut early = Vec::new();

    // The client's kernel has completed the handshake with this proxy, so the client may already
    // send. If it closes during the simulated handshake, the server never sees a connection.
    tokio::select! {
        () = wait_connected([request.clone(), response.clone()]) => {}
        () = read_until_closed(client, &mut early) => return Ok(()),
    }

    let mut server = TcpStream::connect(target).await?;

    // The proxy must not add the delay of Nagle's algorithm.
    let _ = (client.set_nodelay(true), server.set_nodelay(true));

    let result = {
        let (client_read, client_write) = client.split();
        let (server_read, server_write) = server.split();
        tokio::try_join!(
            forward(early, client_read, server_write, request),
            forward(Vec::new(), server_read, client_write, response)
        )
    };

    if result.is_err() {
        reset_on_close(&server);
    }

    result.map(drop)
}

/// Waits as long as a TCP handshake takes: one round trip in which neither direction is held.
async fn wait_connected([mut request, mut response]: Both) {
    wait_not_held(&mut request).await;
    wait_not_held(&mut response).await;
    let takes = connect_time(&quality(*request.borrow()), rand::random);
    if takes > Duration::ZERO {
        tokio::time::sleep(takes).await;
        wait_not_held(&mut request).await;
        wait_not_held(&mut response).await;
    }
}

/// Completes when the client has closed. Collects what it sends until then.
async fn read_until_closed(client: &mut TcpStream, early: &mut Vec<u8>) {
    while early.len() < MAX_EARLY_BYTES {
        if client.read_buf(early).await.unwrap_or(0) == 0 {
            return;
        }
    }
    std::future::pending().await
}

/// Sends a reset instead of a normal close when the stream is dropped.
fn reset_on_close(stream: &TcpStream) {
    // Fails only if the connection is already gone.
    let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
}
