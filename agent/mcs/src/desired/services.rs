//! The services that this cluster imports.

use std::collections::BTreeSet;

use federation_model::{ClusterId, Import, ServiceId, Vip};

use crate::catalog::{Exporter, MergedService};
use crate::input::Input;
use crate::observed::ObservedObjects;

#[derive(Debug)]
pub(super) struct ImportedService<'a> {
    pub(super) id: &'a ServiceId,
    pub(super) vip: Option<&'a Vip>,
    pub(super) import: &'a Import,
    merged: &'a MergedService,
}

impl<'a> ImportedService<'a> {
    /// The export of `cluster`.
    pub(super) fn exporter(&self, cluster: &ClusterId) -> Option<&'a Exporter> {
        self.merged.exporter(cluster)
    }
}

/// The services among `ids` with an export that this cluster may see, by name. An own export that
/// was not checked yet is included while its ServiceExport exists.
pub(super) fn services<'a>(
    ids: &'a BTreeSet<ServiceId>,
    input: &'a Input,
    observed: &ObservedObjects,
) -> Vec<ImportedService<'a>> {
    let is_exported = |id: &ServiceId| {
        observed
            .exports
            .get(id)
            .is_some_and(|export| !export.deleting)
    };

    let services = ids.iter().filter_map(|id| {
        let service = input.catalog.services.get(id)?;
        let with_unchecked = if is_exported(id) {
            service.merged_with_unchecked.as_ref()
        } else {
            None
        };

        let merged: &MergedService = with_unchecked.or(service.merged.as_ref())?;
        Some(ImportedService {
            id,
            vip: service.vip.as_ref(),
            import: &merged.import,
            merged,
        })
    });

    services.collect()
}
