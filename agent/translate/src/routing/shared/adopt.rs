//! Selects the shared routes that a cluster follows.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use agent_ir::memo::{Derived, Memo};
use agent_ir::{Clusterset, LocalRank};
use agent_objects::LocalObjects;
use federation_model::export::SharedRoute;
use federation_model::{ClusterId, Exporters, FederationView, ServiceId, SharedMap};

use super::merge::merge;
use crate::MeshSettings;
use crate::catalog::fails_over;
use crate::cluster::MeshObjects;
use crate::routing::routing_resources;

type Catalog = SharedMap<ServiceId, Arc<Exporters>>;
pub(super) type Offers = SharedMap<ServiceId, Arc<Offer>>;

/// The shared resources of the exporter that decides for a service.
#[derive(Debug, PartialEq)]
pub(super) struct Offer {
    pub(super) cluster: ClusterId,
    pub(super) routes: Vec<SharedRoute>,
}

/// Follows the shared routes of the federation. Unchanged resources keep their pointers.
#[derive(Debug, Default)]
pub(crate) struct AdoptedRoutes {
    offers: Derived<Catalog, ServiceId, Arc<Offer>, ClusterId>,
    merged: Memo<(LocalObjects, Offers, BTreeSet<ServiceId>), LocalObjects>,
}

impl AdoptedRoutes {
    /// Selects the exporter of each service: the local one if it shares routes, and otherwise the
    /// oldest that does.
    pub(crate) fn update(&mut self, view: &FederationView, local: &ClusterId) {
        self.offers
            .update_with(local.clone(), &view.exports, |local, id, exporters| {
                let export = exporters
                    .values()
                    .filter(|it| !it.routes.is_empty() && it.visible_to(local))
                    .min_by_key(|it| (it.cluster != *local, it.first_seen, &it.cluster))?;

                let offer = Offer {
                    cluster: export.cluster.clone(),
                    routes: export.routes.clone(),
                };
                Some((id.clone(), Arc::new(offer)))
            });
    }

    /// `objects` with the adopted resources.
    pub(crate) fn add_to<'a>(
        &mut self,
        objects: &'a LocalObjects,
        mesh: &MeshObjects,
        clusterset: &Clusterset,
        settings: &MeshSettings,
    ) -> Cow<'a, LocalObjects> {
        let offers = self.offers.table().clone();
        if offers.is_empty() {
            return Cow::Borrowed(objects);
        }

        let failed_over = offers
            .keys()
            .filter(|id| has_failed_over(id, mesh, clusterset, settings));
        let failed_over: BTreeSet<_> = failed_over.cloned().collect();

        let local = LocalObjects {
            derived_services: objects.derived_services.clone(),
            ..routing_resources(objects)
        };
        let merged = self.merged.get(
            (local, offers, failed_over),
            |(local, offers, failed_over)| merge(local, offers, failed_over, settings),
        );

        Cow::Owned(LocalObjects {
            http_routes: merged.http_routes.clone(),
            grpc_routes: merged.grpc_routes.clone(),
            virtual_services: merged.virtual_services.clone(),
            destination_rules: merged.destination_rules.clone(),
            ..objects.clone()
        })
    }
}

/// Whether the `cluster.local` name leads to other clusters. Until then, they have no say in it.
fn has_failed_over(
    id: &ServiceId,
    mesh: &MeshObjects,
    clusterset: &Clusterset,
    settings: &MeshSettings,
) -> bool {
    let mut ports = mesh.services.get(id).into_iter().flat_map(|it| &it.ports);
    let mut imports = clusterset.imports.group(|port| port.service.cmp(id));

    fails_over(id, mesh, &clusterset.imports, settings)
        && (ports.all(|port| port.endpoints.is_empty())
            || imports.any(|(_, import)| import.local_rank != LocalRank::First))
}
