//! The reverse sessions with the replicas of one other cluster.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use agent_data_plane::ExpectedPeer;
use bytes::Bytes;
use east_west_gateway_data_path::dial::{self, DialError, MtlsTarget};
use east_west_gateway_data_path::link::{PeerPath, PeerStream};
use federation_kit::backoff::Backoff;
use federation_kit::channel::send_if_changed;
use federation_kit::exit::chain;
use federation_model::cluster::MAX_GATEWAYS;
use federation_model::{ClusterId, TrustDomain};
use federation_trust::infra::gateway_id;
use federation_trust::verify::VerifiedPeer;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, SinkExt, StreamExt};
use prost::Message;
use tokio::io::AsyncWriteExt;
use tokio::sync::watch;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};
use tokio_util::sync::CancellationToken;

use super::OutboundSessions;
use crate::probe::RemoteGateway;
use crate::proxy_state::ProxyState;
use crate::reverse::callback::{self, connect_any};
use crate::reverse::registry::{MAX_SESSIONS, lock};
use crate::reverse::wire::{Header, Notice, PING_INTERVAL, ReplicaId, SERVER_NAME, framed};

const MIN_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Short, because the cluster may be unreachable in the meantime.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);

/// A younger session that is silent suggests an overloaded gateway. So the next one waits twice as
/// long for a response.
const STABLE_AFTER: Duration = Duration::from_secs(30);
/// The largest factor of that wait.
const MAX_PATIENCE: u32 = 8;

/// Why a session has ended, or has not begun.
#[derive(Debug, thiserror::Error)]
enum SessionError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error(transparent)]
    Broken(#[from] io::Error),
    #[error(transparent)]
    InvalidMessage(#[from] prost::DecodeError),
    #[error("the gateway does not respond")]
    Silent(#[from] Elapsed),
    #[error("the gateway has closed the session")]
    Closed,
    #[error("the gateway is no longer trusted")]
    Untrusted,
    #[error("another replica has responded")]
    OtherReplica,
}

/// Another cluster, whose gateways forward clients to this one.
pub(super) struct Forwarder<'a> {
    proxy: &'a Arc<ProxyState>,
    cluster: ClusterId,
    domain: TrustDomain,
    /// From the last response of any replica.
    replicas: watch::Sender<BTreeSet<ReplicaId>>,
    /// Cancelled when a replica closes its session, as it does when it begins to drain. Other
    /// gateways then replace the sessions that they have opened through this cluster, before the
    /// drain ends them.
    retired: Mutex<CancellationToken>,
}

impl<'a> Forwarder<'a> {
    pub(super) fn new(proxy: &'a Arc<ProxyState>, cluster: ClusterId, domain: TrustDomain) -> Self {
        lock(&proxy.reverse_to.0)
            .entry(cluster.clone())
            .or_default();

        let replicas = watch::Sender::new([ReplicaId::default()].into());
        let retired = proxy.draining.child_token().into();
        Self {
            proxy,
            cluster,
            domain,
            replicas,
            retired,
        }
    }

    pub(super) async fn keep_sessions(self) -> Infallible {
        let mut changes = self.replicas.subscribe();
        let mut kept = BTreeSet::new();
        let mut running = FuturesUnordered::new();

        loop {
            for replica in changes.borrow_and_update().iter().copied() {
                if kept.len() < MAX_SESSIONS && kept.insert(replica) {
                    running.push(self.keep_session(replica).map(move |()| replica));
                }
            }

            tokio::select! {
                _sender_is_in_self = changes.changed() => {}
                Some(replica) = running.next() => drop(kept.remove(&replica)),
            }
        }
    }

    /// Reconnects while the replica is listed. An open session also continues without that, because
    /// a terminating replica still has clients.
    async fn keep_session(&self, replica: ReplicaId) {
        let mut retry = Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
        let mut has_failed = false;
        let is_listed = || self.replicas.borrow().contains(&replica);
        let mut patience = 1;

        while is_listed() {
            let mut open = None;
            let began_at = Instant::now();
            let Err(error) = self.serve(replica, patience, &mut open).await;
            let is_early_silence =
                matches!(error, SessionError::Silent(_)) && began_at.elapsed() < STABLE_AFTER;

            patience = if is_early_silence {
                (patience * 2).min(MAX_PATIENCE)
            } else {
                1
            };

            let cluster = &self.cluster;
            let cause = chain(&error).to_string();

            if open.take().is_some() {
                if !matches!(error, SessionError::Silent(_)) {
                    self.retire_sessions();
                }
                has_failed = false;
                retry.reset();
                tracing::info!(%cluster, error = cause, "reverse session ended");
            } else if is_listed() && !std::mem::replace(&mut has_failed, true) {
                tracing::warn!(%cluster, error = cause, "cannot open a reverse session, retrying");
            }

            retry.wait().await;
        }
    }

    async fn connect(
        &self,
        replica: ReplicaId,
    ) -> Result<(RemoteGateway, (PeerStream, VerifiedPeer)), DialError> {
        let expect = &ExpectedPeer::OneOf(BTreeSet::from([gateway_id(&self.domain)]));
        let handshake = |path: Arc<PeerPath>, address, limit| async move {
            let stream = async {
                let mut stream = path.connect(address, limit).await?;
                stream
                    .write_all(
                        &Header {
                            replica,
                            ticket: None,
                        }
                        .encode(),
                    )
                    .await
                    .map_err(DialError::Connect)?;

                Ok(stream)
            };

            let target = MtlsTarget {
                address,
                sni: SERVER_NAME,
                trust_domain: &self.domain,
                expect,
            };
            dial::handshake(stream, target, self.proxy.credentials(), limit, &["istio"]).await
        };

        connect_any(self.proxy, &self.cluster, None, handshake).await
    }

    /// Connects, pings, and calls back for each client. Sets `open` with the first response.
    async fn serve(
        &self,
        replica: ReplicaId,
        patience: u32,
        open: &mut Option<Open<'a>>,
    ) -> Result<Infallible, SessionError> {
        let (peer, (stream, server)) = self.connect(replica).await?;
        let path = self.proxy.peers.path(&peer);
        let mut stream = framed(stream);
        let mut pings = interval(PING_INTERVAL);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);

        // A new session costs little and ends no connection, so it follows a short silence.
        let next_deadline =
            || Instant::now() + PING_INTERVAL + path.timing().attempt_delay() * patience;
        let mut deadline = next_deadline();

        loop {
            let message = tokio::select! {
                biased;
                message = timeout_at(deadline, stream.next()) => message?.ok_or(SessionError::Closed)??,
                _ = pings.tick() => {
                    timeout_at(deadline, stream.send(Bytes::new())).await??;
                    continue;
                }
            };

            deadline = next_deadline();
            if !self.proxy.bundles.load().still_trusts(&server) {
                return Err(SessionError::Untrusted);
            }

            let notice = Notice::decode(message.freeze())?;
            if let Some(ticket) = notice.client_ticket() {
                callback::spawn(
                    self.proxy,
                    peer.clone(),
                    (replica, ticket),
                    notice.hello,
                    lock(&self.retired).clone(),
                );
                continue;
            }

            let replicas: BTreeSet<_> = notice
                .replicas
                .into_iter()
                .take(MAX_GATEWAYS)
                .map(ReplicaId)
                .collect();

            // Without a list, the agent of that cluster knows no ready gateway at present.
            if !replicas.is_empty() {
                send_if_changed(&self.replicas, replicas);
            }

            if ReplicaId(notice.replica) != replica {
                return Err(SessionError::OtherReplica);
            }

            open.get_or_insert_with(|| Open::new(&self.proxy.reverse_to, self.cluster.clone()));
        }
    }

    fn retire_sessions(&self) {
        std::mem::replace(&mut *lock(&self.retired), self.proxy.draining.child_token()).cancel();
    }
}

impl Drop for Forwarder<'_> {
    fn drop(&mut self) {
        self.retire_sessions();
        lock(&self.proxy.reverse_to.0).remove(&self.cluster);
    }
}

/// Counts a session until it is dropped.
struct Open<'a>(&'a OutboundSessions, ClusterId);

impl<'a> Open<'a> {
    fn new(sessions: &'a OutboundSessions, cluster: ClusterId) -> Self {
        *lock(&sessions.0).entry(cluster.clone()).or_default() += 1;
        Self(sessions, cluster)
    }
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        lock(&self.0.0)
            .entry(self.1.clone())
            .and_modify(|count| *count = count.saturating_sub(1));
    }
}
