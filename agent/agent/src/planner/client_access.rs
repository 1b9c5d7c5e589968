//! Follows which local clients may fail over, and decides whether the east-west gateways can apply
//! the NetworkPolicies of a service with one active cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::net::IpAddr;
use std::sync::Arc;

use agent_exports::local::{ExportRole, LocalExports};
use agent_ir::Workload;
use agent_ir::memo::Derived;
use agent_objects::LocalObjects;
use agent_objects::source_state::SourceState;
use agent_translate::failover::{FailoverAccess, Guards, LastPods, unevaluated_policies};
use federation_model::ServiceId;
use tokio::sync::watch;

const OLD_GATEWAY: &str = "an east-west gateway or an agent has an earlier release; finish the \
    upgrade";
const GATEWAYS_DENIED: &str = "its NetworkPolicies do not admit the east-west gateways; apply the \
    output of isthmus network-policies --all";

#[derive(Debug)]
pub(crate) struct ClientAccessTracker {
    pub(super) last_pods: LastPods,
    support: FilterSupport,
    /// The last ready gateways. While there are none, a direct path would outlast the outage.
    gateway_pods: Vec<Arc<Workload>>,
    manual: Derived<LocalExports, ServiceId>,
}

/// Whether all east-west gateways apply client filters. The two differ after a start, until the
/// gateways have had time to connect.
#[derive(Debug)]
pub(crate) struct FilterSupport {
    pub(crate) is_assumed: watch::Receiver<bool>,
    pub(crate) is_confirmed: watch::Receiver<bool>,
}

/// What the policies of the cluster mean for the paths of its clients.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PolicyPaths {
    pub(crate) guards: Guards,
    /// Whether the cluster has a network policy that the agent cannot evaluate.
    pub(crate) has_unevaluated_policy: bool,
    /// The services with one active cluster whose NetworkPolicies the gateways can apply.
    pub(crate) filterable: BTreeSet<ServiceId>,
    /// Why the gateways cannot apply those of the others.
    pub(crate) obstacles: BTreeMap<ServiceId, String>,
}

impl ClientAccessTracker {
    pub(crate) fn new(last_pods: LastPods, support: FilterSupport) -> Self {
        Self {
            last_pods,
            support,
            gateway_pods: Vec::new(),
            manual: Derived::default(),
        }
    }

    /// `access` is `None` until the pods are listed. `gateways` are the ready ones.
    pub(super) fn paths(
        &mut self,
        access: Option<&FailoverAccess>,
        source: &SourceState,
        exports: &LocalExports,
        gateways: &BTreeSet<IpAddr>,
    ) -> PolicyPaths {
        let is_assumed = *self.support.is_assumed.borrow_and_update();
        let is_confirmed = *self.support.is_confirmed.borrow_and_update();
        let mut paths = PolicyPaths {
            has_unevaluated_policy: !unevaluated_policies(source).is_empty(),
            ..PolicyPaths::default()
        };

        if let Some(access) = access {
            paths.guards = access.guards.clone();
            let pods = gateways.iter().filter_map(|it| access.workloads.at(*it));
            let pods = Vec::from_iter(pods.cloned());
            if !pods.is_empty() {
                self.gateway_pods = pods;
            }
        }

        let manual = self.manual.update(exports, |id, own| {
            let is_manual = own.role != ExportRole::Automatic && own.source == *id;
            is_manual.then(|| (id.clone(), ()))
        });
        for id in manual.keys() {
            let obstacle = access.and_then(|access| self.obstacle(id, access));

            // While something is unknown after a start, each service keeps its path.
            let is_known = access.is_some() && is_confirmed && !self.gateway_pods.is_empty();
            if let Some(obstacle) = obstacle {
                paths.obstacles.insert(id.clone(), obstacle);
            } else if is_assumed && (is_known || !is_direct(&source.objects, id)) {
                paths.filterable.insert(id.clone());
            } else if !is_confirmed {
                paths.obstacles.insert(id.clone(), OLD_GATEWAY.to_owned());
            }
        }
        paths
    }

    fn obstacle(&self, id: &ServiceId, access: &FailoverAccess) -> Option<String> {
        if let Some(cause) = &access.guards.get(id)?.blocked_by {
            return Some(cause.clone());
        }

        let mut gateways = self.gateway_pods.iter();
        if gateways.all(|gateway| access.is_reachable_from(id, gateway)) {
            None
        } else {
            Some(GATEWAYS_DENIED.to_owned())
        }
    }

    /// Waits for a changed input.
    pub(super) async fn changed(&mut self) {
        tokio::select! {
            Ok(()) = self.support.is_assumed.changed() => {}
            Ok(()) = self.support.is_confirmed.changed() => {}
            else => pending().await,
        }
    }
}

/// Whether the derived Service of an import lists the local pods.
pub(crate) fn is_direct(objects: &LocalObjects, id: &ServiceId) -> bool {
    let mut derived = (objects.derived_services).group(|name| name.namespace.cmp(&id.namespace));
    derived.any(|(_, service)| service.import == id.name && service.is_direct)
}

/// Whether any resource can restrict a failover.
pub(super) fn has_policies(source: &SourceState) -> bool {
    let objects = &source.objects;
    !(objects.network_policies.is_empty()
        && objects.authorization_policies.is_empty()
        && objects.peer_authentications.is_empty()
        && objects.request_authentications.is_empty()
        && unevaluated_policies(source).is_empty())
}
