//! The plans of all services, in the tables of the desired state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_ir::dns::{DnsService, DnsTable};
use agent_ir::memo::{self, Derived};
use agent_ir::{Exports, Imports};
use federation_model::{Namespace, ServiceId, SharedMap, UnixMillis};

use crate::CapacityUse;
use crate::pod_access::{DirectEndpoints, RemoteTargets};
use crate::service_plan::ServicePlan;

type Records = SharedMap<ServiceId, Arc<DnsService>>;

/// Unchanged entries keep their pointers.
#[derive(Debug, Default)]
pub(super) struct Tables {
    pub(super) exports: Exports,
    pub(super) udp_exports: Exports,
    pub(super) imports: Imports,
    pub(super) udp_imports: Imports,
    pub(super) direct: DirectEndpoints,
    pub(super) remote: RemoteTargets,
    pub(super) capacities: BTreeMap<ServiceId, CapacityUse>,
    records: Records,
    resolvable: Derived<Records, ServiceId, Arc<DnsService>, Option<Arc<BTreeSet<Namespace>>>>,
    dns: Arc<DnsTable>,
    /// The services whose plan changes without new input.
    changes_at: BTreeMap<ServiceId, UnixMillis>,
}

impl Tables {
    /// Replaces the plan of a service.
    pub(super) fn set(&mut self, id: &ServiceId, plan: ServicePlan) {
        let locate = |port: &ServicePortId| port.service.cmp(id);
        self.exports.replace_group(locate, plan.exports);
        self.udp_exports.replace_group(locate, plan.udp_exports);
        self.imports.replace_group(locate, plan.imports);
        self.udp_imports.replace_group(locate, plan.udp_imports);
        self.direct.set(id, plan.direct);
        self.remote.set(id, plan.remote);
        self.records.set(id, plan.dns);

        self.capacities.remove(id);
        self.capacities
            .extend(plan.capacity.map(|it| (id.clone(), it)));

        self.changes_at.remove(id);
        self.changes_at
            .extend(plan.next_change_at.map(|at| (id.clone(), at)));
    }

    /// The services whose plan has expired.
    pub(super) fn due(&self, now: UnixMillis) -> impl Iterator<Item = &ServiceId> {
        self.changes_at
            .iter()
            .filter(move |(_, at)| **at <= now)
            .map(|(id, _)| id)
    }

    pub(super) fn next_change_at(&self) -> Option<UnixMillis> {
        self.changes_at.values().copied().min()
    }

    /// The records of the services in some namespaces, or in all. The same records keep their
    /// pointer.
    pub(super) fn dns(&mut self, namespaces: Option<&Arc<BTreeSet<Namespace>>>) -> Arc<DnsTable> {
        let services = self.resolvable.update_with(
            namespaces.cloned(),
            &self.records,
            |namespaces, id, records| {
                let resolves = namespaces
                    .as_ref()
                    .is_none_or(|all| all.contains(&id.namespace));
                resolves.then(|| (id.clone(), Arc::clone(records)))
            },
        );

        self.dns = memo::reuse(Some(&self.dns), DnsTable { services });
        Arc::clone(&self.dns)
    }
}
