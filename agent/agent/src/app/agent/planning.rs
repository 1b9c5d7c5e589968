//! Builds the planner and the first publication, once the cluster's objects are loaded.

use std::sync::Arc;
use std::time::Duration;

use agent_dns::SharedTable;
use agent_exports::{ClusterFacts, LocalView};
use agent_imports::{FailoverContext, PlanConfig};
use agent_ir::memo::Memo;
use agent_view::EffectiveView;
use agent_xds::ConfigSender;
use federation_kit::daemon::Process;
use federation_kit::exit::{Exit, Failure, OrExit};
use federation_model::{FailoverInputs, FederationView, Revision};
use tokio::sync::watch;
use tokio::time::timeout;

use super::shared::Shared;
use crate::ca::trust_rollout::TrustRolloutTracker;
use crate::config::Config;
use crate::control::probes::Probes;
use crate::federation::notices;
use crate::federation::publication;
use crate::gateway_hosts::{GatewayHosts, HostResolver};
use crate::global_hosts::GlobalHosts;
use crate::health_checks::{self, HealthCheckResults};
use crate::peer_health::PeerHealthTracker;
use crate::planner::capabilities::Capability;
use crate::planner::import_budget::ImportBudget;
use crate::planner::{
    ClientAccessTracker, Exports, FilterSupport, KubernetesPlanner, LocalViewCache, MeshPlanner,
    Outputs, Planner, Publisher, ViewTracker, own_gateways, save_local_paths,
};
use crate::source::SourceState;
use crate::status::StatusPage;
use crate::storage::export_settings;

/// How long the first exports may wait for the list of pods with a sidecar.
const SIDECARS_TIMEOUT: Duration = Duration::from_secs(5);

/// The inputs and outputs that only the planner has.
#[derive(Debug)]
pub(super) struct PlannerParts {
    pub(super) plan_config: PlanConfig,
    pub(super) budget: ImportBudget,
    pub(super) dns_table: SharedTable,
    pub(super) data_plane: ConfigSender,
    pub(super) mesh: MeshPlanner,
    pub(super) local: watch::Sender<Arc<LocalView>>,
    pub(super) failover_inputs: watch::Sender<Arc<FailoverInputs>>,
    pub(super) gateway_hosts: GatewayHosts,
    pub(super) host_resolver: HostResolver,
    pub(super) global_hosts: GlobalHosts,
    pub(super) effective_view: watch::Sender<Arc<FederationView>>,
    pub(super) health_checks: watch::Sender<Arc<HealthCheckResults>>,
}

impl PlannerParts {
    /// Waits for the cluster's objects, and starts the tasks that feed the planner.
    pub(super) async fn into_planner(
        self,
        shared: &Shared,
        status: &StatusPage,
        probes: &Probes,
        mut kubernetes: Option<KubernetesPlanner>,
        process: &Process,
    ) -> Result<Planner, Failure> {
        let Process { tasks, drain, .. } = process;
        let config = &shared.config;

        // Publishing before the objects are loaded would withdraw all exports.
        let source = loaded(shared.source.clone()).await?;
        let mut mesh = self.mesh;
        if config.mesh_settings().has_proxies() {
            // Otherwise, the exports of services with sidecars would change back and forth.
            let _ = timeout(SIDECARS_TIMEOUT, mesh.listed()).await;
        }

        let view = Arc::clone(&status.view.borrow());
        let follow = |capability: Capability| {
            let at_start = capability.is_assumed_at_start(&view, &config.cluster);
            capability.start(at_start, status.gateways.clone(), process)
        };
        let keeps_connections = follow(Capability::KeepsConnections);
        let filter_support = FilterSupport {
            is_assumed: follow(Capability::FiltersClients),
            is_confirmed: Capability::FiltersClients.start(false, status.gateways.clone(), process),
        };

        let file = export_settings::file(&shared.data);
        let stored = file.load_or_log().unwrap_or_default();
        let (saved, settings) = watch::channel(stored.clone());
        let saving = file.save_changes(settings, Some, Duration::ZERO, drain.clone());
        tasks.spawn("settings of exports", saving);

        self.health_checks
            .send_replace(Arc::new(HealthCheckResults {
                failing: stored.settings.failing(),
                ..HealthCheckResults::default()
            }));

        let mut local_views = LocalViewCache::new(cluster_facts(config));
        local_views.restore(stored.settings, &view);
        local_views.set_gateways_keep_connections(*keeps_connections.borrow());
        let clock = shared.clock();
        let at_start = FailoverContext {
            now: clock.now(),
            ..FailoverContext::default()
        };
        let effective = EffectiveView::new(
            config.cluster.clone(),
            config.clusterset.clone(),
            &view,
            stored.learned,
        );
        let mut effective_view = ViewTracker::new(effective, status, self.effective_view);
        let view = effective_view.with_peers(&view, &source.objects.overrides(), &at_start);

        let local = local_views.get(&source, &view, &mut mesh, at_start.now);
        let local = effective_view.effective.with_claims(&local, at_start.now);
        effective_view.begin_startup_check(&local, &view);
        // Before the health checks start, which forget the endpoints that it lacks.
        self.local.send_replace(Arc::clone(&local));

        let gateway_hosts = self.gateway_hosts;
        let gateways = own_gateways(config, kubernetes.as_mut(), &gateway_hosts, &view);
        // Only now, because the resolver forgets the saved answers of names that are not in use.
        tasks.spawn("gateway host names", self.host_resolver.run(drain.clone()));

        let checks = health_checks::run(status.local.clone(), self.health_checks, drain.clone());
        tasks.spawn("health checks", checks);
        tasks.spawn("notices", notices::run(status.clone(), drain.clone()));

        let ingress_hosts = self.global_hosts.start(status, process);
        let hosts = Arc::clone(&ingress_hosts.borrow());
        let mut publication = publication::build(
            config,
            shared.data.instance(),
            self.plan_config.bundle.clone(),
            gateways,
            &hosts,
            &local,
        );
        let handover = effective_view.effective.handover(&local);
        handover.add_to(&mut publication.registration);

        let exports = Exports {
            views: local_views,
            health_checks: status.health_checks.clone(),
            keeps_connections,
            saved,
        };
        let publisher = Publisher {
            config: Arc::clone(config),
            instance: shared.data.instance().clone(),
            ingress_hosts,
            last: Memo::default(),
            publication: watch::Sender::new(Arc::new(publication)),
            local: self.local,
        };
        let outputs = Outputs {
            loads: shared.loads.clone(),
            dns: self.dns_table,
            data_plane: self.data_plane,
            issuer: Arc::clone(&shared.issuer),
            trust_rollout: TrustRolloutTracker::new(),
            applied: watch::Sender::new(Revision(0)),
        };

        Ok(Planner {
            config: Arc::clone(config),
            plan_config: Arc::new(self.plan_config),
            source: shared.source.clone(),
            view: status.stored_view.clone(),
            trust: shared.trust.clone(),
            peer_health: PeerHealthTracker::new(probes, &shared.loads, clock, self.failover_inputs)
                .with_links(stored.links),
            gateway_hosts,
            leadership: shared.leadership.clone(),
            effective_view,
            exports,
            budget: self.budget,
            imports: agent_imports::ImportPlanner::default(),
            mesh,
            client_access: ClientAccessTracker::new(stored.last_pods, filter_support),
            kubernetes,
            publisher,
            outputs,
            listed_gateways: save_local_paths(config, process),
            metrics: shared.metrics.clone(),
        })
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
