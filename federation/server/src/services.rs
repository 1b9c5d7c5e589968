//! The gRPC services, one file per method or group of methods. [`Context`] holds what they share.

mod admin;
mod agent_statuses;
mod agent_stream;
mod audit;
mod backup;
mod cluster_grants;
mod count;
mod dashboard;
pub(crate) mod drain;
mod history;
mod host_grants;
mod join;
mod login;
mod measure;
mod membership;
mod ownership;
mod past;
mod publish;
mod relationships;
mod releases;
mod renew;
mod replacement;
mod report;
mod revocable;
mod server_status;
mod tokens;
mod traffic;
mod trust;
mod trust_domains;
mod watch;

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use federation_api::federation as wire;
use federation_api::federation::federation_server::Federation;
use federation_health::HistoryHealth;
use federation_kit::drain::DrainObserver;
use federation_kit::grpc::TlsPeer;
use federation_model::{Command, Rejection, Revision};
use federation_raft::{Committed, Node, ProposeError};
use futures::Stream;
use tokio::sync::watch as channel;
use tonic::{Code, Request, Response, Status, Streaming};

use crate::authz::{self, RecentDenials, status_with_reason};
use crate::dashboard::Sessions;
use crate::federated_bundles::FederatedBundles;
use crate::health::HealthMonitor;
use crate::limits::{LimitExceeded, Limits, MemoryLimit, RateLimiter, StreamKind, StreamLimiter};
use crate::metrics::Metrics;
use crate::revocation::RevokedIdentities;
use crate::trust::Trust;

pub use self::admin::AdminService;
pub use self::agent_statuses::{AgentStatus, AgentStatuses};
use self::agent_stream::AgentStream;
pub use self::dashboard::DashboardAddresses;
use self::ownership::RefusedAgents;
pub use self::replacement::Replacement;
pub(crate) use self::trust_domains::may_own;
pub use self::watch::{Lag, WatchLags};

/// How long a response may wait until this server has applied the change.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a call waits if it cannot continue without a change.
const MAX_LAG: Duration = Duration::from_secs(10);

/// State that all calls share.
#[derive(Debug)]
pub struct Context {
    /// The Raft node, which holds the catalog.
    pub node: Node,
    /// The clusterset CA and the server certificate.
    pub trust: Arc<Trust>,
    /// Counters.
    pub metrics: Metrics,
    /// Limits per cluster.
    pub limits: Limits,
    /// Limits the open streams of each cluster.
    pub streams: StreamLimiter,
    /// Limits the rate of changes of each cluster.
    pub rates: RateLimiter,
    /// Limits the reports of each cluster. They renew its lease, so they must not wait for its
    /// exports.
    pub report_rates: RateLimiter,
    /// Memory use of this server.
    pub memory: MemoryLimit,
    /// The last report of each agent.
    pub reports: AgentStatuses,
    /// Agents that do not own the cluster for which they tried to publish.
    pub refused_agents: RefusedAgents,
    /// Server addresses for agents, if configured.
    pub advertised: Option<Vec<String>>,
    /// Streams end when the drain begins, so that agents move to another server.
    pub drain: DrainObserver,
    /// State that all watch streams share.
    pub watch: watch::SharedWatchState,
    /// Bundles of federated trust domains.
    pub federated: Arc<FederatedBundles>,
    /// Wakes open streams when their certificates may have been revoked.
    pub revoked: Arc<channel::Sender<RevokedIdentities>>,
    /// Sign-in links and sessions of the dashboard.
    pub sessions: Sessions,
    /// Addresses of the dashboard.
    pub dashboard: DashboardAddresses,
    /// Measurements and health of the clusterset.
    pub health: HealthMonitor,
    /// Whether other servers have replaced this one.
    pub replacement: Replacement,
    /// Days after its expiry for which an agent can renew its certificate. Zero: no limit.
    pub max_offline_days: u32,
    /// Why the declaration in this server's file is not applied.
    pub(crate) ignored_declaration: channel::Sender<Option<String>>,
    /// Limits the audit records of denied calls.
    pub(crate) denials: RecentDenials,
    joins: join::JoinLimits,
    started: Instant,
}

impl Context {
    /// Creates the shared state of a server.
    pub fn new(
        node: Node,
        trust: Arc<Trust>,
        metrics: Metrics,
        advertised: Option<Vec<String>>,
        limits: Limits,
        drain: DrainObserver,
    ) -> Self {
        let max_streams = usize::try_from(limits.streams.get()).unwrap_or(usize::MAX);
        let streams = StreamLimiter::new(max_streams);
        let rates = RateLimiter::new(limits);
        let pressure = metrics.memory_pressure.clone();
        let memory = MemoryLimit::new(limits.memory_guard(), metrics.resident.clone(), pressure);
        let reports = AgentStatuses::default();
        let joins = join::JoinLimits::default();
        let watch = watch::SharedWatchState::default();
        let started = Instant::now();

        Self {
            node,
            trust,
            metrics,
            limits,
            streams,
            rates,
            report_rates: RateLimiter::for_reports(),
            memory,
            reports,
            refused_agents: RefusedAgents::default(),
            advertised,
            drain,
            watch,
            federated: Arc::default(),
            revoked: Arc::default(),
            sessions: Sessions::default(),
            dashboard: DashboardAddresses::default(),
            health: HealthMonitor::default(),
            replacement: Replacement::default(),
            max_offline_days: 0,
            denials: RecentDenials::default(),
            ignored_declaration: channel::Sender::default(),
            joins,
            started,
        }
    }

    /// Sets the addresses of the dashboard.
    #[must_use]
    pub fn with_dashboard(self, dashboard: DashboardAddresses) -> Self {
        Self { dashboard, ..self }
    }

    /// Time since the start of this server.
    pub(crate) fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// Server addresses for agents: as configured, else the API addresses of the members.
    fn agent_addresses(&self) -> Result<Vec<String>, Status> {
        let members = || {
            self.node
                .status()
                .members
                .into_iter()
                .map(|member| member.member.api)
                .collect()
        };

        let servers: Vec<String> = self.advertised.clone().unwrap_or_else(members);
        if servers.is_empty() {
            return Err(self.refuse(
                Code::Unavailable,
                "not_a_member",
                "this server is not a member; ask another server",
            ));
        }

        Ok(servers)
    }

    /// Whether the agents follow this catalog, as far as this server knows.
    pub(crate) fn history_health(&self) -> HistoryHealth {
        let now = self.node.now();
        let (rollback, lost_drains) = self
            .node
            .read(|state, _| (state.last_rollback().cloned(), state.lost_drains().clone()));

        HistoryHealth {
            foreign_agents: self.reports.foreign(),
            outdated_agents: self.reports.outdated(),
            rollback: rollback
                .map(|rollback| (rollback.reporter.to_string(), now.since(rollback.at)))
                .filter(|(_, age)| *age < history::ROLLBACK_REPORTED_MILLIS),
            lost_drains: lost_drains
                .iter()
                .map(|(cluster, scope)| (cluster.to_string(), scope.to_string()))
                .collect(),
        }
    }

    /// Milliseconds since the last change of the catalog. Agents renew their leases every few
    /// seconds.
    pub(crate) fn catalog_age_millis(&self) -> u64 {
        self.node.now().since(self.node.last_batch_at())
    }

    /// Commits commands in one batch, and returns the outcome of each.
    async fn propose(&self, commands: Vec<Command>) -> Result<Committed, Status> {
        self.check_servers_are_upgraded().await?;
        self.metrics.commands.inc_by(commands.len() as u64);

        let committed = self.node.propose(commands).await;
        committed.map_err(|error| self.refuse_uncommitted(&error))
    }

    /// Commits one command.
    async fn commit(&self, command: Command) -> Result<Revision, Status> {
        self.commit_all(vec![command]).await
    }

    /// Commits commands in one batch. Fails with the first rejection.
    async fn commit_all(&self, commands: Vec<Command>) -> Result<Revision, Status> {
        let committed = self.propose(commands).await?;

        // So that the caller's next request to this server sees the change.
        self.node
            .wait_applied(committed.revision, CATCH_UP_TIMEOUT)
            .await;

        match committed.outcomes.into_iter().find_map(Result::err) {
            None => Ok(committed.revision),
            Some(rejection) => Err(self.refuse_rejected(&rejection)),
        }
    }

    /// Waits until this server has applied `revision`.
    async fn catch_up(&self, revision: Revision) -> Result<(), Status> {
        if self.node.wait_applied(revision, MAX_LAG).await {
            return Ok(());
        }
        Err(self.refuse(
            Code::Unavailable,
            "lagging",
            "this server lags behind; retry, or use another server",
        ))
    }

    /// Counts a refusal and returns its status.
    pub(crate) fn refuse(
        &self,
        code: Code,
        reason: &'static str,
        message: impl Into<String>,
    ) -> Status {
        self.metrics.count_refusal(reason);
        status_with_reason(code, reason, message)
    }

    /// Refuses a malformed request.
    fn refuse_invalid(
        &self,
        reason: &'static str,
        error: &(dyn std::error::Error + 'static),
    ) -> Status {
        self.refuse(
            Code::InvalidArgument,
            reason,
            federation_kit::exit::chain(error).to_string(),
        )
    }

    /// Refuses a request that exceeds a limit.
    fn refuse_over_limit(&self, exceeded: LimitExceeded) -> Status {
        self.refuse(
            Code::ResourceExhausted,
            exceeded.quota.reason(),
            exceeded.to_string(),
        )
    }

    /// Refuses a request whose command the catalog rejected.
    fn refuse_rejected(&self, rejection: &Rejection) -> Status {
        let code = match rejection {
            Rejection::UnknownToken
            | Rejection::TokenExpired { .. }
            | Rejection::TokenUsed
            | Rejection::TokenForOtherCluster { .. }
            | Rejection::CredentialEnded { .. } => Code::PermissionDenied,
            // The agent retries.
            Rejection::ClusterNotGone { .. } => Code::Unavailable,
            _ => Code::FailedPrecondition,
        };
        self.refuse(code, rejection.reason(), rejection.to_string())
    }

    /// Refuses a request whose command could not be committed.
    fn refuse_uncommitted(&self, error: &ProposeError) -> Status {
        let (code, reason) = match error {
            ProposeError::NoLeader { .. } | ProposeError::NotLeader => {
                (Code::Unavailable, "no_leader")
            }
            ProposeError::DiskFull => (Code::Unavailable, "disk_full"),
            ProposeError::Busy => (Code::ResourceExhausted, "busy"),
            ProposeError::TooLarge { .. } => (Code::InvalidArgument, "too_large"),
            ProposeError::Stopped => (Code::Unavailable, "stopping"),
        };

        self.refuse(code, reason, error.to_string())
    }

    /// Counts the error of an inbound stream if an oversize message caused it.
    fn count_stream_error(&self, status: &Status) {
        if status.code() == Code::OutOfRange {
            self.metrics.count_refusal("message_too_large");
        }
    }
}

/// The status of streams that end because the server stops.
fn stopping() -> Status {
    Status::unavailable("this server is stopping")
}

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// `isthmus.federation.v1.Federation`.
#[derive(Debug, Clone)]
pub struct FederationService(pub Arc<Context>);

#[tonic::async_trait]
impl Federation for FederationService {
    async fn join(
        &self,
        request: Request<wire::JoinRequest>,
    ) -> Result<Response<wire::JoinResponse>, Status> {
        self.0.check_not_replaced()?;
        let peer = request.extensions().get::<TlsPeer>();
        let _joining = peer.map(|peer| peer.authentication.begin());
        let source = peer.map(|peer| peer.address.into());
        join::join(&self.0, source, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn renew(
        &self,
        request: Request<wire::RenewRequest>,
    ) -> Result<Response<wire::RenewResponse>, Status> {
        let (cluster, caller) = authz::require_renewing_agent(&self.0, request.extensions())?;
        renew::renew(&self.0, &cluster, &caller, &request.into_inner())
            .await
            .map(Response::new)
    }

    async fn login(
        &self,
        request: Request<wire::LoginRequest>,
    ) -> Result<Response<wire::LoginResponse>, Status> {
        let (cluster, caller) = authz::require_agent(&self.0, request.extensions())?;
        login::login(&self.0, &cluster, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    type PublishStream = ResponseStream<wire::PublishResponse>;

    async fn publish(
        &self,
        request: Request<Streaming<wire::PublishRequest>>,
    ) -> Result<Response<Self::PublishStream>, Status> {
        let AgentStream {
            cluster,
            caller,
            slot,
        } = self
            .0
            .open_agent_stream(request.extensions(), StreamKind::Publish)?;

        let responses = publish::publish(
            Arc::clone(&self.0),
            cluster,
            caller.clone(),
            slot,
            request.into_inner(),
        );
        Ok(Response::new(self.0.until_revoked(caller, responses)))
    }

    type WatchStream = ResponseStream<wire::WatchResponse>;

    async fn watch(
        &self,
        request: Request<wire::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let AgentStream {
            cluster,
            caller,
            slot,
        } = self
            .0
            .open_agent_stream(request.extensions(), StreamKind::Watch)?;

        let responses = watch::watch(Arc::clone(&self.0), cluster, slot, request.get_ref()).await?;
        Ok(Response::new(self.0.until_revoked(caller, responses)))
    }

    type ReportStream = ResponseStream<wire::ReportResponse>;

    async fn report(
        &self,
        request: Request<Streaming<wire::ReportRequest>>,
    ) -> Result<Response<Self::ReportStream>, Status> {
        let AgentStream {
            cluster,
            caller,
            slot,
        } = self
            .0
            .open_agent_stream(request.extensions(), StreamKind::Report)?;

        let responses = report::report(Arc::clone(&self.0), cluster, slot, request.into_inner());
        Ok(Response::new(self.0.until_revoked(caller, responses)))
    }

    async fn measure(
        &self,
        request: Request<wire::MeasureRequest>,
    ) -> Result<Response<wire::MeasureResponse>, Status> {
        let (cluster, _) = authz::require_agent(&self.0, request.extensions())?;
        measure::measure(&self.0, &cluster, request.into_inner())
            .await
            .map(Response::new)
    }

    type CountStream = ResponseStream<wire::CountResponse>;

    async fn count(
        &self,
        request: Request<Streaming<wire::CountRequest>>,
    ) -> Result<Response<Self::CountStream>, Status> {
        let AgentStream {
            cluster,
            caller,
            slot,
        } = self
            .0
            .open_agent_stream(request.extensions(), StreamKind::Count)?;

        let responses = count::count(Arc::clone(&self.0), cluster, slot, request.into_inner());
        Ok(Response::new(self.0.until_revoked(caller, responses)))
    }
}
