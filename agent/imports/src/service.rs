//! One service with the exports that this cluster may use.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use agent_exports::local::{ExportRole, LocalExport, LocalView};
use federation_model::{
    ClusterId, Export, ExportKind, Exporters, FederationView, Import, ServiceId, ServiceName, Vip,
};

use crate::context::PlanContext;
use crate::pod_access::{PodAccess, ServiceAccess};

/// Everything that the plan of one service is computed from, apart from the context. Comparison is
/// cheap where the pointers are equal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServiceInputs {
    exporters: Arc<Exporters>,
    own: Option<Arc<LocalExport>>,
    vip: Option<Vip>,
    access: ServiceAccess,
    /// The addresses of single pods of a headless service.
    pod_vips: BTreeMap<ServiceName, (Vip, ServiceAccess)>,
}

impl ServiceInputs {
    /// `None` for a service that the federation's catalog lacks.
    pub(crate) fn new(
        id: &ServiceId,
        view: &FederationView,
        local: &LocalView,
        pod_access: &PodAccess,
    ) -> Option<Self> {
        let exporters = view.exports.get(id)?;
        let access = |id: &ServiceId| pod_access.services.get(id).cloned().unwrap_or_default();
        let pod_vips = pod_services(id, exporters).filter_map(|pod| {
            let vip = *view.vips.get(&pod)?;
            Some((pod.name.clone(), (vip, access(&pod))))
        });

        Some(Self {
            exporters: Arc::clone(exporters),
            own: local.exports.get(id).cloned(),
            vip: view.vips.get(id).copied(),
            access: access(id),
            pod_vips: pod_vips.collect(),
        })
    }
}

/// The exports of the single pods of a headless service.
pub(crate) fn pod_services(
    id: &ServiceId,
    exporters: &Exporters,
) -> impl Iterator<Item = ServiceId> {
    let endpoints = exporters.values().flat_map(|export| &export.endpoints);
    endpoints.filter_map(|endpoint| {
        Some(ServiceId {
            namespace: id.namespace.clone(),
            name: endpoint.vip_service.clone()?,
        })
    })
}

/// A service with at least one export that this cluster may use.
#[derive(Debug)]
pub(crate) struct VisibleService<'a> {
    pub(crate) id: &'a ServiceId,
    /// The exports, merged.
    pub(crate) import: Import,
    /// In the order of the exporters' ids.
    pub(crate) exports: Vec<Cow<'a, Export>>,
    /// This cluster's own export.
    pub(crate) own: Option<&'a LocalExport>,
    pub(crate) access: &'a ServiceAccess,
    pub(crate) pod_vips: &'a BTreeMap<ServiceName, (Vip, ServiceAccess)>,
    vip: Option<&'a Vip>,
}

impl<'a> VisibleService<'a> {
    /// `None` if this cluster may use no export of the service. Its own export is used only if the
    /// federation has accepted it and the cluster still offers it.
    pub(crate) fn new(
        id: &'a ServiceId,
        inputs: &'a ServiceInputs,
        cluster: &ClusterId,
    ) -> Option<Self> {
        let mut own = None;
        let visible = |export: &'a Export| {
            if &export.cluster != cluster {
                return if export.visible_to(cluster) {
                    Some(Cow::Borrowed(export))
                } else {
                    None
                };
            }

            own = inputs.own.as_deref();

            // The federation assigns age and generation. The rest is current in the local view.
            let current = own.map(|own| own.export.as_ref().clone())?;
            let first_seen = export.first_seen;
            let generation = export.generation;

            Some(Cow::Owned(Export {
                first_seen,
                generation,
                ..current
            }))
        };

        let exports: Vec<_> = inputs
            .exporters
            .values()
            .map(AsRef::as_ref)
            .filter_map(visible)
            .collect();

        let import = Import::merge(exports.iter().map(AsRef::as_ref))?;
        let ServiceInputs {
            access,
            pod_vips,
            vip,
            ..
        } = inputs;

        Some(Self {
            id,
            import,
            exports,
            own,
            access,
            pod_vips,
            vip: vip.as_ref(),
        })
    }

    /// Whether the local export serves no client, because it is a standby or fenced. The clients of
    /// a single pod apply a fence themselves.
    pub(crate) fn is_passive(&self, context: &PlanContext) -> bool {
        let Some(own) = self.own else {
            return false;
        };
        let is_fenced = context
            .clusters
            .get(&context.cluster)
            .is_some_and(|cluster| cluster.is_fenced(self.id));

        own.role == ExportRole::Standby || (is_fenced && own.source == *self.id)
    }

    pub(crate) fn export_of(&self, cluster: &ClusterId) -> Option<&Export> {
        self.exports
            .iter()
            .map(AsRef::as_ref)
            .find(|export| &export.cluster == cluster)
    }

    /// The VIP, once the federation has assigned it. A headless service has none.
    pub(crate) fn vip(&self) -> Option<&Vip> {
        if self.import.kind == ExportKind::ClusterSetIp {
            self.vip
        } else {
            None
        }
    }

    /// Whether the federation has assigned a VIP, even if the service is headless in this cluster's
    /// merge.
    pub(crate) fn has_assigned_vip(&self) -> bool {
        self.vip.is_some()
    }
}
