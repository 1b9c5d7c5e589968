//! Finds the keys that have changed since the last translation. The later steps update only what
//! depends on these keys.

use std::collections::BTreeSet;
use std::mem::replace;
use std::net::IpAddr;

use agent_ir::memo::Derived;
use agent_ir::{Clusterset, Imports, Workloads};
use federation_model::{ClusterId, Namespace, ServiceId};

use crate::backends::pools::ShortPools;
use crate::cluster::Services;
use crate::cluster::endpoint_index::EndpointIndex;

/// What one translation must update.
#[derive(Debug, Default)]
pub(crate) struct Changed {
    /// The names whose Service or import has changed, the workload of one of their endpoints, or
    /// their place in [`ShortPools`].
    pub(crate) services: BTreeSet<ServiceId>,
    /// The namespaces of the changed workloads and local Services.
    pub(crate) namespaces: BTreeSet<Namespace>,
}

/// The inputs of the last translation.
#[derive(Debug, Default)]
pub(super) struct ChangeFinder {
    cluster: Option<ClusterId>,
    services: Services,
    imports: Imports,
    workloads: Workloads,
    short_pools: ShortPools,
    local_endpoints: EndpointIndex,
    /// The imports by the addresses of their local endpoints.
    imported_endpoints: Derived<Imports, (IpAddr, ServiceId), (), ClusterId>,
}

impl ChangeFinder {
    pub(super) fn update(
        &mut self,
        services: &Services,
        workloads: &Workloads,
        clusterset: &Clusterset,
        short_pools: &ShortPools,
    ) -> Changed {
        let Clusterset { imports, trust, .. } = clusterset;
        let mut changed = Changed::default();

        for id in services.changed_keys(&replace(&mut self.services, services.clone())) {
            changed.services.insert(id.clone());
            changed.namespaces.insert(id.namespace.clone());
        }

        // Each endpoint names its cluster.
        if agent_ir::memo::is_new(&mut self.cluster, trust.cluster.clone()) {
            changed.services.extend(services.keys().cloned());
        }

        for id in imports.changed_keys(&replace(&mut self.imports, imports.clone())) {
            changed.services.insert(id.service.clone());
        }

        let before = replace(&mut self.short_pools, short_pools.clone());
        if before != *short_pools {
            for id in services.keys().chain(imports.keys().map(|id| &id.service)) {
                if before.contains(&id.namespace) != short_pools.contains(&id.namespace) {
                    changed.services.insert(id.clone());
                }
            }
        }

        self.local_endpoints.update(services);
        let imported = self.imported_endpoints.update_with(
            trust.cluster.clone(),
            imports,
            |cluster, id, import| {
                let local = import.port.endpoints().filter(|it| it.cluster == *cluster);
                Vec::from_iter(local.map(|it| ((it.address.ip(), id.service.clone()), ())))
            },
        );

        let before = replace(&mut self.workloads, workloads.clone());
        for change in workloads.by_key().changes(before.by_key()) {
            changed
                .namespaces
                .extend(change.values().map(|it| it.namespace.clone()));
        }

        for address in workloads.by_address().changed_keys(before.by_address()) {
            let imports = imported.group(|(other, _)| other.cmp(address));
            changed
                .services
                .extend(imports.map(|((_, id), ())| id.clone()));
            changed
                .services
                .extend(self.local_endpoints.services_at(*address).cloned());
        }

        changed
    }
}
