//! Binds the listeners of a gateway, restores its state, and runs its tasks.

use std::convert::Infallible;
use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use east_west_gateway_data_path::agent::AgentAddress;
use east_west_gateway_data_path::memory;
use east_west_gateway_data_path::standard_metrics::StandardMetrics;
use federation_kit::admin::AdminServer;
use federation_kit::build_info;
use federation_kit::daemon::Process;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::{Exit, Failure, OrExit, chain};
use federation_kit::expiry::Certificates;
use federation_kit::file_limit::raise_file_limit;
use federation_kit::http_proxy::HttpProxy;
use federation_model::CertificateKind;
use prometheus_client::registry::Registry;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::access_log::AccessLog;
use crate::config::Config;
use crate::config_source::{AgentEndpoint, ConfigSource, ConfigSourceParts, ReadinessGates, Store};
use crate::egress::{Egress, EgressOptions, EgressState, socket};
use crate::listen::InboundProtocol;
use crate::listen::threads::Listeners;
use crate::machines::MachineAccess;
use crate::metrics::Metrics;
use crate::probe::metrics::RoundTripCollector;
use crate::proxy_state::ProxyState;
use crate::status::StatusPage;
use crate::tracker::CloseReason;
use crate::{probe, reverse};

/// Longer than any drain. The deadline of the drain ends the wait.
const NO_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3_600);
/// Maximum time for connections to close after the drain deadline.
const CLOSE_TIMEOUT: Duration =
    crate::relay::LAST_EXCHANGE.saturating_add(Duration::from_millis(500));

/// A gateway whose listeners are bound.
#[derive(Debug)]
pub struct Gateway {
    proxy: Arc<ProxyState>,
    ingress: Listeners,
    hbone: Option<Listeners>,
    internal: Option<Listeners>,
    admin: AdminServer,
    egress: Egress,
    source: ConfigSource,
    addresses: Addresses,
}

/// The addresses that a gateway listens on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Addresses {
    /// mTLS connections from other clusters.
    pub ingress: SocketAddr,
    /// HBONE, if it is enabled.
    pub hbone: Option<SocketAddr>,
    /// The internal listener, if it is enabled.
    pub internal: Option<SocketAddr>,
    /// The admin endpoint.
    pub admin: SocketAddr,
}

impl Gateway {
    /// Binds all listeners and applies the configuration on disk.
    pub async fn bind(
        config: &Config,
        process: &Process,
        access_log_output: impl Write + Send + 'static,
    ) -> Result<Self, Failure> {
        let store = Store::open(&config.data_dir)?;
        let ingress = Listeners::bind(config.listen, InboundProtocol::Mesh)?;
        let hbone = bind_optional(config.hbone_listen, InboundProtocol::Hbone)?;
        let internal = bind_optional(config.internal_listen, InboundProtocol::Internal)?;
        let admin = AdminServer::bind(config.http_listen, process.readiness.clone()).await?;

        let addresses = Addresses {
            ingress: ingress.address(),
            hbone: hbone.as_ref().map(Listeners::address),
            internal: internal.as_ref().map(Listeners::address),
            admin: admin.local_addr(),
        };

        let mut registry = Registry::default();
        build_info::register(&mut registry, process.name);
        let mut proxy = proxy_state(config, &addresses, &mut registry);
        let dropped = proxy.metrics.access_log_dropped.clone();
        proxy.access_log = AccessLog::start(config.access_log, access_log_output, dropped)
            .or_exit(Exit::Internal)?;

        // Only an agent on Kubernetes accepts tokens, and each of those lists the addresses.
        if config.egress.enabled && matches!(config.agent, AgentAddress::Https(_)) {
            let gate = process
                .readiness
                .register("the addresses of pods and nodes");
            proxy.local_clients.await_first_list(gate);
            proxy.metrics.imports_restricted.set(1);
        }

        let proxy = Arc::new(proxy);
        let identity = proxy.identity.clone();
        Certificates::register(&mut registry)
            .add(CertificateKind::Gateway, move || identity.lifetime());

        let options = egress_options(config);
        let listeners_bound = process.readiness.register("the egress listeners");
        let egress = Egress::new(Arc::clone(&proxy), options, Some(listeners_bound));

        let source = ConfigSource::start(ConfigSourceParts {
            name: config.name.clone(),
            agent: AgentEndpoint::new(
                &config.agent,
                &config.agent_ca,
                &config.agent_token_file,
                config.trust_domain.as_ref(),
            ),
            proxy: Arc::clone(&proxy),
            store,
            egress: egress.subscribe(),
            links: proxy.links.clone(),
            gates: ReadinessGates {
                configuration: Some(process.readiness.register("a configuration from the agent")),
                identity: Some(process.readiness.register("a certificate from the agent")),
            },
        });

        let page = StatusPage {
            name: config.name.clone(),
            proxy: Arc::clone(&proxy),
            egress: egress.subscribe(),
            agent_status: source.agent_status(),
        };

        let config_text = toml::to_string(config).or_exit(Exit::Internal)?;
        let admin = admin
            .metrics(registry)
            .config(config_text)
            .json("/status", move || page.render());

        Ok(Self {
            proxy,
            ingress,
            hbone,
            internal,
            admin,
            egress,
            source,
            addresses,
        })
    }

    /// The addresses that the gateway listens on.
    pub fn addresses(&self) -> Addresses {
        self.addresses
    }

    /// The state that all connections share.
    pub fn proxy(&self) -> &Arc<ProxyState> {
        &self.proxy
    }

    /// The state of the egress listeners.
    pub fn egress(&self) -> watch::Receiver<EgressState> {
        self.egress.subscribe()
    }

    /// Spawns all tasks, which end with the drain, and returns immediately.
    pub fn run(self, process: &Process) {
        let Self {
            proxy,
            ingress,
            hbone,
            internal,
            admin,
            egress,
            source,
            addresses,
        } = self;

        tracing::info!(ingress = %addresses.ingress, http = %addresses.admin, "gateway listening");
        let drain = || process.drain.clone();
        process.tasks.spawn("admin endpoint", admin.run(drain()));
        process
            .tasks
            .spawn("configuration source", source.run(drain()));

        process.tasks.spawn("egress listeners", egress.run(drain()));
        process
            .tasks
            .spawn("unused memory", memory::return_unused(drain()));
        process
            .tasks
            .spawn("probes", probe::run(Arc::clone(&proxy), drain()));

        process.tasks.spawn(
            "reverse sessions",
            reverse::client::run(Arc::clone(&proxy), drain()),
        );
        process.tasks.spawn(
            "traffic rates",
            proxy.metrics.peer_traffic.clone().measure_rates(drain()),
        );

        let finished = CancellationToken::new();
        let (open, closed) = mpsc::channel(1);

        for listeners in std::iter::once(ingress).chain(hbone).chain(internal) {
            let serving =
                listeners.run(Arc::clone(&proxy), drain(), open.clone(), finished.clone());
            process.tasks.spawn_fallible("ingress listeners", serving);
        }

        drop(open);
        let draining = drain_connections(proxy, drain(), closed, finished.drop_guard());
        process.tasks.spawn("open connections", draining);
    }
}

fn bind_optional(
    address: Option<SocketAddr>,
    protocol: InboundProtocol,
) -> Result<Option<Listeners>, Failure> {
    match address {
        Some(address) => Ok(Some(Listeners::bind(address, protocol)?)),
        None => Ok(None),
    }
}

fn proxy_state(config: &Config, addresses: &Addresses, registry: &mut Registry) -> ProxyState {
    let mut proxy = ProxyState::new(config.limits, Metrics::new(registry));
    registry.register_collector(Box::new(RoundTripCollector(proxy.links.clone())));
    proxy.machines = config.machine_agent.clone().map(MachineAccess::new);
    proxy.expects_proxy_header = config.proxy_protocol;
    proxy
        .proxy_header_senders
        .clone_from(&config.proxy_protocol_from);
    proxy
        .local_clients
        .configured
        .clone_from(&config.egress.allow_from);
    proxy.internal_port = addresses.internal.map(|address| address.port());

    proxy.peers.http_proxy = HttpProxy::from_env().unwrap_or_else(|error| {
        tracing::warn!(error = %chain(&error), "ignoring the HTTP proxy");
        None
    });
    if config.standard_metrics {
        proxy.standard_metrics = Some(StandardMetrics::register(registry, "isthmus_gateway"));
    }
    proxy
}

fn egress_options(config: &Config) -> EgressOptions {
    let listen = match config.egress.listen.as_slice() {
        [] => socket::default_addresses(),
        given => given.to_vec(),
    };

    EgressOptions {
        enabled: config.egress.enabled,
        listen,
        // The other half is for connections.
        max_listeners: usize::try_from(raise_file_limit() / 2).unwrap_or(usize::MAX),
    }
}

/// Delays the end of the drain while connections are open, and closes the remaining ones at the
/// deadline. Then the threads that serve them can end.
async fn drain_connections(
    proxy: Arc<ProxyState>,
    drain: DrainWatcher,
    mut listeners: mpsc::Receiver<Infallible>,
    _finished: DropGuard,
) {
    drain.wait().await;

    // Until they are closed, there can be new connections.
    let _closed = listeners.recv().await;
    proxy.draining.cancel();

    tokio::select! {
        _drained = proxy.connections.stop(NO_TIMEOUT) => return,
        () = drain.forced() => {}
    }

    proxy.tracker.close_all(CloseReason::Draining);
    let closed = proxy.connections.stop(CLOSE_TIMEOUT).await;
    tracing::warn!(
        closed,
        "drain deadline exceeded, remaining connections closed"
    );
}
