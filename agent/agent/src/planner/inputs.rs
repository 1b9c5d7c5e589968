//! Decides whether the imports need a new plan.

use std::sync::Arc;

use agent_exports::LocalView;
use federation_model::capacity::ClientLoads;
use federation_model::named_gateway::HostAddresses;
use federation_model::{FailoverInputs, FederationView, UnixMillis};

use crate::ca::ClusterTrust;

/// The inputs of a plan. Unchanged inputs keep their pointers.
pub(super) struct PlanInputs {
    pub(super) view: Arc<FederationView>,
    pub(super) local: Arc<LocalView>,
    pub(super) trust: Arc<ClusterTrust>,
    pub(super) failover: Arc<FailoverInputs>,
    pub(super) loads: Arc<ClientLoads>,
    pub(super) hosts: Arc<HostAddresses>,
    pub(super) unreachable: agent_imports::UnreachableGateways,
    pub(super) is_disconnected: bool,
    pub(super) awaits_peers: bool,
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
pub(super) struct LastPlan {
    /// `None` before the first plan, and after a change of the settings.
    pub(super) inputs: Option<PlanInputs>,
    /// When to re-plan without new input.
    pub(super) replan_at: Option<UnixMillis>,
}

impl LastPlan {
    pub(super) fn is_current(&self, inputs: &PlanInputs, now: UnixMillis) -> bool {
        let is_due = self.replan_at.is_some_and(|at| at <= now);
        !is_due
            && self
                .inputs
                .as_ref()
                .is_some_and(|last| last.is_same(inputs))
    }
}
