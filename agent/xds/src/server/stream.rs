//! The ADS stream of one Envoy.
//!
//! A stream does its work only when gRPC polls it for the next response. So it needs no task, and a slow Envoy delays
//! no other one and gets the newest state when it continues to read.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use futures::future::OptionFuture;
use futures::{Stream, stream};
use tonic::{Status, Streaming};

use super::XdsServer;
use super::account::Workload;
use super::credential::Credential;
use super::feed::Feed;
use super::snapshot::Proxy;
use crate::encoder::PodDestinations;
use crate::envoy_filter::patches::ProxyPatches;
use crate::node::NodeInfo;
use crate::resource::{ResourceType, Snapshot};
use crate::session::{Acknowledgement, Outcome, Session};
use crate::status::StreamStatus;
use crate::telemetry::proxy::ProxyTelemetry;

struct AdsStream<S: Session> {
    server: XdsServer,
    /// `None` on the local socket.
    workload: Option<Workload>,
    requests: Streaming<S::Request>,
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
    feed: Feed,
    /// The version of the feed in the session, and the sequence number of its configuration.
    version: u64,
    sequence: u64,
    proxy: Proxy,
    snapshot: Arc<Snapshot>,
    session: S,
    status: StreamStatus,
    queue: VecDeque<S::Response>,
    /// The publication time of the oldest configuration change that Envoy has not completely accepted yet.
    pending_since: Option<Instant>,
}

impl<S: Session> AdsStream<S> {
    /// The next response. `None` ends the stream.
    async fn next(mut self) -> Option<(Result<S::Response, Status>, Self)> {
        loop {
            let stop = self.server.stop.clone();
            let revoked = self.workload.as_ref().map(|workload| workload.revoked.clone());
            let result = tokio::select! {
                biased;
                () = stop.cancelled() => None,
                Some(()) = OptionFuture::from(revoked) => None,
                result = self.handle_event() => result,
            };
            match result? {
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
                let request = receive(&mut self.requests).await?;
                match self.server.open::<S>(request, self.workload.as_ref()).await? {
                    Ok(open) => self.state = StreamState::Open(Box::new(open)),
                    Err(status) => return Some(Err(status)),
                }
                Some(Ok(None))
            }
            StreamState::Open(open) => {
                if let Some(response) = open.queue.pop_front() {
                    return Some(Ok(Some(response)));
                }
                let renew_at = open.proxy.credential.renew_at;
                let renewal = async {
                    match renew_at {
                        Some(at) => tokio::time::sleep_until(at).await,
                        None => std::future::pending().await,
                    }
                };
                tokio::select! {
                    request = receive(&mut self.requests) => {
                        let request = request?;
                        if open.proxy.observe::<S>(&request) {
                            self.server.update(open, false);
                        }
                        let clusters = open.snapshot.resources(ResourceType::Cluster);
                        self.server.record_used(&open.proxy, clusters, S::requested_clusters(&request));
                        let outcome = open.session.on_request(request);
                        self.server.handle_outcome(open, outcome);
                    }
                    changed = open.feed.changed() => {
                        changed?;
                        self.server.update(open, false);
                    }
                    () = open.proxy.connections.reported() => self.server.update(open, false),
                    Some(Ok(())) = OptionFuture::from(open.proxy.used.as_mut().map(|(_, names)| names.changed())) => {
                        self.server.update(open, false);
                    }
                    () = renewal => self.server.update(open, true),
                }
                Some(Ok(None))
            }
        }
    }
}

/// Receives the next request; `None` if Envoy closed the stream or disconnected.
async fn receive<R>(requests: &mut Streaming<R>) -> Option<R> {
    requests.message().await.unwrap_or_else(|status| {
        tracing::debug!(%status, "xDS stream closed by Envoy");
        None
    })
}

impl XdsServer {
    pub(super) fn serve<S: Session>(
        &self,
        workload: Option<Workload>,
        requests: Streaming<S::Request>,
    ) -> impl Stream<Item = Result<S::Response, Status>> + use<S> {
        stream::unfold(
            AdsStream { server: self.clone(), workload, requests, state: StreamState::<S>::New },
            AdsStream::next,
        )
    }

    /// Handles the first request of a stream. It waits for the first configuration.
    async fn open<S: Session>(
        &self,
        request: S::Request,
        workload: Option<&Workload>,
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
        if let Some(workload) = workload {
            workload.apply_to(&mut node);
        }
        let Some(status) = self.status.add_stream(&node.id, node.version.clone()) else {
            return Some(Err(Status::resource_exhausted("too many Envoys are connected to this agent")));
        };
        let mut feed = match &self.mesh {
            Some(mesh) if node.meta.pod_ips.is_some() || self.includes_standalone => Feed::Mesh(mesh.clone()),
            _ => Feed::Imports(self.config.clone()),
        };
        let current = feed.first(&node).await?;
        tracing::info!(node = node.id, "Envoy connected");
        let credential = Credential::issue(&*self.issuer, &node, current.subject(&node));
        let connections = self.connections.monitor(&node.id);
        let used = workload.filter(|_| !node.meta.gateway).map(|workload| {
            let name = format!("{}/{}", workload.namespace, workload.service_account);
            let clusters = self.used.subscribe(&name);
            (name, clusters)
        });
        let mut proxy = Proxy {
            node,
            used,
            destinations: PodDestinations::default(),
            credential,
            connections,
            filters: String::new(),
            is_fail_closed: false,
            telemetry: ProxyTelemetry::default(),
            patches: ProxyPatches::default(),
        };
        proxy.observe::<S>(&request);
        let snapshot = Arc::new(self.build_snapshot(&current, &mut proxy));
        self.record_used(&proxy, snapshot.resources(ResourceType::Cluster), S::requested_clusters(&request));
        let mut session = S::new(Arc::clone(&snapshot));
        let outcome = session.on_request(request);
        let (version, sequence, queue) = (current.version, current.config.sequence, VecDeque::new());
        let mut open = OpenStream {
            feed,
            version,
            sequence,
            proxy,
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
                node = open.proxy.node.id,
                kind = kind.short_name(),
                error,
                "Envoy rejected xDS resources"
            );
        }
        let for_listeners = outcome.acknowledgement.as_ref().filter(|it| it.kind() == ResourceType::Listener);
        let has_new_listeners = for_listeners
            .is_some_and(|it| open.proxy.acknowledge_listeners(it, open.session.accepts_listeners()));
        let has_rejected_part =
            open.proxy.telemetry.history.has_rejected() || open.proxy.patches.has_rejected();
        let is_fail_closed = open.proxy.is_fail_closed;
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
        open.status.record(outcome.acknowledgement.filter(|_| !is_for_replacement), applied_sequence);
        if !is_fail_closed && open.session.rejects_filters() {
            tracing::error!(
                node = open.proxy.node.id,
                "Envoy rejected its security policies, and denies all clients until they change"
            );
            open.proxy.is_fail_closed = true;
            self.update(open, false);
        } else if has_new_listeners {
            self.update(open, false);
        }
    }

    /// Updates the session to the current configuration. It also issues a new certificate if `renew` is set, or if the
    /// CA or the subject changed.
    fn update<S: Session>(&self, open: &mut OpenStream<S>, renew: bool) {
        let Some(current) = open.feed.current() else { return };
        let subject = current.subject(&open.proxy.node);
        if renew || !open.proxy.credential.is_current(&*self.issuer, &subject) {
            open.proxy.credential.renew(&*self.issuer, &open.proxy.node, subject);
        }
        open.snapshot = Arc::new(self.build_snapshot(&current, &mut open.proxy));
        // A renewed certificate alone is no configuration change.
        let is_new_config = std::mem::replace(&mut open.version, current.version) != current.version;
        open.sequence = current.config.sequence;
        let responses = open.session.on_snapshot(Arc::clone(&open.snapshot));
        if is_new_config && !responses.is_empty() {
            open.pending_since.get_or_insert(current.config.published_at);
        }
        self.handle_outcome(open, Outcome { responses, acknowledgement: None });
    }
}
