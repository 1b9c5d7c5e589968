//! The threads that answer queries over UDP, one for each core. Each waits for its own socket, so answering needs no other thread.

use std::io::{self, PipeReader};
use std::os::fd::AsFd;
use std::sync::Arc;

use federation_kit::udp::{Batch, Client};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::prepared::PreparedResponses;
use super::server::{DnsSocket, MAX_FORWARDS, Shared};
use super::wire::{Action, Question};

/// Largest query, in bytes. Larger ones are cut, and then do not decode.
const MAX_QUERY_BYTES: usize = 4_096;

/// A question for an upstream server.
type Forwarded = (Arc<DnsSocket>, Client, Question);

/// Serves until a socket fails, or until this future is dropped.
pub(super) async fn run(sockets: Vec<DnsSocket>, shared: &Arc<Shared>) -> io::Result<()> {
    // The threads end when `_stop` is dropped.
    let (running, _stop) = io::pipe()?;
    let running = Arc::new(running);
    let (forward, mut forwarded) = mpsc::channel::<Forwarded>(MAX_FORWARDS);
    let (mut threads, mut waiting) = (JoinSet::new(), JoinSet::new());
    for socket in sockets {
        let (running, shared, forward) = (Arc::clone(&running), Arc::clone(shared), forward.clone());
        threads.spawn_blocking(move || serve(&Arc::new(socket), &running, &shared, &forward));
    }
    loop {
        tokio::select! {
            Some((socket, client, question)) = forwarded.recv() => {
                let shared = Arc::clone(shared);
                waiting.spawn(async move { send(&socket, client, &shared.forward(question, client.address.ip()).await) });
            }
            Some(_) = waiting.join_next() => {}
            Some(ended) = threads.join_next() => return ended?,
        }
    }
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
fn send(socket: &DnsSocket, client: Client, response: &[u8]) {
    if let Err(error) = socket.send(client, response) {
        tracing::debug!(client = %client.address, %error, "DNS response not sent");
    }
}

fn serve(
    socket: &Arc<DnsSocket>,
    running: &PipeReader,
    shared: &Shared,
    forward: &mpsc::Sender<Forwarded>,
) -> io::Result<()> {
    let (mut batch, mut responses) = (Batch::default(), PreparedResponses::new(shared.responder.clone()));
    while wait(socket, running)? {
        let queries = match socket.receive(&mut batch) {
            Ok(queries) => queries,
            // An ICMP error: the client of an earlier response is gone. The socket still works.
            Err(error)
                if matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::WouldBlock) =>
            {
                continue;
            }
            Err(error) => return Err(error),
        };
        for (client, query) in queries {
            match responses.handle(query.get(..MAX_QUERY_BYTES).unwrap_or(query)) {
                Action::Drop => {}
                Action::Reply(response) | Action::Answer(response, _) => send(socket, client, &response),
                Action::Forward(question) => {
                    if let Err(full) = forward.try_send((Arc::clone(socket), client, *question)) {
                        let (_, client, question) = full.into_inner();
                        send(socket, client, &shared.overloaded(question));
                    }
                }
            }
        }
    }
    Ok(())
}
