//! Tells whether a change of the mesh concerns the exports. Most pods and Services belong to none.

use std::mem::replace;
use std::net::IpAddr;
use std::sync::Arc;

use agent_ir::memo::Derived;
use agent_ir::{Workloads, WorkloadsByAddress};
use agent_objects::{LocalObjects, Slices};
use agent_translate::cluster::{MeshObjects, Services};
use federation_model::{Exporters, FederationView, ServiceId, SharedMap};

/// What the exports have last read from the mesh and from other clusters.
#[derive(Debug, Default)]
pub(super) struct ExportInputs {
    services: Services,
    workloads: WorkloadsByAddress,
    /// The addresses of the endpoints of all exported Services.
    endpoints: Derived<SharedMap<ServiceId, Arc<Slices>>, IpAddr>,
    with_policies: Derived<SharedMap<ServiceId, Arc<Exporters>>, ServiceId, Arc<Exporters>>,
}

impl ExportInputs {
    /// Returns whether an exported Service has changed, or the workload of one of its endpoints.
    pub(super) fn update(
        &mut self,
        source: &LocalObjects,
        mesh: &MeshObjects,
        workloads: &Workloads,
    ) -> bool {
        let endpoints = self.endpoints.update(&source.slices, |_, slices| {
            let endpoints = slices.values().flat_map(|it| it.endpoints.iter().flatten());
            let addresses = endpoints.filter_map(|it| it.addresses.first()?.parse().ok());
            Vec::from_iter(addresses.map(|address| (address, ())))
        });

        let services = replace(&mut self.services, mesh.services.clone());
        let by_address = replace(&mut self.workloads, workloads.by_address().clone());

        let mut changed_services = mesh.services.changed_keys(&services);
        let mut changed_addresses = workloads.by_address().changed_keys(&by_address);
        changed_services.any(|id| source.exports.contains_key(id))
            || changed_addresses.any(|address| endpoints.contains_key(address))
    }

    /// The view with only the services for which a cluster shares policies.
    pub(super) fn with_policies(&mut self, view: &FederationView) -> FederationView {
        let exports = self.with_policies.update(&view.exports, |id, exporters| {
            let has_policies = exporters.values().any(|export| !export.policies.is_empty());
            has_policies.then(|| (id.clone(), Arc::clone(exporters)))
        });
        FederationView {
            exports,
            ..view.clone()
        }
    }
}
