//! The part of planning that only Kubernetes needs: gateway ports for imports, external gateway
//! addresses, and the input of the MCS controller.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::ServicePortId;
use agent_exports::LocalView;
use agent_imports::PlanConfig;
use agent_imports::pod_access::{DirectEndpoints, RemoteTargets};
use agent_ir::memo::{Derived, KeySet};
use agent_ir::{Clusterset, Imports};
use agent_kubernetes::source::LocalGateways;
use agent_mcs::egress_ports::{EgressPorts, SavedPorts};
use agent_mcs::{CatalogBuilder, Input, NamespacePattern, ObservedObjects, egress_ports};
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_model::named_gateway::OwnGateways;
use federation_model::{FederationView, IpFamily, SharedMap, TrustDomain};
use futures::future::OptionFuture;
use tokio::sync::watch;

use super::{PodAccessTracker, PolicyPaths};
use crate::federation::publish_states::PublishStates;
use crate::metrics::kubernetes::KubernetesMetrics;

/// How long the first plan waits for the EndpointSlices if no saved ports exist.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Computes the outputs that only Kubernetes needs.
#[derive(Debug)]
pub(crate) struct KubernetesPlanner {
    pub(crate) clusterset: TrustDomain,
    /// Whether the MCS controller runs.
    pub(crate) writes_imports: bool,
    /// Whether pods without a proxy follow `trafficDistribution`.
    pub(crate) prefers_zones: bool,
    pub(crate) families: Vec<IpFamily>,
    pub(crate) gateways: watch::Receiver<Arc<LocalGateways>>,
    pub(crate) observed: watch::Receiver<Arc<ObservedObjects>>,
    pub(crate) publish_states: watch::Receiver<PublishStates>,
    /// Whether a server has confirmed a view since the start. Set after that view was forwarded.
    pub(crate) view_confirmed: watch::Receiver<bool>,
    pub(crate) ports: EgressPorts,
    pub(crate) imported_ports: ImportedPorts,
    /// Whether `ports` contains the ports of the last run, from the file or from the
    /// EndpointSlices.
    pub(crate) ports_known: bool,
    /// Whether the leader assigns the ports, and this replica reads them from the EndpointSlices.
    pub(crate) follows_ports: bool,
    pub(crate) last_saved: Option<Arc<BTreeMap<ServicePortId, NonZeroU16>>>,
    /// Whether the API server has listed any gateway since the start.
    pub(crate) gateways_known: bool,
    /// Whether all objects have been listed once.
    pub(crate) objects_complete: bool,
    pub(crate) pod_access: PodAccessTracker,
    /// From the last plan.
    pub(crate) direct: Arc<DirectEndpoints>,
    /// From the last plan.
    pub(crate) remote: Arc<RemoteTargets>,
    pub(crate) creatable_namespaces: Arc<[NamespacePattern]>,
    pub(crate) catalogs: CatalogBuilder,
    pub(crate) outputs: KubernetesOutputs,
    pub(crate) metrics: KubernetesMetrics,
}

/// The ids of the imported TCP and UDP ports.
type PortIds = [KeySet<ServicePortId>; 2];

/// Saves the assignment of ports while only endpoints change.
#[derive(Debug, Default)]
pub(crate) struct ImportedPorts {
    tcp: Derived<Imports, ServicePortId>,
    udp: Derived<Imports, ServicePortId>,
    /// The input and the result of the last assignment.
    assigned: Option<(PortIds, Arc<BTreeMap<ServicePortId, NonZeroU16>>)>,
}

impl ImportedPorts {
    fn update(&mut self, clusterset: &Clusterset) -> PortIds {
        let id = |id: &ServicePortId, _: &_| [(id.clone(), ())];
        [
            self.tcp.update(&clusterset.imports, id),
            self.udp.update(&clusterset.udp_imports, id),
        ]
    }
}

/// The receivers of the results.
#[derive(Debug)]
pub(crate) struct KubernetesOutputs {
    pub(crate) controller_input: watch::Sender<Arc<Input>>,
    pub(crate) save_ports: watch::Sender<Option<SavedPorts>>,
    /// Why some imported ports have no gateway port.
    pub(crate) ports_problem: watch::Sender<Option<String>>,
    /// To the status page.
    pub(crate) policy_paths: watch::Sender<PolicyPaths>,
}

/// Waits for a changed input; forever if the cluster is not on Kubernetes.
pub(super) async fn changed(
    planner: Option<&mut KubernetesPlanner>,
) -> Result<(), watch::error::RecvError> {
    let Some(planner) = planner else {
        return std::future::pending().await;
    };

    let incomplete = !planner.objects_complete;
    let follows_ports = planner.follows_ports;

    let timer = OptionFuture::from(
        planner
            .pod_access
            .next_change()
            .map(tokio::time::sleep_until),
    );

    let observed = async {
        if follows_ports {
            planner.observed.changed().await?;
            // For `follow_ports`.
            planner.observed.mark_changed();
            return Ok(());
        }

        planner
            .observed
            .wait_for(|observed| observed.complete)
            .await
            .map(drop)
    };

    tokio::select! {
        changed = observed, if incomplete || follows_ports => changed,
        Some(()) = timer => Ok(()),
        changed = planner.gateways.changed() => changed,
        changed = planner.publish_states.changed() => changed,
        Ok(()) = planner.view_confirmed.changed() => Ok(()),
    }
}

impl KubernetesPlanner {
    /// Before the first plan: takes the ports in use from the EndpointSlices if there is no file.
    pub(super) async fn restore_ports(&mut self, drain: &DrainWatcher) {
        if self.ports_known {
            return;
        }

        let complete = async {
            let observed = self.observed.wait_for(|observed| observed.complete).await;
            observed.map(|observed| Arc::clone(&observed)).ok()
        };
        let observed = tokio::select! {
            observed = tokio::time::timeout(OBSERVE_TIMEOUT, complete) => observed.ok().flatten(),
            () = drain.wait() => None,
        };

        match observed {
            Some(observed) => self.ports.adopt(egress_ports::ports_in_use(&observed)),
            None => tracing::warn!(
                "the API server does not respond; assigning gateway ports without the ports in use"
            ),
        }

        self.ports_known = true;
    }

    /// Takes the ports from the EndpointSlices while another replica leads, and once more when this
    /// one takes over. Returns whether the plan is outdated.
    pub(super) fn follow_ports(&mut self, is_leader: bool) -> bool {
        let followed =
            std::mem::replace(&mut self.follows_ports, self.writes_imports && !is_leader);
        if !followed && !self.follows_ports {
            return false;
        }

        let is_new_role = followed != self.follows_ports;
        let observed = self.observed.borrow_and_update();
        let is_new =
            observed.complete && (observed.has_changed() || is_new_role || !self.objects_complete);
        (is_new && self.ports.follow(egress_ports::ports_in_use(&observed))) || is_new_role
    }

    /// Whether a server has confirmed the present view. Call it before reading the view.
    pub(super) fn is_view_confirmed(&mut self) -> bool {
        *self.view_confirmed.borrow_and_update()
    }

    /// Assigns a gateway port to every imported port. Returns the same pointer if nothing changed.
    pub(super) fn assign_ports(
        &mut self,
        clusterset: &Clusterset,
        view: &FederationView,
    ) -> Arc<BTreeMap<ServicePortId, NonZeroU16>> {
        let ids = self.imported_ports.update(clusterset);
        let is_assigned =
            self.imported_ports.assigned.as_ref() == Some(&(ids.clone(), self.ports.ports()));

        if !self.follows_ports && (!is_assigned || self.ports.exhausted().is_some()) {
            let imported = BTreeSet::from_iter(ids.iter().flat_map(SharedMap::keys));
            if !self.ports.is_complete_for(imported.iter().copied()) {
                self.ports.assign(imported.into_iter().cloned(), view);
            }
            self.imported_ports.assigned = Some((ids, self.ports.ports()));
        }

        let ports = self.ports.ports();
        let exhausted = self.ports.exhausted();
        self.metrics.set_ports(
            ports.len(),
            exhausted.as_ref().map_or(0, |problem| problem.missing),
        );

        let problem = exhausted.map(|problem| problem.to_string());
        if send_if_changed(&self.outputs.ports_problem, problem.clone())
            && let Some(problem) = problem
        {
            tracing::error!(problem, "some imported ports have no gateway port");
        }

        // True also for ports restored from the EndpointSlices.
        if !self
            .last_saved
            .as_ref()
            .is_some_and(|saved| Arc::ptr_eq(saved, &ports))
        {
            self.outputs
                .save_ports
                .send_replace(Some(self.ports.save()));
            self.last_saved = Some(Arc::clone(&ports));
        }

        ports
    }

    /// One address of each ready gateway: that of the preferred IP family, if the gateways have it.
    /// `None` until they are listed.
    pub(super) fn gateway_pods(&self) -> Option<Vec<IpAddr>> {
        let gateways = self.gateways.borrow();
        let of_family = |family: &IpFamily| {
            Vec::from_iter(
                gateways
                    .ready
                    .iter()
                    .copied()
                    .filter(|ip| IpFamily::of(*ip) == *family),
            )
        };

        let found = self
            .families
            .iter()
            .map(of_family)
            .find(|pods| !pods.is_empty());
        found.or_else(|| self.objects_complete.then(Vec::new))
    }

    /// The gateway addresses for other clusters; `None` until the API server has listed a gateway.
    pub(super) fn external_gateways(&mut self) -> Option<OwnGateways> {
        let gateways = Arc::clone(&self.gateways.borrow());
        let external = OwnGateways {
            addresses: gateways.external.clone(),
            named: gateways.named.clone(),
        };
        self.gateways_known |= external != OwnGateways::default();
        self.gateways_known.then_some(external)
    }

    /// Updates the input of the MCS controller if it changed. Waits until all objects have been
    /// listed: before that, an empty list of gateways would remove the endpoints of all imports.
    pub(super) fn update_controller(
        &mut self,
        plan: &Arc<PlanConfig>,
        view: &FederationView,
        local: &LocalView,
        view_confirmed: bool,
    ) {
        self.objects_complete |= self.observed.borrow().complete;
        let gateways = Arc::clone(&self.gateways.borrow());
        self.metrics
            .set_gateways(gateways.ready.len(), gateways.external.len());

        let publish_states = Arc::clone(&self.publish_states.borrow_and_update());
        if !self.objects_complete {
            return;
        }

        let catalog = self
            .catalogs
            .build(&plan.cluster, view, local, view_confirmed);

        let listen_ports = self.ports.ports();
        self.outputs.controller_input.send_if_modified(|last| {
            let unchanged = Arc::ptr_eq(&last.plan, plan)
                && Arc::ptr_eq(&last.catalog, &catalog)
                && Arc::ptr_eq(&last.publish_states, &publish_states)
                && Arc::ptr_eq(&last.listen_ports, &listen_ports)
                && Arc::ptr_eq(&last.direct, &self.direct)
                && Arc::ptr_eq(&last.remote, &self.remote)
                && last.gateways == gateways.ready;
            if unchanged {
                return false;
            }

            *last = Arc::new(Input {
                plan: Arc::clone(plan),
                clusterset: self.clusterset.clone(),
                families: self.families.clone(),
                catalog,
                publish_states,
                gateways: gateways.ready.clone(),
                listen_ports,
                direct: Arc::clone(&self.direct),
                remote: Arc::clone(&self.remote),
                creatable_namespaces: Arc::clone(&self.creatable_namespaces),
            });

            true
        });
    }
}
