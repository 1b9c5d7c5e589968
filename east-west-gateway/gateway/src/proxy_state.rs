//! The state that all connections share.

use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_data_plane::ServicePortId;
use east_west_gateway_data_path::affinity::AffinityTable;
use east_west_gateway_data_path::buffers;
use east_west_gateway_data_path::dial::race::{DialOutcome, race};
use east_west_gateway_data_path::dial::{self, DialError, FirstData};
use east_west_gateway_data_path::health::{HealthKey, HealthTracker};
use east_west_gateway_data_path::standard_metrics::{
    CountedConnection, SeriesKey, StandardMetrics,
};
use east_west_gateway_data_path::tunnel::WindowBudget;
use east_west_gateway_route::RefusalReason;
use east_west_gateway_route::health::Failure;
use east_west_gateway_route::timing::MIN_ATTEMPT_DELAY;
use federation_kit::exit::chain;
use federation_kit::memory_limit;
use federation_kit::tasks::Tasks;
use federation_model::edge::TrafficProtocol;
use federation_model::{ClusterId, ServiceId};
use federation_trust::{BundleSet, SharedBundles, SharedIdentity};
use ipnet::IpNet;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use crate::access_log::{AccessLog, LoggedConnection};
use crate::admission::Admission;
use crate::applied_config::AppliedConfig;
use crate::client_traffic::{ClientTraffic, CounterKey};
use crate::config::Limits;
use crate::denials::Denials;
use crate::egress::clients::LocalClients;
use crate::listen::session_threads::SessionThreads;
use crate::machines::MachineAccess;
use crate::metrics::{Direction, Metrics};
use crate::peers::Peers;
use crate::permits::Permits;
use crate::probe::PeerLinks;
use crate::probe::records::RecordSource;
use crate::relay::{RelayLimits, RelayOutcome};
use crate::reverse::{OutboundSessions, Registry, Replicas};
use crate::tls::Credentials;
use crate::tracker::ConnectionTracker;
use crate::tracker::peer_activity::PeerActivities;
use crate::transport::Transport;
use crate::tunnel::client::PoolContext;
use crate::tunnel::moves::Moves;
use crate::unverified::Unverified;

/// The memory limit in the chart, in bytes.
const DEFAULT_MEMORY_LIMIT: usize = 512 * 1024 * 1024;

/// Maximum number of sessions that the gateway opens only for speed.
const MAX_SPARE_SESSIONS: usize = 1_024;
/// So many sessions of other gateways do not count as ingress connections.
const UNCOUNTED_SESSIONS: usize = 2_048;

/// Maximum number of clients whose targets the gateway remembers, for each direction.
const MAX_STICKY_CLIENTS: usize = 50_000;

/// State of the data plane. Everything in it can be updated while connections are open.
#[derive(Debug)]
pub struct ProxyState {
    current: watch::Sender<Option<Arc<AppliedConfig>>>,
    /// Identity of the gateway.
    pub identity: SharedIdentity,
    /// Bundles that peers are verified against.
    pub bundles: SharedBundles,
    /// Open connections.
    pub tracker: ConnectionTracker,
    /// Activity of the remote gateways with open connections.
    pub peer_activities: PeerActivities,
    /// Targets that are ejected after failures.
    pub health: HealthTracker,
    /// The targets of local clients with session affinity.
    pub egress_affinity: AffinityTable,
    /// The endpoints of remote clients. Separate, because these clients name themselves.
    pub ingress_affinity: AffinityTable,
    /// Probe results for the gateways of other clusters.
    pub links: PeerLinks,
    /// This cluster's record for other clusters.
    pub records: RecordSource,
    /// Sessions with the gateways of other clusters.
    pub peers: Peers,
    /// Connections of other gateways that can move to another session.
    pub moves: Moves,
    /// The reverse sessions of other clusters.
    pub reverse_from: Registry,
    /// The reverse sessions with other clusters.
    pub reverse_to: OutboundSessions,
    /// The other gateways of this cluster.
    pub replicas: Replicas,
    /// The traffic of local clients.
    pub traffic: ClientTraffic,
    /// The clients of other clusters that policies have denied.
    pub(crate) denials: Denials,
    pub access_log: AccessLog,
    pub metrics: Metrics,
    /// Istio's standard metrics, if they are enabled.
    pub standard_metrics: Option<StandardMetrics>,
    /// One task for each connection. A panic is logged and affects only that connection.
    pub connections: Tasks,
    /// The threads that serve sessions.
    pub(crate) session_threads: SessionThreads,
    /// Limits connections until their clients are verified.
    pub(crate) unverified: Unverified,
    /// The addresses that may use imports.
    pub(crate) local_clients: LocalClients,
    /// Limits the connections whose TLS a local endpoint has accepted.
    pub passthrough_permits: Permits,
    /// Limits the ingress connections whose clients the gateway has verified.
    pub ingress_permits: Permits,
    /// Replaces that limit for sessions of other gateways, so that their spares do not displace
    /// connections.
    pub session_permits: Permits,
    /// Limits egress connections. Separate, so that connections from other clusters cannot block
    /// local clients.
    pub egress_permits: Permits,
    /// Limits the connections that a relay forwards, and those that are handed over. Separate, so
    /// that they cannot block the services of this one.
    pub forward_permits: Permits,
    /// Limits sessions of datagrams. Separate, because programs such as DNS clients open many.
    pub udp_permits: Permits,
    /// Limits for each service and each calling cluster.
    pub admission: Admission,
    /// Limits and timeouts from the configuration file.
    pub limits: Limits,
    /// Idle timeout and maximum lifetime of connections.
    pub relay_limits: RelayLimits,
    /// Whether connections from other clusters start with a PROXY protocol header.
    pub expects_proxy_header: bool,
    /// The peers that may send that header.
    pub proxy_header_senders: Vec<IpNet>,
    /// The port of the internal listener.
    pub internal_port: Option<u16>,
    /// Set if the gateway serves virtual machines.
    pub(crate) machines: Option<MachineAccess>,
    /// Cancelled when the drain begins. Probes of other gateways then end.
    pub draining: CancellationToken,
}

impl ProxyState {
    /// Creates the state without a configuration. All connections are refused until one is applied.
    pub fn new(limits: Limits, metrics: Metrics) -> Self {
        let max_connections = limits.max_connections;
        metrics.set_connection_limit(max_connections);

        let memory_limit = memory_limit::from_environment().unwrap_or(DEFAULT_MEMORY_LIMIT);
        buffers::set_memory_limit(memory_limit);

        let permits = || Permits::new(max_connections);

        let pools = PoolContext {
            identity: SharedIdentity::empty(),
            bundles: SharedBundles::default(),
            dial_timeout: limits.dial(),
            windows: WindowBudget::new(memory_limit),
            spares: Arc::new(Semaphore::new(MAX_SPARE_SESSIONS)),
            dead_sessions: metrics.dead_sessions.clone(),
            tasks: Tasks::new(),
        };

        Self {
            current: watch::Sender::new(None),
            identity: pools.identity.clone(),
            bundles: pools.bundles.clone(),
            tracker: ConnectionTracker::default(),
            peer_activities: PeerActivities::default(),
            health: HealthTracker::default(),
            egress_affinity: AffinityTable::new(MAX_STICKY_CLIENTS),
            ingress_affinity: AffinityTable::new(MAX_STICKY_CLIENTS),
            links: PeerLinks::default(),
            records: RecordSource::default(),
            peers: Peers::new(pools, metrics.peer_traffic.clone()),
            moves: Moves::default(),
            reverse_from: Registry::default(),
            reverse_to: OutboundSessions::default(),
            replicas: Replicas::default(),
            traffic: ClientTraffic::default(),
            denials: Denials::default(),
            access_log: AccessLog::default(),
            metrics,
            standard_metrics: None,
            connections: Tasks::new(),
            session_threads: SessionThreads::default(),
            unverified: Unverified::new(&limits),
            local_clients: LocalClients::default(),
            passthrough_permits: permits(),
            ingress_permits: permits(),
            session_permits: Permits::new(UNCOUNTED_SESSIONS),
            egress_permits: permits(),
            forward_permits: permits(),
            udp_permits: permits(),
            admission: Admission::new(&limits),
            relay_limits: RelayLimits {
                idle: limits
                    .idle_seconds
                    .map_or(RelayLimits::NEVER, Duration::from_secs),
                lifetime: limits.lifetime_seconds.map(Duration::from_secs),
            },
            limits,
            expects_proxy_header: false,
            proxy_header_senders: Vec::new(),
            internal_port: None,
            machines: None,
            draining: CancellationToken::new(),
        }
    }

    /// Applies a validated configuration. The bundles come first, so that revoked trust is never
    /// used with the new configuration. Then open connections are checked, and then new ones use
    /// it.
    pub fn apply(&self, applied: Arc<AppliedConfig>, bundles: BundleSet) {
        self.bundles.set(bundles);
        let closed = self
            .tracker
            .apply(Arc::clone(&applied), self.bundles.load());
        self.peers.retain(&applied.config);
        let members = &applied.config.trust.cluster_domains;
        self.metrics
            .retain_forwarded(|cluster| members.values().any(|it| it == cluster));
        self.replicas
            .update(&applied.config.paths.internal_addresses);
        tracing::info!(version = applied.version, closed, "configuration applied");

        // Last, so that clients that reconnect at once do not get a drained endpoint again.
        if let Some(previous) = self.current.send_replace(Some(Arc::clone(&applied))) {
            self.tracker
                .close_drained(&previous.config, &applied.config);
        }
    }

    /// The current configuration.
    pub fn current(&self) -> Option<Arc<AppliedConfig>> {
        self.current.borrow().clone()
    }

    /// Notifies about new configurations.
    pub fn subscribe(&self) -> watch::Receiver<Option<Arc<AppliedConfig>>> {
        self.current.subscribe()
    }

    /// Identity and bundles for TLS handshakes.
    pub fn credentials(&self) -> Credentials<'_> {
        Credentials {
            identity: &self.identity,
            bundles: &self.bundles,
        }
    }

    /// Where a connection of a local client is counted. There is no `target` if none was reachable.
    pub fn traffic_key(
        &self,
        client: SocketAddr,
        service: &ServiceId,
        target: Option<&ClusterId>,
        protocol: TrafficProtocol,
    ) -> CounterKey {
        let cluster = self.current().map(|it| it.config.trust.cluster.clone());
        let import = (service.clone(), target.cloned());
        self.traffic.key(client.ip(), cluster, import, protocol)
    }

    /// Begins the access log's line for a local client.
    pub(crate) fn log_egress(
        &self,
        client: SocketAddr,
        transport: Transport,
        port: &ServicePortId,
    ) -> LoggedConnection {
        let log = self.access_log.begin(Direction::Egress, client);
        log.set_service(transport, port);
        log.update(|line| {
            line.client_cluster = self.current().map(|it| it.config.trust.cluster.clone());
            line.workload = self.client_workload(client);
        });
        log
    }

    /// `namespace/name` of a local client, if it is known.
    pub(crate) fn client_workload(&self, client: SocketAddr) -> Option<String> {
        self.traffic.workload(client.ip())?.qualified_name()
    }

    /// Counts and logs a connection that reached no endpoint.
    pub(crate) fn record_refusal(&self, log: &LoggedConnection, reason: RefusalReason) {
        self.metrics.connection_refused(reason);
        log.refused(reason);
    }

    /// Counts and logs the end of a connection.
    pub(crate) fn record_close(&self, log: &LoggedConnection, outcome: &RelayOutcome) {
        self.metrics.connection_closed(outcome.label());
        log.closed(outcome);
    }

    /// Counts a connection in the standard metrics, if they are enabled.
    pub fn count(&self, key: impl FnOnce() -> SeriesKey) -> Option<CountedConnection> {
        let metrics = self.standard_metrics.as_ref()?;
        let applied = self.current()?;
        metrics.count(
            key(),
            &applied.config.trust.cluster,
            &applied.config.trust.cluster_domains,
        )
    }

    /// Whether more than half of the possible sessions of datagrams are open.
    pub fn is_short_of_sessions(&self) -> bool {
        self.udp_permits.available_permits() < self.limits.max_connections / 2
    }

    /// Limits what the kernel buffers for a new connection within the cluster.
    pub fn limit_socket(&self, socket: &impl AsFd) {
        let all = [
            &self.ingress_permits,
            &self.egress_permits,
            &self.passthrough_permits,
        ];
        let used = |permits: &Permits| {
            self.limits
                .max_connections
                .saturating_sub(permits.available_permits())
        };
        buffers::limit_socket(socket, all.map(used).iter().sum());
    }

    /// Connects to an endpoint of this cluster. The limits precede the handshake, which announces
    /// the first window.
    pub async fn connect_locally(
        &self,
        endpoint: SocketAddr,
        first: FirstData,
    ) -> Result<TcpStream, DialError> {
        let prepare = |socket: &_| self.limit_socket(socket);
        dial::connect_prepared(endpoint, first, self.limits.dial(), prepare).await
    }

    /// Connects to the first endpoint that accepts, ejected ones last, and records the results.
    pub async fn dial_endpoint(
        &self,
        endpoints: &[SocketAddr],
        first: FirstData,
    ) -> Result<(SocketAddr, TcpStream), RefusalReason> {
        if endpoints.is_empty() {
            return Err(RefusalReason::NoEndpoint);
        }

        let mut order = endpoints.to_vec();
        order.sort_by_key(|endpoint| self.health.status(None, *endpoint));

        let mut order = order.into_iter();
        let next = || {
            let endpoint = order.find(|endpoint| self.health.may_dial(None, *endpoint))?;
            Some((endpoint, MIN_ATTEMPT_DELAY))
        };

        let limit = OnceLock::new();
        let record = |endpoint, outcome| self.record_dial(endpoint, outcome, &limit);
        let dial = |endpoint| self.connect_locally(endpoint, first);
        let connected = race(next, dial, record).await;
        connected.ok_or_else(|| limit.into_inner().unwrap_or(RefusalReason::Unreachable))
    }

    /// A limit of this gateway says nothing about the endpoint, and is stored in `limit` instead.
    fn record_dial(
        &self,
        endpoint: SocketAddr,
        outcome: DialOutcome,
        limit: &OnceLock<RefusalReason>,
    ) {
        let key = HealthKey::all_ports(endpoint);
        match outcome {
            DialOutcome::Connected => self.health.record_success(None, endpoint),
            DialOutcome::Slow => {
                self.health.record_failure(key, Failure::NoResponse);
            }
            DialOutcome::Failed(error) => {
                self.metrics.dial_failures.inc();
                if let Some(reason) = error.reached_limit() {
                    limit.get_or_init(|| reason);
                    return;
                }

                let failure = error.failure().unwrap_or(Failure::Refused);
                self.health.record_failure(key, failure);
                tracing::debug!(%endpoint, error = %chain(&error), "endpoint unreachable");
            }
        }
    }
}
