//! The threads that answer queries over UDP, one for each core. Each waits for its own socket, so
//! answering needs no other thread.

use std::io::{self, PipeReader};
use std::sync::Arc;

use federation_kit::udp::Client;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::prepared::PreparedResponses;
use super::server::{MAX_FORWARDS, Shared};
use super::sockets::{DnsSocket, receive, send};
use super::wire::{Action, Question};

/// A question for an upstream server.
type Forwarded = (Arc<DnsSocket>, Client, Question);

/// Serves until a socket fails, or until this future is dropped.
pub(super) async fn run(sockets: Vec<DnsSocket>, shared: &Arc<Shared>) -> io::Result<()> {
    // The threads end when `_stop` is dropped.
    let (running, _stop) = io::pipe()?;
    let running = Arc::new(running);
    let (forward, mut forwarded) = mpsc::channel::<Forwarded>(MAX_FORWARDS);
    let mut threads = JoinSet::new();
    let mut waiting = JoinSet::new();

    for socket in sockets {
        let running = Arc::clone(&running);
        let shared = Arc::clone(shared);
        let forward = forward.clone();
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

fn serve(
    socket: &Arc<DnsSocket>,
    running: &PipeReader,
    shared: &Shared,
    forward: &mpsc::Sender<Forwarded>,
) -> io::Result<()> {
    let mut responses = PreparedResponses::new(shared.responder.clone());
    receive(socket, running, |client, query| {
        match responses.handle(query) {
            Action::Drop => {}
            Action::Reply(response) | Action::Answer(response, _) => {
                send(socket, client, &response)
            }
            Action::Forward(question) => {
                if let Err(full) = forward.try_send((Arc::clone(socket), client, *question)) {
                    let (_, client, question) = full.into_inner();
                    send(socket, client, &shared.overloaded(question));
                }
            }
        }
    })
}
