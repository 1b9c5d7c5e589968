//! The ADS stream of one Envoy.
//!
//! A stream does its work only when gRPC polls it for the next response. So it needs no task, and a slow Envoy delays
//! no other one and gets the newest state when it continues to read.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::OptionFuture;
use futures::{FutureExt, Stream, StreamExt, stream};
use tonic::Status;

use super::XdsServer;
use super::account::ProxyAccount;
use super::credential::Subject;
use super::envoy::Envoy;
use super::requests::Requests;
use crate::MeshReceiver;
use crate::config::PublishedIr;
use crate::node::NodeInfo;
use crate::resource::{ResourceType, Snapshot};
use crate::session::{Acknowledgement, Outcome, Session};
use crate::status::StreamStatus;

/// Maximum wait of a new stream for its Secrets. Each has a shorter deadline, but a namespace can name new ones all the time.
const SECRETS_TIMEOUT: Duration = Duration::from_secs(45);

struct AdsStream<S: Session> {
    server: XdsServer,
    /// `None` on the local socket.
    account: Option<ProxyAccount>,
    requests: Requests,
    state: StreamState<S>,
}

enum StreamState<S: Session> {
    /// Waits for the first request, which contains the node.
    New,
    Open(Box<OpenStream<S>>),
    /// An error was sent. The stream ends.
    Failed,
}

struct OpenStream<S: Session> {
    feed: MeshReceiver,
    /// The version of the feed in the session, and the sequence number of its configuration.
    version: u64,
    sequence: u64,
    envoy: Envoy,
    snapshot: Arc<Snapshot>,
    session: S,
    status: StreamStatus,
    queue: VecDeque<S::Response>,
    /// The publication time of the oldest configuration change that Envoy has not completely accepted yet.
    pending_since: Option<Instant>,
}

impl<S: Session> AdsStream<S> {
    /// The next response. `None` ends the stream.
    async fn next(mut self: Box<Self>) -> Option<(Result<S::Response, Status>, Box<Self>)> {
        loop {
            match self.handle_event().await? {
                Ok(Some(response)) => return Some((Ok(response), self)),
                Ok(None) => {}
                Err(status) => {
                    self.state = StreamState::Failed;
                    return Some((Err(status), self));
                }
            }
        }
    }

    /// Returns a queued response, or waits for one event and handles it. `None` ends the stream.
    async fn handle_event(&mut self) -> Option<Result<Option<S::Response>, Status>> {
        match &mut self.state {
            StreamState::Failed => None,
            StreamState::New => {
                let request = self.requests.next().await?;
                match Box::pin(self.server.open::<S>(request, self.account.as_ref())).await? {
                    Ok(open) => self.state = StreamState::Open(Box::new(open)),
                    Err(status) => return Some(Err(status)),
                }
                Some(Ok(None))
            }
            StreamState::Open(open) => {
                if let Some(response) = open.queue.pop_front() {
                    return Some(Ok(Some(response)));
                }
                tokio::select! {
                    request = self.requests.next() => {
                        let request = request?;
                        if open.envoy.observe::<S>(&request) {
                            self.server.update(open, false);
                        }
                        let clusters = open.snapshot.resources(ResourceType::Cluster);
                        open.envoy.record_used(&self.server, clusters, S::requested_clusters(&request));
                        let outcome = open.session.on_request(request);
                        self.server.handle_outcome(open, outcome);
                    }
                    changed = open.feed.changed() => {
                        changed.ok()?;
                        self.server.update(open, false);
                    }
                    () = open.envoy.connections.reported() => self.server.update(open, false),
                    Some(Ok(())) = OptionFuture::from(open.envoy.used.as_mut().map(|(_, names)| names.changed())) => {
                        self.server.update(open, false);
                    }
                    Some(()) = OptionFuture::from(open.envoy.credential.renewal.as_mut()) => {
                        self.server.update(open, true);
                    }
                }
                Some(Ok(None))
            }
        }
    }
}

impl XdsServer {
    pub(super) fn serve<S: Session>(
        &self,
        account: Option<ProxyAccount>,
        requests: Requests,
    ) -> impl Stream<Item = Result<S::Response, Status>> + use<S> {
        // Polling a token takes its lock, so each stream has its own.
        let stopped = self.stop.child_token().cancelled_owned();
        let revoked = match &account {
            Some(account) => account.revoked.clone().left_future(),
            None => std::future::pending().right_future(),
        };
        let stream = AdsStream { server: self.clone(), account, requests, state: StreamState::<S>::New };
        stream::unfold(Box::new(stream), AdsStream::next).take_until(stopped).take_until(revoked)
    }

    /// Handles the first request of a stream. It waits for the first configuration.
    async fn open<S: Session>(
        &self,
        request: S::Request,
        account: Option<&ProxyAccount>,
    ) -> Option<Result<OpenStream<S>, Status>> {
        let mut node = match NodeInfo::parse(S::node(&request)) {
            Ok(node) => node,
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(error, "xDS stream rejected: invalid node");
                let source = error.source().map(|source| format!(": {source}")).unwrap_or_default();
                return Some(Err(Status::invalid_argument(format!("{error}{source}"))));
            }
        };
        if let Some(account) = account {
            account.apply_to(&mut node);
        }
        let Some(status) = self.status.add_stream(&node.id, node.version.clone()) else {
            return Some(Err(Status::resource_exhausted("too many Envoys are connected to this agent")));
        };
        let mut feed = match &self.mesh {
            Some(mesh) if node.meta.pod_ips.is_some() || self.includes_standalone => mesh.clone(),
            _ => self.config.clone(),
        };
        // An incomplete response would delete resources that Envoy is using.
        let is_complete = |current: &Option<PublishedIr>| {
            current.as_ref().is_some_and(|it| node.proxy(&it.ir).has_secrets())
        };
        feed.wait_for(Option::is_some).await.ok()?;
        if let Ok(Err(_)) = tokio::time::timeout(SECRETS_TIMEOUT, feed.wait_for(is_complete)).await {
            return None;
        }
        let current = feed.borrow_and_update().clone()?;
        tracing::info!(node = node.id, "Envoy connected");
        let mut envoy = Envoy::new(self, &current.ir, node, account);
        envoy.observe::<S>(&request);
        let snapshot = Arc::new(envoy.snapshot(self, &current.ir));
        envoy.record_used(self, snapshot.resources(ResourceType::Cluster), S::requested_clusters(&request));
        let mut session = S::new(Arc::clone(&snapshot));
        let outcome = session.on_request(request);
        let (version, sequence, queue) = (current.version, current.sequence, VecDeque::new());
        let mut open = OpenStream {
            feed,
            version,
            sequence,
            envoy,
            snapshot,
            session,
            status,
            queue,
            pending_since: None,
        };
        self.handle_outcome(&mut open, outcome);
        Some(Ok(open))
    }

    /// Queues responses, and records what Envoy acknowledged.
    fn handle_outcome<S: Session>(&self, open: &mut OpenStream<S>, outcome: Outcome<S::Response>) {
        open.queue.extend(outcome.responses);
        if let Some(acknowledgement) = &outcome.acknowledgement {
            self.metrics.count(acknowledgement);
        }
        if let Some(Acknowledgement::Nack { kind, error }) = &outcome.acknowledgement {
            tracing::warn!(
                node = open.envoy.state.node.id,
                kind = kind.short_name(),
                error,
                "Envoy rejected xDS resources"
            );
        }
        let for_listeners = outcome.acknowledgement.as_ref().filter(|it| it.kind() == ResourceType::Listener);
        let has_new_listeners = for_listeners
            .is_some_and(|it| open.envoy.state.acknowledge_listeners(it, open.session.accepts_listeners()));
        let has_rejected_part = open.envoy.state.has_rejected_part();
        let is_fail_closed = open.envoy.is_fail_closed;
        let is_applied =
            open.queue.is_empty() && open.session.is_accepted() && !is_fail_closed && !has_new_listeners;
        if is_applied && let Some(since) = open.pending_since.take() {
            self.metrics.record_applied(since.elapsed());
        }
        let applied_sequence = is_applied.then_some(open.sequence);
        // The status keeps the error while Envoy runs with the replacement.
        let is_for_replacement = match outcome.acknowledgement {
            Some(Acknowledgement::Ack { kind: ResourceType::Extension, .. }) => is_fail_closed,
            Some(Acknowledgement::Ack { kind: ResourceType::Listener, .. }) => has_rejected_part,
            _ => false,
        };
        open.status.record(if is_for_replacement { None } else { outcome.acknowledgement }, applied_sequence);
        if !is_fail_closed && open.session.rejects_filters() {
            tracing::error!(
                node = open.envoy.state.node.id,
                "Envoy rejected its security policies, and denies all clients until they change"
            );
            open.envoy.is_fail_closed = true;
            self.update(open, false);
        } else if has_new_listeners {
            self.update(open, false);
        }
    }

    /// Updates the session to the current configuration. It also issues a new certificate if `renew` is set, or if the
    /// CA or the subject changed.
    fn update<S: Session>(&self, open: &mut OpenStream<S>, renew: bool) {
        let Some(current) = open.feed.borrow_and_update().clone() else { return };
        let subject = Subject::new(&current.ir, &open.envoy.state.node);
        if renew || !open.envoy.credential.is_current(&*self.issuer, &subject) {
            open.envoy.credential.renew(&*self.issuer, &open.envoy.state.node, subject);
        }
        open.snapshot = Arc::new(open.envoy.snapshot(self, &current.ir));
        // A renewed certificate alone is no configuration change.
        let is_new_config = std::mem::replace(&mut open.version, current.version) != current.version;
        open.sequence = current.sequence;
        let responses = open.session.on_snapshot(Arc::clone(&open.snapshot));
        if is_new_config && !responses.is_empty() {
            open.pending_since.get_or_insert(current.changed_at);
        }
        self.handle_outcome(open, Outcome { responses, acknowledgement: None });
    }
}
