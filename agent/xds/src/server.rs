//! The gRPC service. It drives the protocol sessions, issues the Envoys' certificates, and tracks their status.
//!
//! A stream does its work only when gRPC polls it for the next response. So it needs no task, and a slow Envoy delays
//! no other one and gets the newest state when it continues to read.

mod snapshot;

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use agent_envoy_api::envoy::service::discovery::v3::aggregated_discovery_service_server::AggregatedDiscoveryService;
use agent_envoy_api::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest, DiscoveryResponse,
};
use federation_trust::CertificateIssuer;
use futures::future::OptionFuture;
use futures::{Stream, stream};
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use self::snapshot::Proxy;
use crate::build::{MeshBuilder, MeshConfig, PodDestinations, SharedBuilder};
use crate::config::{ConfigReceiver, PublishedConfig};
use crate::credential::Credential;
use crate::metrics::XdsMetrics;
use crate::node::NodeInfo;
use crate::open_connections::OpenConnections;
use crate::session::{Acknowledgement, Delta, Outcome, Session, Sotw};
use crate::status::{StreamStatus, XdsStatus};
use crate::workload::Workload;

/// What sidecars need to know about their cluster. `None` until it is complete.
pub type MeshReceiver = watch::Receiver<Option<Arc<MeshConfig>>>;

/// The aggregated discovery service (ADS), with both protocol variants.
#[derive(Debug, Clone)]
pub struct XdsServer {
    config: ConfigReceiver,
    mesh: MeshReceiver,
    issuer: Arc<dyn CertificateIssuer>,
    status: XdsStatus,
    stop: CancellationToken,
    metrics: XdsMetrics,
    shared: Arc<Mutex<SharedBuilder>>,
    mesh_builder: Arc<Mutex<MeshBuilder>>,
    connections: OpenConnections,
}

impl XdsServer {
    /// Creates the service and registers its metrics. Its streams end when `stop` is cancelled.
    pub fn new(
        config: ConfigReceiver,
        issuer: Arc<dyn CertificateIssuer>,
        status: XdsStatus,
        stop: CancellationToken,
        registry: &mut Registry,
    ) -> Self {
        let metrics = XdsMetrics::register(registry);
        let (shared, mesh_builder) = (Arc::default(), Arc::default());
        let mesh = watch::channel(Some(Arc::default())).1;
        Self {
            config,
            mesh,
            issuer,
            status,
            stop,
            metrics,
            shared,
            mesh_builder,
            connections: OpenConnections::default(),
        }
    }

    /// Where the statistics of sidecars report their open connections.
    pub fn open_connections(&self) -> OpenConnections {
        self.connections.clone()
    }

    /// Also serves the cluster's own Services to sidecars.
    #[must_use]
    pub fn with_mesh(self, mesh: MeshReceiver) -> Self {
        Self { mesh, ..self }
    }

    fn serve<S: Session>(&self, request: Request<Streaming<S::Request>>) -> Responses<S::Response> {
        let workload = request.extensions().get::<Workload>().cloned();
        let (server, requests) = (self.clone(), request.into_inner());
        let stream = AdsStream { server, workload, requests, state: StreamState::<S>::New };
        Box::pin(stream::unfold(stream, AdsStream::next))
    }
}

type Responses<R> = Pin<Box<dyn Stream<Item = Result<R, Status>> + Send>>;

#[tonic::async_trait]
impl AggregatedDiscoveryService for XdsServer {
    type StreamAggregatedResourcesStream = Responses<DiscoveryResponse>;

    async fn stream_aggregated_resources(
        &self,
        request: Request<Streaming<DiscoveryRequest>>,
    ) -> Result<Response<Self::StreamAggregatedResourcesStream>, Status> {
        Ok(Response::new(self.serve::<Sotw>(request)))
    }

    type DeltaAggregatedResourcesStream = Responses<DeltaDiscoveryResponse>;

    async fn delta_aggregated_resources(
        &self,
        request: Request<Streaming<DeltaDiscoveryRequest>>,
    ) -> Result<Response<Self::DeltaAggregatedResourcesStream>, Status> {
        Ok(Response::new(self.serve::<Delta>(request)))
    }
}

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
    proxy: Proxy,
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
                Some(()) = OptionFuture::from(revoked) => {
                    Some(Err(Status::unauthenticated("the token is no longer valid")))
                }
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
                            let config = self.server.config.current()?;
                            self.server.update(open, &config, false);
                        }
                        let outcome = open.session.on_request(request);
                        self.server.handle_outcome(open, outcome);
                    }
                    config = self.server.config.next() => self.server.update(open, &config?, false),
                    Ok(()) = self.server.mesh.changed(), if open.proxy.node.meta.pod_ips.is_some() => {
                        let config = self.server.config.current()?;
                        self.server.update(open, &config, false);
                    }
                    () = open.proxy.connections.reported() => {
                        let config = self.server.config.current()?;
                        self.server.update(open, &config, false);
                    }
                    () = renewal => {
                        let config = self.server.config.current()?;
                        self.server.update(open, &config, true);
                    }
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
    /// Handles the first request of a stream. It waits for the first configuration, because an empty response would
    /// delete all resources of an Envoy that is already running.
    async fn open<S: Session>(
        &mut self,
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
        if let Some(workload @ Workload { namespace, service_account, .. }) = workload {
            node.id = workload.node_id(&node.id);
            node.meta.namespace = Some(namespace.clone());
            node.meta.service_account = Some(service_account.clone());
        }
        let Some(status) = self.status.add_stream(&node.id, node.version.clone()) else {
            return Some(Err(Status::resource_exhausted("too many Envoys are connected to this agent")));
        };
        let config = self.config.next().await?;
        if node.meta.pod_ips.is_some() {
            let is_complete = |mesh: &Arc<MeshConfig>| !(node.meta.gateway && mesh.are_ingresses_pending);
            self.mesh.wait_for(|mesh| mesh.as_ref().is_some_and(is_complete)).await.ok()?;
        }
        tracing::info!(node = node.id, "Envoy connected");
        let credential = Credential::issue(&*self.issuer, &node, &config.config.trust_domain);
        let connections = self.connections.monitor(&node.id);
        let mut proxy = Proxy { node, destinations: PodDestinations::default(), credential, connections };
        proxy.observe::<S>(&request);
        let snapshot = self.build_snapshot(&config, &mut proxy);
        let mut session = S::new(Arc::new(snapshot));
        let outcome = session.on_request(request);
        let queue = VecDeque::new();
        let mut open = OpenStream { proxy, session, status, queue, pending_since: None };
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
        let is_applied = open.queue.is_empty() && open.session.is_accepted();
        if is_applied && let Some(since) = open.pending_since.take() {
            self.metrics.record_applied(since.elapsed());
        }
        let applied_sequence = is_applied.then(|| open.session.snapshot().sequence());
        open.status.record(outcome.acknowledgement, applied_sequence);
    }

    /// Updates the session to the current configuration. It also issues a new certificate if `renew` is set, or if the
    /// CA or the trust domain changed.
    fn update<S: Session>(&self, open: &mut OpenStream<S>, current: &PublishedConfig, renew: bool) {
        let trust_domain = &current.config.trust_domain;
        if renew || !open.proxy.credential.is_current(&*self.issuer, trust_domain) {
            open.proxy.credential.renew(&*self.issuer, &open.proxy.node, trust_domain);
        }
        let snapshot = Arc::new(self.build_snapshot(current, &mut open.proxy));
        // A renewed certificate alone is no configuration change.
        let is_new_config = snapshot.sequence() != open.session.snapshot().sequence();
        let responses = open.session.on_snapshot(snapshot);
        if is_new_config && !responses.is_empty() {
            open.pending_since.get_or_insert(current.published_at);
        }
        self.handle_outcome(open, Outcome { responses, acknowledgement: None });
    }
}
