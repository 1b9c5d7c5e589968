//! Builds successive catalogs.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use agent_exports::local::{LocalExport, LocalView};
use federation_model::sorted_lookup::SortedLookup;
use federation_model::{ClusterId, Export, Exporters, FederationView, Import, Revision, ServiceId};

use super::{
    CatalogService, ClustersetCatalog, ExportValidity, Exporter, Freshness, MergedService,
};

/// Keeps the last catalog and its inputs, so that only services with a changed export are merged
/// again.
#[derive(Debug, Default)]
pub struct CatalogBuilder {
    last: Arc<ClustersetCatalog>,
    inputs: BTreeMap<ServiceId, ServiceInputs>,
}

/// What a service is merged from.
#[derive(Debug)]
struct ServiceInputs {
    exporters: Arc<Exporters>,
    own: OwnExport,
}

/// This cluster's own export of a service.
#[derive(Debug, Clone)]
enum OwnExport {
    /// Valid. The local export is used, with the age that the federation assigned.
    Valid(Arc<LocalExport>),
    /// The ServiceExport is invalid, so there is no export.
    Invalid,
    /// The ServiceExport was not checked yet. The federation's copy is used while the ServiceExport
    /// exists.
    Unchecked,
}

impl CatalogBuilder {
    /// Builds the catalog for the controller of `cluster`. An unchanged catalog keeps its pointer.
    /// `confirmed` is whether a server has confirmed `view` since the start.
    pub fn build(
        &mut self,
        cluster: &ClusterId,
        view: &FederationView,
        local: &LocalView,
        confirmed: bool,
    ) -> Arc<ClustersetCatalog> {
        let catalog = ClustersetCatalog {
            freshness: match view.revision {
                Revision(0) => Freshness::Unknown,
                _ if confirmed => Freshness::Confirmed,
                _ => Freshness::Cached,
            },
            member: view.clusters.contains_key(cluster),
            alive: view
                .clusters
                .values()
                .filter(|c| c.lease.is_held())
                .map(|c| c.id.clone())
                .collect(),
            services: self.services(cluster, view, local),
            own_exports: own_exports(view, local),
        };

        if *self.last != catalog {
            self.last = Arc::new(catalog);
        }

        Arc::clone(&self.last)
    }

    fn services(
        &mut self,
        cluster: &ClusterId,
        view: &FederationView,
        local: &LocalView,
    ) -> BTreeMap<ServiceId, CatalogService> {
        let mut before = SortedLookup::new(std::mem::take(&mut self.inputs));
        let mut last = SortedLookup::new(&self.last.services);
        let mut vips = SortedLookup::new(&view.vips);
        let mut valid = SortedLookup::new(&local.exports);
        let mut invalid = SortedLookup::new(&local.invalid);
        let mut all_inputs = Vec::new();
        let mut services = Vec::new();

        for (id, exporters) in &view.exports {
            let own = match (valid.take(id), invalid.take(id)) {
                (Some(own), _) => OwnExport::Valid(Arc::clone(own)),
                (None, Some(_)) => OwnExport::Invalid,
                (None, None) => OwnExport::Unchecked,
            };

            let inputs = ServiceInputs {
                exporters: Arc::clone(exporters),
                own,
            };
            let vip = vips.take(id).copied();
            let last = last.take(id);

            let service = match (last, before.take(id)) {
                (Some(last), Some(before)) if before.same_pointers(&inputs) => CatalogService {
                    vip,
                    ..last.clone()
                },
                _ => build_service(cluster, &inputs, last, vip),
            };

            all_inputs.push((id.clone(), inputs));
            services.push((id.clone(), service));
        }

        // Collecting sorted pairs builds the maps in one pass.
        self.inputs = all_inputs.into_iter().collect();
        services.into_iter().collect()
    }
}

impl ServiceInputs {
    fn same_pointers(&self, other: &Self) -> bool {
        let same_own = match (&self.own, &other.own) {
            (OwnExport::Valid(one), OwnExport::Valid(other)) => Arc::ptr_eq(one, other),
            (OwnExport::Invalid, OwnExport::Invalid)
            | (OwnExport::Unchecked, OwnExport::Unchecked) => true,
            _ => false,
        };
        same_own && Arc::ptr_eq(&self.exporters, &other.exporters)
    }
}

fn build_service(
    cluster: &ClusterId,
    inputs: &ServiceInputs,
    last: Option<&CatalogService>,
    vip: Option<federation_model::Vip>,
) -> CatalogService {
    let unchecked =
        matches!(inputs.own, OwnExport::Unchecked) && inputs.exporters.contains_key(cluster);

    // An equal result keeps the old pointer.
    let reuse = |last: Option<&Arc<MergedService>>, new: Option<MergedService>| {
        let new = new?;
        Some(
            last.filter(|last| ***last == new)
                .map_or_else(|| Arc::new(new), Arc::clone),
        )
    };

    CatalogService {
        vip,
        merged: reuse(
            last.and_then(|last| last.merged.as_ref()),
            merge(cluster, inputs, false),
        ),
        merged_with_unchecked: reuse(
            last.and_then(|last| last.merged_with_unchecked.as_ref()),
            unchecked.then(|| merge(cluster, inputs, true)).flatten(),
        ),
    }
}

fn merge(
    cluster: &ClusterId,
    inputs: &ServiceInputs,
    with_unchecked: bool,
) -> Option<MergedService> {
    let visible = |export| visible_export(export, cluster, &inputs.own, with_unchecked);
    let exports: Vec<Cow<'_, Export>> = inputs
        .exporters
        .values()
        .map(AsRef::as_ref)
        .filter_map(visible)
        .collect();

    let import = Import::merge(exports.iter().map(AsRef::as_ref))?;
    let exporters = exports.into_iter().map(exporter).collect();
    Some(MergedService { import, exporters })
}

fn visible_export<'a>(
    export: &'a Export,
    cluster: &ClusterId,
    own: &OwnExport,
    with_unchecked: bool,
) -> Option<Cow<'a, Export>> {
    if export.cluster != *cluster {
        return if export.visible_to(cluster) {
            Some(Cow::Borrowed(export))
        } else {
            None
        };
    }

    match own {
        OwnExport::Valid(own) => {
            let first_seen = export.first_seen;
            let generation = export.generation;
            Some(Cow::Owned(Export {
                first_seen,
                generation,
                ..Export::clone(&own.export)
            }))
        }
        OwnExport::Unchecked if with_unchecked => Some(Cow::Borrowed(export)),
        OwnExport::Unchecked | OwnExport::Invalid => None,
    }
}

fn exporter(export: Cow<'_, Export>) -> Exporter {
    let ready = export.ready() > 0;
    let Export {
        cluster,
        ports,
        ip_families,
        endpoints,
        ..
    } = export.into_owned();

    Exporter {
        cluster,
        ports,
        ip_families,
        ready,
        endpoints,
    }
}

fn own_exports(view: &FederationView, local: &LocalView) -> BTreeMap<ServiceId, ExportValidity> {
    let invalid = local.invalid.iter().map(|(id, reason)| {
        let is_exported = local.exports.contains_key(id);
        let validity = if is_exported {
            ExportValidity::OldSettings
        } else {
            ExportValidity::Invalid
        };
        (id.clone(), validity(reason.clone()))
    });

    let valid = local
        .exports
        .keys()
        .map(|id| (id.clone(), ExportValidity::Valid(local.warning(id, view))));
    valid.chain(invalid).collect()
}
