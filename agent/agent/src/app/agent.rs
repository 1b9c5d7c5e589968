//! The agent process: [`Agent::bind`] opens the data directory and the listeners, [`Agent::run`]
//! starts the tasks.

mod bind;
mod identity;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_dns::{DnsServer, SharedTable};
use agent_exports::{ClusterFacts, LocalView};
use agent_imports::PlanConfig;
use agent_xds::ConfigSender;
use federation_client::last_known_good::Store;
use federation_client::{AgentHandle, AppliedRevisions, RequestCounts};
use federation_kit::admin::AdminServer;
use federation_kit::daemon::Process;
use federation_kit::exit::{Exit, Failure, OrExit};
use federation_kit::grpc::LocalAddr;
use federation_kit::readiness::ReadinessGate;
use federation_model::{FailoverInputs, FederationView, Revision};
use federation_trust::{LocalCa, SharedIdentity};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::analysis::AnalysisTask;
use super::endpoint_lists::Capability;
use super::federation::FederationTask;
use super::gateway_hosts::{GatewayHosts, HostResolver};
use super::global_hosts::GlobalHosts;
use super::kubernetes::KubernetesTasks;
use super::leadership::Leadership;
use super::measuring::Measuring;
use super::peer_health::{ClustersetClock, PeerHealthTracker};
use super::planner::{LocalViewCache, MeshPlanner, Planner, own_gateways};
use super::replicas::ReplicaTasks;
use super::source::Source;
use super::trust_rollout::{self, ClusterConfirmation, TrustRolloutTracker};
use crate::ca::{CaManager, CaReplication};
use crate::config::Config;
use crate::control::LocalApi;
use crate::federation::publication::{self, GatewaySupport};
use crate::metrics::Metrics;
use crate::source::SourceState;
use crate::status::StatusPage;
use crate::storage::DataDir;
use crate::storage::identity_mirror::IdentityMirror;

/// How long the first exports may wait for the list of pods with a sidecar.
const SIDECARS_TIMEOUT: Duration = Duration::from_secs(5);

/// An agent with bound listeners and a locked data directory. No task runs yet.
#[derive(Debug)]
pub struct Agent {
    config: Arc<Config>,
    data: Arc<DataDir>,
    store: Store,
    plan_config: PlanConfig,
    metrics: Metrics,
    admin: AdminServer,
    dns: DnsServer,
    dns_table: SharedTable,
    local_api: LocalApi,
    data_plane: ConfigSender,
    source: Source,
    source_state: watch::Receiver<Arc<SourceState>>,
    kubernetes: Option<KubernetesTasks>,
    replicas: Option<ReplicaTasks>,
    /// Set if the agent has replicas.
    shared_identity: Option<IdentityMirror>,
    leadership: Leadership,
    mesh: Option<MeshPlanner>,
    analysis: Option<AnalysisTask>,
    view: watch::Sender<Arc<FederationView>>,
    local: watch::Sender<Arc<LocalView>>,
    failover_inputs: watch::Sender<Arc<FailoverInputs>>,
    gateway_hosts: GatewayHosts,
    host_resolver: HostResolver,
    global_hosts: GlobalHosts,
    ca_manager: CaManager,
    issuer: Arc<LocalCa>,
    identity: SharedIdentity,
    client: Arc<OnceLock<AgentHandle>>,
    request_counts: RequestCounts,
    join_problem: watch::Sender<Option<String>>,
    status: StatusPage,
    gates: ReadinessGates,
}

/// The agent is ready when all gates are released.
#[derive(Debug)]
struct ReadinessGates {
    source: ReadinessGate,
    view: ReadinessGate,
}

/// The addresses of the listeners, with the ports that were assigned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Addresses {
    /// Gateway control and xDS.
    pub local: LocalAddr,
    /// Gateway control over TLS.
    pub control: Option<SocketAddr>,
    /// DNS over UDP and TCP.
    pub dns: SocketAddr,
    /// Status, metrics and probes.
    pub http: SocketAddr,
}

impl Agent {
    /// The addresses of the listeners.
    pub fn addresses(&self) -> Addresses {
        Addresses {
            local: self.local_api.local_addr(),
            control: self.local_api.tls_addr(),
            dns: self.dns.local_addr(),
            http: self.admin.local_addr(),
        }
    }

    /// The content of `/status`.
    pub fn status(&self) -> StatusPage {
        self.status.clone()
    }

    /// Starts all tasks and returns once the agent is a member of the federation.
    ///
    /// # Errors
    /// If the agent cannot join and has no view to serve.
    pub async fn run(self, process: &Process) -> Result<(), Failure> {
        let Addresses {
            local,
            control,
            dns,
            http,
        } = self.addresses();
        let Config {
            cluster, source, ..
        } = &*self.config;
        tracing::info!(%cluster, %source, %local, ?control, %dns, %http, "listening");
        let tasks = &process.tasks;
        let drain = &process.drain;
        tasks.spawn("admin", self.admin.run(drain.clone()));
        tasks.spawn("source", self.source.run(drain.clone()));
        if let Some(checks) = self.analysis {
            tasks.spawn("routing checks", checks.run(drain.clone()));
        }
        tasks.spawn_fallible("dns", self.dns.run(drain.signaled()));
        let probes = self.local_api.probes();
        let traffic = self.local_api.traffic();
        let loads = self.status.loads.clone();
        tasks.spawn(
            "demand",
            loads.clone().run(traffic.demand().clone(), drain.clone()),
        );
        tasks.spawn_fallible("local api", self.local_api.run(drain.signaled()));
        let distributed_cas = self
            .kubernetes
            .as_ref()
            .and_then(KubernetesTasks::distributed_cas);
        let (mut kubernetes, updates) = match self.kubernetes {
            Some(kubernetes) => {
                let (planner, updates) = kubernetes
                    .start(&self.config, &self.leadership, process)
                    .await?;
                (Some(planner), Some(updates))
            }
            None => (None, None),
        };

        // Publishing before the objects are loaded would withdraw all exports.
        let source = loaded(self.source_state.clone()).await?;
        let mut mesh = self.mesh;
        if let Some(mesh) = &mut mesh {
            // Otherwise, the exports of services with sidecars would change back and forth.
            let _ = timeout(SIDECARS_TIMEOUT, mesh.listed()).await;
        }
        let mut local_views = LocalViewCache::new(cluster_facts(&self.config));
        let [lists_endpoints, keeps_connections, knows_paths] = [
            Capability::SelectsEndpoints,
            Capability::KeepsConnections,
            Capability::KnowsPaths,
        ]
        .map(|capability| {
            let at_start =
                capability.is_assumed_at_start(&self.view.borrow(), &self.config.cluster);
            let (allowed, seen) = watch::channel(at_start);
            let follow =
                capability.follow_gateways(self.status.gateways.clone(), allowed, drain.clone());
            tasks.spawn("gateway capability", follow);
            seen
        });
        local_views.set_gateways_keep_connections(*keeps_connections.borrow());
        let clock = ClustersetClock(Arc::clone(&self.client));
        let local = local_views.get(&source, &self.view.borrow(), mesh.as_mut(), clock.now());
        let gateway_hosts = self.gateway_hosts;
        let gateways = own_gateways(
            &self.config,
            kubernetes.as_mut(),
            &gateway_hosts,
            &self.view.borrow(),
        );
        // Only now, because the resolver forgets the saved answers of names that are not in use.
        tasks.spawn("gateway host names", self.host_resolver.run(drain.clone()));
        let bundle = self.plan_config.bundle.clone();
        let support = GatewaySupport {
            lists_endpoints: *lists_endpoints.borrow(),
            knows_paths: *knows_paths.borrow(),
        };
        let ingress_hosts = self.global_hosts.start(&self.status, process);
        let hosts = Arc::clone(&ingress_hosts.borrow());
        let publication = publication::build(
            &self.config,
            self.data.instance(),
            bundle,
            gateways,
            &hosts,
            &local,
            support,
        );
        let (publication, publication_seen) = watch::channel(Arc::new(publication));
        let (applied, applied_seen) = watch::channel(Revision(0));
        let had_view = self.view.borrow().revision != Revision(0);

        let trust_rollout = TrustRolloutTracker::new();
        let (confirmed_trust, trusted) = watch::channel(Revision(0));
        let (delaying, delaying_rotation) = watch::channel(Default::default());
        let gateways = self.status.gateways.clone();
        let proxies = self.status.xds.clone();
        let watcher = trust_rollout::RolloutWatcher {
            gateways,
            proxies,
            confirmed: confirmed_trust,
            delaying,
        };
        tasks.spawn(
            "trust rollout",
            watcher.run(trust_rollout.target(), drain.clone()),
        );
        let trust = self.ca_manager.trust();
        let replicas = self.replicas.zip(updates.as_ref());
        let replicas = replicas.map(|(tasks, updates)| {
            tasks.start(trusted.clone(), updates.view_confirmed.subscribe(), process)
        });
        let confirmation = ClusterConfirmation {
            own: trusted,
            trust: trust.clone(),
            distributed_cas,
            replicas: replicas.clone(),
            confirmed: watch::Sender::default(),
        };
        let confirmed_trust_seen = confirmation.confirmed.subscribe();
        self.leadership
            .spawn_writer(process, "trust confirmation", move |_| {
                confirmation.clone().run()
            });
        for workload in self.config.workloads.iter().cloned() {
            let issuer = Arc::clone(&self.issuer) as _;
            tasks.spawn(
                "workload certificate",
                workload.maintain_files(issuer, trust.clone(), drain.clone()),
            );
        }
        let role = self.leadership.role.subscribe();
        let may_publish = self.leadership.may_publish.clone();
        let replication = CaReplication {
            role,
            mirror: self.shared_identity,
            may_publish,
        };
        tasks.spawn(
            "CA manager",
            self.ca_manager
                .run(self.view.subscribe(), replication, drain.clone()),
        );

        let planner = Planner {
            config: Arc::clone(&self.config),
            instance: self.data.instance().clone(),
            plan_config: Arc::new(self.plan_config),
            planner: agent_imports::ImportPlanner::default(),
            source: self.source_state,
            view: self.view.subscribe(),
            local_views,
            mesh,
            peer_health: PeerHealthTracker::new(&probes, &loads, clock, self.failover_inputs),
            trust,
            kubernetes,
            gateway_hosts,
            ingress_hosts,
            lists_endpoints,
            keeps_connections,
            knows_paths,
            has_earlier_replica: replicas.as_ref().map_or_else(
                || watch::channel(false).1,
                |it| it.has_earlier_release.clone(),
            ),
            leadership: self.leadership.clone(),
            publication,
            local: self.local,
            loads: loads.clone(),
            dns: self.dns_table,
            data_plane: self.data_plane,
            issuer: self.issuer,
            trust_rollout,
            applied,
            metrics: self.metrics.clone(),
        };
        tasks.spawn("planner", planner.run(self.gates.view, drain.clone()));
        drop(self.gates.source);

        let (reports, measurements) = mpsc::channel(1);
        let measuring = Measuring {
            status: self.status.clone(),
            delaying_rotation,
            probes,
            traffic,
            replicas,
            reports,
        };
        tasks.spawn("measurements", measuring.run(drain.clone()));

        let federation = FederationTask {
            config: self.config,
            data: self.data,
            store: self.store,
            view: self.view,
            had_view,
            metrics: self.metrics,
            identity: self.identity,
            failover_inputs: self.status.failover_inputs.clone(),
            measurements,
            loads,
            request_counts: self.request_counts,
            client: self.client,
            join_problem: self.join_problem,
            leadership: self.leadership,
            updates,
        };
        let applied = AppliedRevisions {
            view: applied_seen,
            trust: confirmed_trust_seen,
        };
        federation.start(publication_seen, applied, process).await?;
        Ok(())
    }
}

fn cluster_facts(config: &Config) -> ClusterFacts {
    ClusterFacts {
        cluster: config.cluster.clone(),
        trust_domain: config.trust_domain.clone(),
        zone: config.zone.clone(),
        pod_vips: config.pod_vips,
    }
}

async fn loaded(
    mut states: watch::Receiver<Arc<SourceState>>,
) -> Result<Arc<SourceState>, Failure> {
    let state = states
        .wait_for(|state| state.loaded)
        .await
        .or_exit(Exit::Internal)?;
    Ok(Arc::clone(&state))
}
