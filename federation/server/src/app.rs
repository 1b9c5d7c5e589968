//! Starts and runs the server: listeners are bound first, then Raft starts, then requests are
//! served.

mod api_port;
mod gate;
mod readiness;
mod restore;
mod status;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use federation_kit::admin::AdminServer;
use federation_kit::build_info;
use federation_kit::daemon::Process;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::{Exit, Failure, OrExit};
use federation_kit::expiry::Certificates;
use federation_kit::grpc::TlsIncoming;

use federation_model::{CertificateKind, Command};
use federation_raft::{
    Clock, DiskSpace, Leadership, ListenError, Node, NodeConfig, PeerListener, StartError,
    StoreError,
};
use federation_trust::authorize::AllowAll;
use federation_trust::tls::{ClientAuth, ServerTls, server_config};
use prometheus_client::registry::Registry;

use crate::bundle_endpoint::BundleEndpoint;
use crate::config::{CONFIRM_LAST_RESORT, CaFiles, Config, VipConfig};
use crate::dashboard::{Dashboard, DashboardPort};
use crate::expiry::CaExpiryCollector;
use crate::federated_bundles::Fetcher;
use crate::health::metrics::HealthCollector;
use crate::metrics::{ClusterCollector, Metrics, NodeCollector, WatchCollector};
use crate::revocation;
use crate::services::{Context, DashboardAddresses, Replacement};
use crate::trust::{Trust, intermediate};
use crate::{clock, command_set, declaration, rotation_deadlines, unused_vips};

/// How long a stopping leader waits for another server to take over.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay before the VIP ranges are proposed again.
const VIP_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The bound ports of a server that does not serve yet.
#[derive(Debug)]
pub struct Listeners {
    trust: Arc<Trust>,
    registry: Registry,
    metrics: Metrics,
    api: TlsIncoming,
    raft: PeerListener,
    http: AdminServer,
    bundles: Option<BundleEndpoint>,
    dashboard: Option<DashboardPort>,
}

impl Listeners {
    /// Loads the clusterset CA, issues the server certificate and binds the ports.
    pub async fn bind(config: &Config, process: &Process) -> Result<Self, Failure> {
        let trust = Arc::new(Trust::load(config)?);
        let mut registry = Registry::default();
        build_info::register(&mut registry, process.name);
        let (metrics, ports) = Metrics::register(&mut registry);

        let api_tls = ServerTls {
            identity: trust.identity(),
            bundles: trust.bundles(),
            // A joining agent has no certificate yet, and that of a returning one has expired.
            // `authz` verifies each call.
            client_auth: ClientAuth::OptionalOrRenewable,
            authorize: Arc::new(AllowAll),
            alpn: vec![b"h2".to_vec()],
        };
        let api_tls = server_config(api_tls).or_exit(Exit::Internal)?;
        let api = TlsIncoming::bind(config.api_listen, api_tls, ports.api)
            .await?
            .public();
        let identity = trust.identity();
        let bundles = trust.server_bundles();
        let raft = PeerListener::bind(
            config.raft_listen,
            trust.clusterset(),
            identity,
            bundles,
            ports.raft,
        );
        let raft = raft.await.map_err(|error| match error {
            ListenError::Bind(error) => error.into(),
            ListenError::Tls(_) => Failure::new(Exit::Internal, error),
        })?;
        let http = AdminServer::bind(config.http_listen, process.readiness.clone()).await?;
        let bundles = match &config.bundle_endpoint {
            Some(endpoint) => {
                Some(BundleEndpoint::bind(endpoint, trust.identity(), ports.bundles).await?)
            }
            None => None,
        };
        let dashboard = match &config.dashboard {
            Some(page) => Some(DashboardPort::bind(page, trust.identity(), ports.dashboard).await?),
            None => None,
        };
        Ok(Self {
            trust,
            registry,
            metrics,
            api,
            raft,
            http,
            bundles,
            dashboard,
        })
    }

    /// gRPC address for agents and operators.
    #[must_use]
    pub fn api_addr(&self) -> SocketAddr {
        self.api.local_addr()
    }

    /// gRPC address for the other servers.
    #[must_use]
    pub fn raft_addr(&self) -> SocketAddr {
        self.raft.local_addr()
    }

    /// Address of the SPIFFE bundle endpoint, if configured.
    #[must_use]
    pub fn bundles_addr(&self) -> Option<SocketAddr> {
        self.bundles.as_ref().map(BundleEndpoint::local_addr)
    }

    /// HTTPS address of the dashboard, if configured.
    #[must_use]
    pub fn dashboard_addr(&self) -> Option<SocketAddr> {
        self.dashboard.as_ref().map(DashboardPort::local_addr)
    }

    /// HTTP address of health, metrics and status.
    #[must_use]
    pub fn http_addr(&self) -> SocketAddr {
        self.http.local_addr()
    }
}

/// A server whose Raft node runs, and which does not serve yet.
#[derive(Debug)]
pub struct App {
    context: Arc<Context>,
    vips: VipConfig,
    api: TlsIncoming,
    http: AdminServer,
    bundles: Option<BundleEndpoint>,
    dashboard: Dashboard,
    dashboard_port: Option<DashboardPort>,
    fetcher: Fetcher,
    /// Directory of the history.
    history: PathBuf,
    ca_files: CaFiles,
    declaration: Option<PathBuf>,
}

impl App {
    /// Opens the data directory and starts the Raft node.
    pub async fn build(
        config: Config,
        listeners: Listeners,
        process: &Process,
    ) -> Result<Self, Failure> {
        let Listeners {
            trust,
            mut registry,
            metrics,
            api,
            raft,
            http,
            bundles,
            dashboard: dashboard_port,
        } = listeners;

        if config.await_restore {
            restore::wait_for_data(&config.data_dir, &process.drain).await?;
        }

        let raft_metrics =
            federation_raft::Metrics::register(registry.sub_registry_with_prefix("isthmus"));
        let node = Node::start(NodeConfig {
            id: config.id,
            clusterset: config.clusterset.clone(),
            data_dir: config.data_dir.clone(),
            members: config.voters(),
            join: config.join,
            identity: trust.identity(),
            bundles: trust.server_bundles(),
            listener: raft,
            disk_space: DiskSpace::of(
                &config.data_dir,
                config.min_free_mib.saturating_mul(1024 * 1024),
            ),
            timing: config.timing,
            clock: Clock::system(),
            metrics: raft_metrics,
        })
        .await
        .map_err(startup_failure)?;
        check_choice_about_fences(&node, &config).await?;

        let drain = process.drain.clone().into_observer();
        let advertised = config.advertise_servers.clone();
        let fetcher = Fetcher::new(config.web_roots.as_deref())?;
        let mut context = Context::new(node, trust, metrics, advertised, config.limits, drain);
        context.replacement = Replacement::load(&config.data_dir);
        context.max_offline_days = config.max_offline_days;

        // This port has neither TLS nor a login, so it serves the dashboard on a loopback address
        // only.
        let loopback = Some(http.local_addr()).filter(|address| address.ip().is_loopback());
        let context = Arc::new(context.with_dashboard(DashboardAddresses {
            loopback,
            https: dashboard_port.as_ref().map(|port| port.local_addr().port()),
            grafana: config.grafana_url.clone(),
        }));

        let dashboard = Dashboard::new(Arc::clone(&context));
        register_collectors(&context, &mut registry);

        let status_context = Arc::clone(&context);
        let mut http = http
            .metrics(registry)
            .config(config.to_text())
            .json("/status", move || status::status(&status_context));
        if loopback.is_some() {
            http = http.merge(dashboard.loopback_routes());
        }

        tracing::info!(
            server = %config.id,
            clusterset = %config.clusterset,
            api = %api.local_addr(),
            http = %http.local_addr(),
            "server is up"
        );

        let vips = config.vips;
        let history = config.data_dir.join("history");
        Ok(Self {
            context,
            vips,
            api,
            http,
            bundles,
            dashboard,
            dashboard_port,
            fetcher,
            history,
            ca_files: config.ca,
            declaration: config.declaration,
        })
    }

    /// The Raft node, which holds the catalog.
    #[must_use]
    pub fn node(&self) -> Node {
        self.context.node.clone()
    }

    /// Counters of the services.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        self.context.metrics.clone()
    }

    /// Serves until the drain: calls and streams end first, then the Raft node stops.
    pub fn run(self, process: &Process) {
        let Self {
            context,
            vips,
            api,
            http,
            bundles,
            dashboard,
            dashboard_port,
            fetcher,
            history,
            ca_files,
            declaration,
        } = self;

        let tasks = &process.tasks;

        // Registered before the HTTP port is served, so that `/readyz` does not report ready too
        // early.
        let track = readiness::track(Arc::clone(&context), process.readiness.clone());
        spawn_until_drained(process, "readiness", track);
        tasks.spawn("http", http.run(process.drain.clone()));
        start_maintenance(&context, vips, history, fetcher, process);
        if ca_files.issuer.is_some() {
            let following =
                intermediate::follow(Arc::clone(&context.trust), ca_files, context.node.clone());
            spawn_until_drained(process, "intermediate CA", following);
        }

        if let Some(file) = declaration {
            let following = declaration::follow(Arc::clone(&context), file);
            spawn_until_drained(process, "declaration", following);
        }

        if let Some(bundles) = bundles {
            let node = context.node.clone();
            let trust = Arc::clone(&context.trust);
            tasks.spawn_fallible(
                "bundle endpoint",
                bundles.run(node, trust, process.drain.clone()),
            );
        }

        if let Some(port) = dashboard_port {
            let serving = port.run(dashboard, process.drain.clone());
            tasks.spawn_fallible("dashboard port", serving);
        }

        tasks.spawn_fallible("server", serve(context, api, process.drain.clone()));
    }
}

/// Registers the metrics that are computed for each scrape.
fn register_collectors(context: &Context, registry: &mut Registry) {
    registry.register_collector(Box::new(NodeCollector(context.node.clone())));
    registry.register_collector(Box::new(ClusterCollector(context.node.clone())));
    registry.register_collector(Box::new(CaExpiryCollector(context.node.clone())));
    registry.register_collector(Box::new(HealthCollector(context.health.clone())));

    let certificates = Certificates::register(registry);
    let identity = context.trust.identity();
    certificates.add(CertificateKind::Server, move || identity.lifetime());
    let trust = Arc::clone(&context.trust);
    certificates.add(CertificateKind::ClustersetCa, move || {
        Some(trust.ca_lifetime())
    });
    let trust = Arc::clone(&context.trust);
    certificates.add(CertificateKind::ServerCa, move || {
        Some(trust.intermediate()?.lifetime())
    });

    let lags = Arc::clone(&context.watch.lags);
    registry.register_collector(Box::new(WatchCollector(context.node.clone(), lags)));
}

/// Starts the tasks that serve no port.
fn start_maintenance(
    context: &Arc<Context>,
    vips: VipConfig,
    history: PathBuf,
    fetcher: Fetcher,
    process: &Process,
) {
    let node = context.node.clone();
    let revoked = revocation::follow(
        node,
        Arc::clone(&context.trust),
        Arc::clone(&context.revoked),
    );
    spawn_until_drained(process, "revocations", revoked);
    spawn_until_drained(process, "memory", context.memory.clone().watch());

    process
        .tasks
        .spawn("VIP ranges", sync_vip_ranges(context.node.clone(), vips));
    let release = unused_vips::release(context.node.clone(), vips.keep());
    spawn_until_drained(process, "unused VIPs", release);

    let raise = command_set::raise(context.node.clone());
    spawn_until_drained(process, "command set", raise);
    spawn_until_drained(process, "clock", clock::correct(Arc::clone(context)));
    let deadlines = rotation_deadlines::enforce(context.node.clone());
    spawn_until_drained(process, "rotation deadlines", deadlines);

    let shared = Arc::clone(context);
    let health = async move { shared.health.clone().run(&shared, history).await };
    spawn_until_drained(process, "health", health);

    let shared = Arc::clone(context);
    spawn_until_drained(process, "federated bundles", async move {
        shared
            .federated
            .follow(&fetcher, &shared.node, &shared.trust, &shared.metrics)
            .await;
    });

    let trust = Arc::clone(&context.trust);
    let renewal = async move { trust.keep_renewed().await };
    spawn_until_drained(process, "server certificate", renewal);
}

/// Stops an upgrade that would turn the fences of an operator's scripts into last resorts. Neither
/// Helm nor Argo CD can see that default, because it is in the catalog.
async fn check_choice_about_fences(node: &Node, config: &Config) -> Result<(), Failure> {
    let awaits_choice = node.read(|state, _| state.awaits_choice_about_fences());
    if !awaits_choice || config.drains_are_last_resort == Some(true) {
        return Ok(());
    }

    node.shutdown().await;
    Err(Failure::new(Exit::Usage, UnconfirmedFences))
}

#[derive(Debug, thiserror::Error)]
#[error(
    "each drain of this clusterset is a fence with release 0.5, but not with this release; {CONFIRM_LAST_RESORT}"
)]
struct UnconfirmedFences;

fn startup_failure(error: StartError) -> Failure {
    let exit = match &error {
        StartError::NotAMember(_) | StartError::Timing(_) => Exit::Usage,
        StartError::Store(StoreError::InUse { .. }) => Exit::Unavailable,
        StartError::Store(_) | StartError::Raft(_) => Exit::Io,
    };
    Failure::new(exit, error)
}

/// Why a running server stopped.
#[derive(Debug, thiserror::Error)]
enum ServeError {
    #[error("the API port failed")]
    Api(#[source] tonic::transport::Error),
    #[error("Raft failed: {0}")]
    Node(federation_raft::RaftFailure),
}

async fn serve(
    context: Arc<Context>,
    api: TlsIncoming,
    drain: DrainWatcher,
) -> Result<(), ServeError> {
    let node = context.node.clone();

    // Streams end at the same time, so that agents have moved to another server when the next
    // leader starts.
    let handover = async {
        drain.signaled().await;
        if let Err(error) = node.transfer_if_leader(HANDOVER_TIMEOUT).await {
            tracing::warn!(%error, "no other server took over leadership");
        }
        Ok(())
    };

    let serving = api_port::serve(context, api, &drain);
    let result = tokio::select! {
        result = async { tokio::try_join!(serving, handover) } => result.map(|_| ()).map_err(ServeError::Api),
        failure = node.failed() => Err(ServeError::Node(failure)),
        () = drain.forced() => Ok(()),
    };

    node.shutdown().await;
    result
}

/// Runs an endless task until the drain begins.
fn spawn_until_drained(
    process: &Process,
    name: &'static str,
    task: impl Future<Output = ()> + Send + 'static,
) {
    let drain = process.drain.clone();
    process.tasks.spawn(name, async move {
        tokio::select! {
            () = task => {}
            () = drain.wait() => {}
        }
    });
}

/// Each new leader replicates the configured VIP ranges, unless VIPs are allocated from others
/// already.
async fn sync_vip_ranges(node: Node, configured: VipConfig) {
    let vips = configured.ranges();

    let mut leadership = node.leadership();
    while leadership.wait_for(Leadership::is_leader).await.is_ok() {
        let (present, in_use) =
            node.read(|state, _| (state.vip_ranges(), state.has_assigned_vips()));
        if present != vips && !in_use {
            if let Err(error) = node.propose(vec![Command::Configure { vips }]).await {
                tracing::warn!(%error, "VIP ranges could not be replicated; retrying");
                tokio::time::sleep(VIP_RETRY_DELAY).await;
                continue;
            }
        } else if !configured.allows(present) {
            tracing::warn!(
                "the configured VIP ranges are ignored: VIPs are allocated from other ranges already"
            );
        }

        if leadership.wait_for(|seen| !seen.is_leader()).await.is_err() {
            return;
        }
    }
}
