//! Serves DNS over TCP (RFC 7766).

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use federation_kit::connection_limit::Activity;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, SinkExt, StreamExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_util::codec::{Framed, LengthDelimitedCodec};

use super::server::Shared;
use super::sockets;
use super::wire::{Action, Transport};

/// Maximum number of queries of one connection that wait for upstream servers. Further ones are not
/// read yet.
const MAX_PIPELINED: usize = 32;
/// Time limit for a query, including the wait for it, and for a response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn serve(listener: &TcpListener, shared: &Arc<Shared>) {
    let serve = |stream, client, activity| {
        let shared = Arc::clone(shared);
        async move { serve_connection(stream, client, &shared, &activity).await }
    };
    sockets::accept(listener, |client| client, serve).await;
}

/// Answers the queries of one connection. A query that is forwarded does not delay later ones.
async fn serve_connection(stream: TcpStream, client: IpAddr, shared: &Shared, activity: &Activity) {
    let codec = LengthDelimitedCodec::builder()
        .length_field_length(2)
        .new_codec();
    let mut stream = Framed::new(stream, codec);
    let mut forwarded = FuturesUnordered::new();
    let mut is_open = true;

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

        if !matches!(
            timeout(IDLE_TIMEOUT, stream.send(Bytes::from(reply))).await,
            Ok(Ok(()))
        ) {
            return;
        }
    }
}
