//! Computes and applies a new plan whenever the cluster's objects, the view of the federation or
//! the links change.
//!
//! Changes that arrive during planning are part of the next plan. Changed exports are published
//! before the local plan is computed, because they take longer to reach other clusters.

pub(crate) mod capabilities;
mod client_access;
mod effective_view;
mod export_inputs;
mod exports;
pub(crate) mod import_budget;
mod inputs;
mod kubernetes;
mod local_paths;
mod local_view;
mod mesh;
mod new_policies;
mod outputs;
mod pod_access;
mod publisher;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use agent_exports::LocalView;
use agent_imports::{FailoverContext, ImportPlanner, PlanConfig};
use agent_ir::memo::reuse;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_kit::readiness::ReadinessGate;
use federation_model::{FederationView, Revision, UnixMillis};
use tokio::sync::watch;
use tokio::task::yield_now;

use self::import_budget::ImportBudget;
use self::inputs::{LastPlan, PlanInputs};
use crate::ca::ClusterTrust;
use crate::config::Config;
use crate::gateway_hosts::{GatewayHosts, resolve_view};
use crate::metrics::Metrics;
use crate::peer_health::PeerHealthTracker;
use crate::replicas::leadership::Leadership;
use crate::source::SourceState;

pub(crate) use client_access::{ClientAccessTracker, FilterSupport, PolicyPaths, is_direct};
pub(crate) use effective_view::ViewTracker;
pub(crate) use exports::Exports;
pub(crate) use kubernetes::{ImportedPorts, KubernetesOutputs, KubernetesPlanner};
pub(crate) use local_paths::{save_local_paths, saved_local_paths};
pub(crate) use local_view::LocalViewCache;
pub(crate) use mesh::MeshPlanner;
pub(crate) use outputs::Outputs;
pub(crate) use pod_access::{PodAccessTracker, is_isolated};
pub(crate) use publisher::{Publisher, own_gateways};

/// The inputs of the plan, its steps, and the receivers of its results.
#[derive(Debug)]
pub(crate) struct Planner {
    pub(crate) config: Arc<Config>,
    pub(crate) plan_config: Arc<PlanConfig>,

    pub(crate) source: watch::Receiver<Arc<SourceState>>,
    pub(crate) view: watch::Receiver<Arc<FederationView>>,
    pub(crate) trust: watch::Receiver<Arc<ClusterTrust>>,
    pub(crate) peer_health: PeerHealthTracker,
    pub(crate) gateway_hosts: GatewayHosts,
    pub(crate) leadership: Leadership,

    pub(crate) effective_view: ViewTracker,
    pub(crate) exports: Exports,
    pub(crate) budget: ImportBudget,
    pub(crate) imports: ImportPlanner,
    pub(crate) mesh: MeshPlanner,
    pub(crate) client_access: ClientAccessTracker,
    /// Set on Kubernetes only.
    pub(crate) kubernetes: Option<KubernetesPlanner>,

    pub(crate) publisher: Publisher,
    pub(crate) outputs: Outputs,
    /// The internal addresses of the local gateways, to the disk.
    pub(crate) listed_gateways: watch::Sender<Vec<SocketAddr>>,
    pub(crate) metrics: Metrics,
}

impl Planner {
    /// Runs until the drain. Releases `ready` after the first plan.
    ///
    /// The first plan waits for a view of the federation: without one, DNS would deny existing
    /// names, and proxies would remove their configuration.
    pub(crate) async fn run(mut self, ready: ReadinessGate, drain: DrainWatcher) {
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
                self.exports.views.follow_leader(&catalog);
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

            let publication = Arc::clone(&self.publisher.publication.borrow());
            let view = self
                .effective_view
                .with_own(&view, publication, failover.now);
            let learned = self.effective_view.effective.learned();
            self.exports.save(learned, &failover.inputs);

            self.metrics.source_changed(&source);

            if self.update_settings(&source, &view, &local, publishes) {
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

            self.mesh.follow_policies(&source);

            if let Some(config) = self.outputs.data_plane.current()
                && !self.effective_view.delays_mesh()
            {
                self.mesh.publish(&source, &config, started);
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
            .chain(self.exports.views.next_change_at())
            .min();

        tokio::select! {
            Ok(()) = self.source.changed() => {}
            () = self.mesh.changed() => {}
            () = self.client_access.changed() => {}
            Ok(()) = self.view.changed() => {}
            Ok(()) = self.trust.changed() => {}
            () = self.peer_health.changed(deadline) => {}
            () = self.effective_view.changed() => {}
            () = self.exports.changed() => {}
            Ok(()) = self.gateway_hosts.changed() => {}
            () = self.publisher.changed() => {}
            Ok(()) = kubernetes::changed(self.kubernetes.as_mut()) => {}
        }
    }

    fn local_view(&mut self, source: &Arc<SourceState>, view: &FederationView) -> Arc<LocalView> {
        let now = self.peer_health.now();
        let local = self.exports.derive(source, view, &mut self.mesh, now);
        self.effective_view.effective.with_claims(&local, now)
    }

    /// Returns whether the publication changed.
    fn publish(&mut self, view: &FederationView, local: &Arc<LocalView>) -> bool {
        let kubernetes = self.kubernetes.as_mut();
        let gateways = own_gateways(&self.config, kubernetes, &self.gateway_hosts, view);
        let bundle = self.plan_config.bundle.clone();
        let handover = self.effective_view.effective.handover(local);

        self.publisher.publish(bundle, gateways, local, handover)
    }

    /// Updates the ports, namespaces and paths of the plan. Returns whether one of them changed.
    fn update_settings(
        &mut self,
        source: &SourceState,
        view: &FederationView,
        local: &LocalView,
        publishes: bool,
    ) -> bool {
        let has_new_ports = self
            .kubernetes
            .as_mut()
            .is_some_and(|kubernetes| kubernetes.follow_ports(publishes));
        let has_new_config = self.update_plan_config(source, view, local);
        let has_new_paths = self.update_local_paths();

        has_new_ports || has_new_config || has_new_paths
    }

    async fn restore_ports(&mut self, drain: &DrainWatcher) {
        if let Some(kubernetes) = &mut self.kubernetes {
            kubernetes.restore_ports(drain).await;
            // That may have waited for the first list of the gateways.
            self.update_local_paths();
        }
    }

    /// Copies the namespaces, the derived Services and the client filters into the settings of the
    /// plan, and returns whether they changed. On Kubernetes, only services in existing namespaces
    /// are imported.
    fn update_plan_config(
        &mut self,
        source: &SourceState,
        view: &FederationView,
        local: &LocalView,
    ) -> bool {
        let Some(kubernetes) = self
            .kubernetes
            .as_mut()
            .filter(|kubernetes| kubernetes.writes_imports)
        else {
            return false;
        };

        let objects = &source.objects;
        let config = &mut self.plan_config;
        let last_pods = &mut self.client_access.last_pods;
        let access =
            self.mesh
                .failover_access(source, view, local, &config.trust_domain, last_pods);
        self.exports.save_pods(last_pods);

        let gateways = Arc::clone(&kubernetes.gateways.borrow());
        let paths =
            self.client_access
                .paths(access.as_ref(), source, &local.exports, &gateways.ready);
        send_if_changed(&kubernetes.outputs.policy_paths, paths.clone());

        let now = Instant::now().into();
        let mut pod_access =
            kubernetes
                .pod_access
                .update(source, local, &config.vip_view, paths, now);
        match access {
            Some(access) => pod_access.clients = access.gateways,
            None => pod_access.awaits_pods = client_access::has_policies(source),
        }

        if kubernetes.prefers_zones {
            pod_access.gateway_zones = Some(Arc::clone(&gateways.zones));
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
            self.outputs
                .issuer
                .replace_ca(Arc::clone(&trust.signing_ca));
            Arc::make_mut(&mut self.plan_config).bundle = Some(trust.bundle.clone());
        }
        trust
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
        let mut desired = self.imports.plan(view, local, &self.plan_config, failover);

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
                desired = self.imports.plan(view, local, &self.plan_config, failover);
            }
        }

        if let Some(kubernetes) = &mut self.kubernetes {
            kubernetes.direct = reuse(Some(&kubernetes.direct), desired.direct.clone());
            kubernetes.remote = reuse(Some(&kubernetes.remote), desired.remote.clone());
        }

        let names = desired.dns.services.len();
        let next_change_at = desired.next_change_at;
        self.outputs.apply(desired, view, trust);
        self.metrics
            .plan_applied(local, names, view.revision, started.elapsed());
        next_change_at
    }
}

#[cfg(test)]
mod tests;
