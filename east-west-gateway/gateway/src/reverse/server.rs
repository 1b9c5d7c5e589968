//! The forwarding gateway's side of a reverse session.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use east_west_gateway_route::RefusalReason;
use east_west_gateway_route::forward::authorize_reverse_session;
use federation_trust::verify::VerifiedPeer;
use futures::{SinkExt, StreamExt};
use prost::Message;
use tokio::time::{Instant, timeout_at};

use super::wire::{Notice, ReplicaId, framed};
use crate::applied_config::AppliedConfig;
use crate::listen::ingress;
use crate::proxy_state::ProxyState;
use crate::tls::{InboundConnection, RequestedAccess};

/// A session without a ping in this time is closed. Its client has replaced it long before.
const SILENCE_LIMIT: Duration = Duration::from_secs(15);

/// Serves a session until it ends, or the drain begins. `replica` is the id of this gateway.
pub(super) async fn serve(
    proxy: &ProxyState,
    applied: Arc<AppliedConfig>,
    inbound: InboundConnection,
    replica: ReplicaId,
) -> Result<(), RefusalReason> {
    let (stream, client) = ingress::accept(
        proxy,
        Arc::clone(&applied),
        RequestedAccess::ReverseSession,
        inbound,
    )
    .await?;

    let cluster = authorize_reverse_session(&applied.config, &client.id)?.clone();
    drop(applied);

    let mut stream = framed(stream);

    let mut deadline = Instant::now() + SILENCE_LIMIT;
    let exchange = async {
        // A client can repeat its handshake, and pings only the connection that it keeps.
        timeout_at(deadline, stream.next()).await.ok()??.ok()?;

        let mut session = proxy.reverse_from.register(&cluster)?;

        let mut notice = respond(proxy, &client, replica)?;
        loop {
            timeout_at(deadline, stream.send(Bytes::from(notice.encode_to_vec())))
                .await
                .ok()?
                .ok()?;

            notice = loop {
                tokio::select! {
                    biased;
                    ping = timeout_at(deadline, stream.next()) => {
                        ping.ok()??.ok()?;
                        session.record_ping();
                        deadline = Instant::now() + SILENCE_LIMIT;
                        break respond(proxy, &client, replica)?;
                    }
                    Some(notice) = session.clients.recv() => if proxy.reverse_from.is_waiting(&notice) {
                        break notice;
                    },
                }
            };
        }
    };

    let _ended: Option<Option<()>> = proxy.draining.run_until_cancelled(exchange).await;
    tracing::debug!(%cluster, "reverse session ended");
    Ok(())
}

/// `None` if the current configuration no longer allows the session.
fn respond(proxy: &ProxyState, client: &VerifiedPeer, replica: ReplicaId) -> Option<Notice> {
    let applied = proxy.current()?;
    let is_allowed = proxy.bundles.load().still_trusts(client)
        && authorize_reverse_session(&applied.config, &client.id).is_ok();
    let replicas = proxy.replicas.ready().into_iter().map(|(id, _)| id.0);
    if !is_allowed {
        return None;
    }

    Some(Notice {
        replica: replica.0,
        replicas: replicas.collect(),
        ..Notice::default()
    })
}
