//! Computes and applies a new plan whenever the cluster's objects, the view of the federation or
//! the links change.
//!
//! Changes that arrive during planning are part of the next plan. Changed exports are published
//! before the local plan is computed, because they take longer to reach other clusters.

mod effective_view;
mod export_inputs;
mod kubernetes;
mod local_paths;
mod local_view;
mod mesh;
mod network_policies;
mod pod_access;

use std::sync::Arc;
use std::time::Instant;

use agent_dns::SharedTable;
use agent_exports::LocalView;
use agent_imports::{DesiredState, FailoverContext, PlanConfig};
use agent_ir::memo::Memo;
use agent_view::Handover;
use agent_xds::ConfigSender;
use federation_client::Publication;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_kit::readiness::ReadinessGate;
use federation_model::capacity::ClientLoads;
use federation_model::global_host::IngressHosts;
use federation_model::named_gateway::{HostAddresses, OwnGateways};
use federation_model::{Bundle, FailoverInputs, FederationView, InstanceId, Revision, UnixMillis};
use federation_trust::LocalCa;
use futures::future::OptionFuture;
use tokio::sync::watch;
use tokio::task::yield_now;

use super::gateway_hosts::{GatewayHosts, resolve_view};
use super::health_checks::HealthCheckResults;
use super::import_budget::ImportBudget;
use super::leadership::Leadership;
use super::peer_health::{PeerHealthTracker, rank_alike};
use super::trust_rollout::{TrustRolloutTracker, is_rotation_in_progress};
use crate::ca::ClusterTrust;
use crate::config::Config;
use crate::federation::publication::{self, GatewaySupport};
use crate::load::Loads;
use crate::metrics::Metrics;
use crate::source::SourceState;
use crate::storage::export_settings::SavedExports;

pub(super) use effective_view::ViewTracker;
pub(super) use kubernetes::{ImportedPorts, KubernetesOutputs, KubernetesPlanner};
pub(super) use local_paths::saved_local_paths;
pub(super) use local_view::LocalViewCache;
pub(super) use mesh::MeshPlanner;
pub(super) use pod_access::PodAccessTracker;

/// The inputs of the plan, and the receivers of its results.
#[derive(Debug)]
pub(super) struct Planner {
    pub(super) config: Arc<Config>,
    pub(super) instance: InstanceId,
    pub(super) plan_config: Arc<PlanConfig>,
    /// Caches the plan of each service.
    pub(super) planner: agent_imports::ImportPlanner,
    pub(super) source: watch::Receiver<Arc<SourceState>>,
    pub(super) view: watch::Receiver<Arc<FederationView>>,
    pub(super) effective_view: ViewTracker,
    pub(super) budget: ImportBudget,
    pub(super) health_checks: watch::Receiver<Arc<HealthCheckResults>>,
    pub(super) local_views: LocalViewCache,
    /// Set if Envoys follow routes and policies.
    pub(super) mesh: Option<MeshPlanner>,
    pub(super) peer_health: PeerHealthTracker,
    pub(super) trust: watch::Receiver<Arc<ClusterTrust>>,
    /// Set on Kubernetes only.
    pub(super) kubernetes: Option<KubernetesPlanner>,
    pub(super) gateway_hosts: GatewayHosts,
    /// The global hosts to publish.
    pub(super) ingress_hosts: watch::Receiver<Arc<IngressHosts>>,
    /// Whether the published exports list their endpoints.
    pub(super) lists_endpoints: watch::Receiver<bool>,
    /// Whether all gateways keep the idle HTTP/1.1 connections of Envoys.
    pub(super) keeps_connections: watch::Receiver<bool>,
    /// Whether all gateways support reverse sessions and relays.
    pub(super) knows_paths: watch::Receiver<bool>,
    /// Whether a replica of an earlier release serves proxies.
    pub(super) has_earlier_replica: watch::Receiver<bool>,
    pub(super) leadership: Leadership,
    pub(super) publications: Memo<PublicationInput, Publication>,
    /// To the federation.
    pub(super) publication: watch::Sender<Arc<Publication>>,
    /// To the disk.
    pub(super) saved: watch::Sender<Option<SavedExports>>,
    /// To the status page.
    pub(super) local: watch::Sender<Arc<LocalView>>,
    /// To the measurement of the demand.
    pub(super) loads: Loads,
    /// To the DNS server.
    pub(super) dns: SharedTable,
    /// To gateways and Envoys.
    pub(super) data_plane: ConfigSender,
    /// To the issuer of local certificates.
    pub(super) issuer: Arc<LocalCa>,
    /// To the confirmation of CA rotations.
    pub(super) trust_rollout: TrustRolloutTracker,
    /// To the federation: the applied revision.
    pub(super) applied: watch::Sender<Revision>,
    pub(super) metrics: Metrics,
}

/// What the publication depends on, besides the configuration.
type PublicationInput = (
    Option<Bundle>,
    OwnGateways,
    Arc<IngressHosts>,
    Arc<LocalView>,
    GatewaySupport,
    Handover,
);

/// The inputs of a plan. Unchanged inputs keep their pointers.
struct PlanInputs {
    view: Arc<FederationView>,
    local: Arc<LocalView>,
    trust: Arc<ClusterTrust>,
    failover: Arc<FailoverInputs>,
    loads: Arc<ClientLoads>,
    hosts: Arc<HostAddresses>,
    unreachable: agent_imports::UnreachableGateways,
    is_disconnected: bool,
    awaits_peers: bool,
}

impl PlanInputs {
    fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.view, &other.view)
            && Arc::ptr_eq(&self.local, &other.local)
            && Arc::ptr_eq(&self.trust, &other.trust)
            && Arc::ptr_eq(&self.failover, &other.failover)
            && Arc::ptr_eq(&self.loads, &other.loads)
            && Arc::ptr_eq(&self.hosts, &other.hosts)
            && self.unreachable == other.unreachable
            && self.is_disconnected == other.is_disconnected
            && self.awaits_peers == other.awaits_peers
    }
}

/// What decides whether a new plan is needed.
#[derive(Default)]
struct LastPlan {
    /// `None` before the first plan, and after a change of the settings.
    inputs: Option<PlanInputs>,
    /// When to re-plan without new input.
    replan_at: Option<UnixMillis>,
}

impl LastPlan {
    fn is_current(&self, inputs: &PlanInputs, now: UnixMillis) -> bool {
        let is_due = self.replan_at.is_some_and(|at| at <= now);
        !is_due
            && self
                .inputs
                .as_ref()
                .is_some_and(|last| last.is_same(inputs))
    }
}

impl Planner {
    /// Runs until the drain. Releases `ready` after the first plan.
    ///
    /// The first plan waits for a view of the federation: without one, DNS would deny existing
    /// names, and proxies would remove their configuration.
    pub(super) async fn run(mut self, ready: ReadinessGate, drain: DrainWatcher) {
        let mut ready = Some(ready);
        let mut last = LastPlan::default();

        let mut role = self.leadership.role.subscribe();
        let mut may_publish = self.leadership.may_publish.subscribe();

        loop {
            let started = Instant::now();

            // Read before the trust configuration, which a new leader updates first.
            let publishes = *may_publish.borrow_and_update();
            let source = Arc::clone(&self.source.borrow_and_update());

            // Several steps read the gateways, so a change between them needs another pass.
            if let Some(kubernetes) = &mut self.kubernetes {
                kubernetes.gateways.mark_unchanged();
            }

            // Read before the view, so that a view is never taken for confirmed too early.
            let view_confirmed = self
                .kubernetes
                .as_mut()
                .is_some_and(KubernetesPlanner::is_view_confirmed);
            let catalog = Arc::clone(&self.view.borrow_and_update());
            let mut failover = self.peer_health.update(&source.objects, &catalog);
            if self.peer_health.has_measurements() {
                self.effective_view.start_timeout();
            }
            let view =
                self.effective_view
                    .with_peers(&catalog, &source.objects.overrides(), &failover);
            failover.awaits_peers = self.effective_view.awaits_peers();
            if !publishes {
                self.local_views.follow_leader(&catalog);
            }
            let local = self.local_view(&source, &view);

            // After the shared policies are read: they also apply if their export is left out.
            let view = self.budget.admit(&view, &self.plan_config.cluster);
            let trust = self.apply_trust();

            let has_new_publication = self.publish(&view, &local);
            let has_new_role = send_if_changed(&self.leadership.publishes, publishes);
            if has_new_publication || has_new_role {
                // Lets the publisher, which was woken on this thread, run before planning.
                yield_now().await;
            }

            let publication = Arc::clone(&self.publication.borrow());
            let view = self
                .effective_view
                .with_own(&view, publication, failover.now);
            self.save_exports(&failover.inputs);

            self.metrics.source_changed(&source);

            if self.update_settings(&source, &local, publishes).await {
                last.inputs = None;
            }

            let inputs = PlanInputs {
                view: Arc::clone(&view),
                local: Arc::clone(&local),
                trust,
                failover: Arc::clone(&failover.inputs),
                loads: Arc::clone(&failover.loads),
                hosts: self.gateway_hosts.answers(),
                unreachable: failover.unreachable.clone(),
                is_disconnected: failover.is_disconnected,
                awaits_peers: failover.awaits_peers,
            };
            if view.revision != Revision(0) && !last.is_current(&inputs, failover.now) {
                self.restore_ports(&drain).await;
                last.replan_at = self.plan(&inputs, &failover, started);
                last.inputs = Some(inputs);
                ready.take();

                // Lets the xDS and gateway streams run first.
                yield_now().await;
            }

            if let Some(mesh) = &mut self.mesh {
                mesh.follow_network_policies(&source);
            }

            if let Some(mesh) = &mut self.mesh
                && let Some(config) = self.data_plane.current()
                && !self.effective_view.delays_mesh()
            {
                mesh.publish(&source, &config, started);
                yield_now().await;
            }

            if let Some(kubernetes) = &mut self.kubernetes {
                kubernetes.update_controller(&self.plan_config, &view, &local, view_confirmed);
            }

            let writes = role.borrow_and_update().writes() && publishes;
            send_if_changed(&self.leadership.writes, writes);
            self.metrics.set_leader(writes);

            tokio::select! {
                Ok(()) = role.changed() => {}
                Ok(()) = may_publish.changed() => {}
                () = self.input_changed(last.replan_at) => {}
                () = drain.wait() => return,
            }
        }
    }

    /// Waits for a change of an input other than the leadership, or until `replan_at`.
    async fn input_changed(&mut self, replan_at: Option<UnixMillis>) {
        let deadline = replan_at
            .into_iter()
            .chain(self.effective_view.effective.next_change_at())
            .chain(self.local_views.next_change_at())
            .min();

        tokio::select! {
            Ok(()) = self.source.changed() => {}
            Some(()) = OptionFuture::from(self.mesh.as_mut().map(MeshPlanner::changed)) => {}
            Ok(()) = self.view.changed() => {}
            Ok(()) = self.trust.changed() => {}
            () = self.peer_health.changed(deadline) => {}
            () = self.effective_view.changed() => {}
            Ok(()) = self.health_checks.changed() => {}
            Ok(()) = self.gateway_hosts.changed() => {}
            Ok(()) = self.ingress_hosts.changed() => {}
            Ok(()) = self.lists_endpoints.changed() => {}
            Ok(()) = self.keeps_connections.changed() => {}
            Ok(()) = self.knows_paths.changed() => {}
            Ok(()) = self.has_earlier_replica.changed() => {}
            Ok(()) = kubernetes::changed(self.kubernetes.as_mut()) => {}
        }
    }

    fn save_exports(&mut self, failover: &FailoverInputs) {
        let settings = self.local_views.take_new_settings();
        let learned = self.effective_view.effective.learned();

        self.saved.send_if_modified(|saved| {
            let saved = saved.get_or_insert_default();
            let has_changed = settings.is_some()
                || saved.learned != learned
                || !rank_alike(&saved.links, &failover.links);
            saved.links.clone_from(&failover.links);
            saved.learned = learned;
            if let Some(settings) = settings {
                saved.settings = settings;
            }
            has_changed
        });
    }

    fn local_view(&mut self, source: &Arc<SourceState>, view: &FederationView) -> Arc<LocalView> {
        self.local_views
            .set_failing(&self.health_checks.borrow_and_update().failing);
        self.local_views
            .set_gateways_keep_connections(*self.keeps_connections.borrow_and_update());

        let now = self.peer_health.now();
        let local = self.local_views.get(source, view, self.mesh.as_mut(), now);
        self.effective_view.effective.with_claims(&local, now)
    }

    /// Updates the ports, namespaces and paths of the plan. Returns whether one of them changed.
    async fn update_settings(
        &mut self,
        source: &SourceState,
        local: &LocalView,
        publishes: bool,
    ) -> bool {
        let has_new_ports = self
            .kubernetes
            .as_mut()
            .is_some_and(|kubernetes| kubernetes.follow_ports(publishes));
        let has_new_config = self.update_plan_config(source, local);
        let has_new_paths = self.update_local_paths().await;

        has_new_ports || has_new_config || has_new_paths
    }

    async fn restore_ports(&mut self, drain: &DrainWatcher) {
        if let Some(kubernetes) = &mut self.kubernetes {
            kubernetes.restore_ports(drain).await;
            // That may have waited for the first list of the gateways.
            self.update_local_paths().await;
        }
    }

    /// Copies the namespaces and the derived Services into the settings of the plan, and returns
    /// whether they changed. On Kubernetes, only services in existing namespaces are imported.
    fn update_plan_config(&mut self, source: &SourceState, local: &LocalView) -> bool {
        let Some(kubernetes) = self
            .kubernetes
            .as_mut()
            .filter(|kubernetes| kubernetes.writes_imports)
        else {
            return false;
        };

        let objects = &source.objects;
        let config = &mut self.plan_config;
        let mut pod_access =
            kubernetes
                .pod_access
                .update(source, local, &config.vip_view, Instant::now().into());

        if kubernetes.prefers_zones {
            pod_access.gateway_zones = Some(Arc::clone(&kubernetes.gateways.borrow().zones));
        }

        if *self.has_earlier_replica.borrow_and_update() {
            pod_access = pod_access.for_earlier_release();
        }

        if config.namespaces.as_ref() == Some(&objects.namespaces)
            && config.pod_access == pod_access
        {
            return false;
        }

        let config = Arc::make_mut(config);
        config.namespaces = Some(objects.namespaces.clone());
        config.pod_access = pod_access;
        true
    }

    /// Switches the signing CA before gateways and proxies receive the new bundle: the certificates
    /// that they request then are issued by the new CA.
    fn apply_trust(&mut self) -> Arc<ClusterTrust> {
        let trust = Arc::clone(&self.trust.borrow_and_update());
        if self.plan_config.bundle.as_ref() != Some(&trust.bundle) {
            self.issuer.replace_ca(Arc::clone(&trust.signing_ca));
            Arc::make_mut(&mut self.plan_config).bundle = Some(trust.bundle.clone());
        }
        trust
    }

    /// Updates the publication and the status page. Returns whether the publication changed.
    fn publish(&mut self, view: &FederationView, local: &Arc<LocalView>) -> bool {
        let gateways = own_gateways(
            &self.config,
            self.kubernetes.as_mut(),
            &self.gateway_hosts,
            view,
        );

        let bundle = self.plan_config.bundle.clone();
        let support = GatewaySupport {
            lists_endpoints: *self.lists_endpoints.borrow_and_update(),
            knows_paths: *self.knows_paths.borrow_and_update(),
        };
        let hosts = Arc::clone(&self.ingress_hosts.borrow_and_update());

        let handover = self.effective_view.effective.handover(local);
        let input = (
            bundle,
            gateways,
            hosts,
            Arc::clone(local),
            support,
            handover,
        );
        let publication = self.publications.get(
            input,
            |(bundle, gateways, hosts, local, support, handover)| {
                let mut publication = publication::build(
                    &self.config,
                    &self.instance,
                    bundle.clone(),
                    gateways.clone(),
                    hosts,
                    local,
                    *support,
                );
                handover.add_to(&mut publication.registration);
                publication
            },
        );

        self.local.send_if_modified(|last| {
            let changed = !Arc::ptr_eq(last, local);
            *last = Arc::clone(local);
            changed
        });
        self.publication.send_if_modified(|last| {
            let is_new = !Arc::ptr_eq(last, &publication) && *last != publication;
            *last = publication;
            is_new
        })
    }

    /// Computes and applies a plan. Returns when to re-plan without new input.
    fn plan(
        &mut self,
        inputs: &PlanInputs,
        failover: &FailoverContext,
        started: Instant,
    ) -> Option<UnixMillis> {
        let PlanInputs {
            view,
            local,
            trust,
            hosts,
            ..
        } = inputs;

        let view = &resolve_view(view, hosts, failover);
        let mut desired = self.planner.plan(view, local, &self.plan_config, failover);

        if let Some(kubernetes) = &mut self.kubernetes {
            let ports = kubernetes.assign_ports(&desired.clusterset, view);

            // The plan contains the assigned ports. They change only when a port is imported or no
            // longer imported.
            if !self
                .plan_config
                .listen_ports
                .as_ref()
                .is_some_and(|planned| Arc::ptr_eq(planned, &ports))
            {
                Arc::make_mut(&mut self.plan_config).listen_ports = Some(ports);
                desired = self.planner.plan(view, local, &self.plan_config, failover);
            }
        }

        let DesiredState {
            dns,
            clusterset,
            direct,
            remote,
            capacities,
            next_change_at,
        } = desired;

        self.loads.set_capacities(capacities);
        if let Some(kubernetes) = &mut self.kubernetes {
            kubernetes.direct = agent_ir::memo::reuse(Some(&kubernetes.direct), direct);
            kubernetes.remote = agent_ir::memo::reuse(Some(&kubernetes.remote), remote);
        }

        let names = dns.services.len();
        let bundles = if is_rotation_in_progress(view) {
            Some(clusterset.trust.bundles.clone())
        } else {
            None
        };

        let sequence = self.data_plane.set(clusterset);
        self.trust_rollout
            .plan_applied(view, trust, bundles, sequence);
        self.dns.set(dns);
        self.applied.send_replace(view.revision);
        self.metrics
            .plan_applied(local, names, view.revision, started.elapsed());
        next_change_at
    }
}

/// The gateway addresses that other clusters use: the configured ones, or those from the API
/// server.
///
/// Until the API server lists a gateway, the addresses of the last run remain published. Otherwise
/// every restart of the agent would disconnect this cluster.
pub(super) fn own_gateways(
    config: &Config,
    kubernetes: Option<&mut KubernetesPlanner>,
    hosts: &GatewayHosts,
    view: &FederationView,
) -> OwnGateways {
    let configured = OwnGateways {
        addresses: config.gateways.clone(),
        named: config.named_gateways.clone(),
    };

    let found = if config.connectivity.published.no_inbound {
        // Other clusters would dial these addresses in their own networks.
        Some(OwnGateways::default())
    } else if let Some(kubernetes) = kubernetes
        && configured == OwnGateways::default()
    {
        kubernetes.external_gateways()
    } else {
        Some(configured)
    };

    hosts.follow(found.as_ref().map_or(&[], |own| &own.named), view);
    let answers = hosts.answers();

    match (found, view.clusters.get(&config.cluster)) {
        (Some(found), last) => found.resolve(&answers, last),
        (None, Some(last)) => OwnGateways {
            addresses: last.gateways.clone(),
            named: last.named_gateways.clone(),
        },
        (None, None) => OwnGateways::default(),
    }
}

#[cfg(test)]
mod tests;
