//! Serves DNS over TCP (RFC 7766).

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use federation_kit::connection_limit::{Activity, ConnectionLimit};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, SinkExt, StreamExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::codec::{Framed, LengthDelimitedCodec};

use super::server::Shared;
use super::wire::{Action, Transport};

/// Maximum number of open connections. A further one replaces an idle connection of the address with the most.
const MAX_CONNECTIONS: usize = 256;
/// Maximum number of queries of one connection that wait for upstream servers. Further ones are not read yet.
const MAX_PIPELINED: usize = 32;
/// Time limit for a query, including the wait for it, and for a response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn serve(listener: &TcpListener, shared: &Arc<Shared>) {
    let slots = ConnectionLimit::new(MAX_CONNECTIONS);
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        match listener.accept().await {
            Ok((stream, client)) => {
                let Some(slot) = slots.admit(client.ip()) else { continue };
                let shared = Arc::clone(shared);
                connections.spawn(async move {
                    tokio::select! {
                        biased;
                        () = serve_connection(stream, client.ip(), &shared, slot.activity()) => {}
                        () = slot.evicted() => {}
                    }
                });
            }
            // The client disconnected, or the process has no free file descriptors. The pause prevents a busy loop.
            Err(error) => {
                tracing::warn!(%error, "DNS connection not accepted");
                sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

/// Answers the queries of one connection. A query that is forwarded does not delay later ones.
async fn serve_connection(stream: TcpStream, client: IpAddr, shared: &Shared, activity: &Activity) {
    let codec = LengthDelimitedCodec::builder().length_field_length(2).new_codec();
    let mut stream = Framed::new(stream, codec);
    let (mut forwarded, mut is_open) = (FuturesUnordered::new(), true);
    while is_open || !forwarded.is_empty() {
        let reply = tokio::select! {
            Some(reply) = forwarded.next() => reply,
            query = stream.next(), if is_open && forwarded.len() < MAX_PIPELINED => {
                let Some(Ok(query)) = query else {
                    is_open = false;
                    continue;
                };
                match shared.responder.handle(&query, Transport::Tcp) {
                    Action::Drop => return,
                    Action::Reply(bytes) | Action::Answer(bytes, _) => bytes,
                    Action::Forward(question) => {
                        let busy = activity.begin();
                        forwarded.push(shared.forward(*question, client).inspect(|_| drop(busy)));
                        continue;
                    }
                }
            }
            () = sleep(IDLE_TIMEOUT) => return,
        };
        if !matches!(timeout(IDLE_TIMEOUT, stream.send(Bytes::from(reply))).await, Ok(Ok(()))) {
            return;
        }
    }
}
