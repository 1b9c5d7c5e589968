//! Summary of all services and clusters, computed once per change of the catalog.

use std::collections::BTreeMap;

use federation_model::{ClusterId, Export, Import, ServiceId, State};

use crate::expiry::{self, KnownCertificate};
use crate::trust::clusters_with_shared_ca;

/// Summary of all services and clusters.
#[derive(Debug, Default)]
pub(crate) struct CatalogSummary {
    /// Sorted by name.
    pub(crate) services: Vec<ServiceSummary>,
    /// The exports of each cluster; clusters without exports are absent.
    pub(crate) clusters_by_id: BTreeMap<ClusterId, ClusterSummary>,
    /// The CAs of clusters and federated trust domains.
    pub(crate) cas: Vec<KnownCertificate>,
    /// The groups of clusters that use the same CA key.
    pub(crate) shared_cas: Vec<Vec<String>>,
}

/// One service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServiceSummary {
    pub(crate) service: ServiceId,
    /// `namespace/name`, for the search.
    pub(crate) text: String,
    pub(crate) ready: u32,
    pub(crate) total: u32,
    /// Whether its exports conflict.
    pub(crate) conflicting: bool,
}

/// The exports of a cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ClusterSummary {
    pub(crate) exports: u32,
    pub(crate) ready: u32,
    pub(crate) total: u32,
}

impl CatalogSummary {
    pub(crate) fn of(state: &State) -> Self {
        let mut catalog = Self {
            cas: expiry::catalog_cas(state),
            shared_cas: clusters_with_shared_ca(state),
            ..Self::default()
        };

        let exports: Vec<&Export> = state.exports().collect();
        for exports_of_service in exports.chunk_by(|a, b| a.service == b.service) {
            for export in exports_of_service {
                let tally = catalog
                    .clusters_by_id
                    .entry(export.cluster.clone())
                    .or_default();
                tally.exports = tally.exports.saturating_add(1);
                tally.ready = tally.ready.saturating_add(export.ready());
                tally.total = tally.total.saturating_add(export.total());
            }

            catalog.services.extend(summary(exports_of_service));
        }

        catalog
    }

    /// Whether any cluster exports this service.
    pub(crate) fn contains(&self, service: &ServiceId) -> bool {
        self.services
            .binary_search_by(|summary| summary.service.cmp(service))
            .is_ok()
    }

    /// Number of services with conflicting exports.
    pub(crate) fn conflict_count(&self) -> usize {
        self.services
            .iter()
            .filter(|summary| summary.conflicting)
            .count()
    }
}

fn summary(exports: &[&Export]) -> Option<ServiceSummary> {
    let service = exports.first()?.service.clone();
    let sum = |count: fn(&Export) -> u32| {
        exports
            .iter()
            .fold(0_u32, |sum, e| sum.saturating_add(count(e)))
    };

    let conflicting = exports.len() > 1
        && Import::merge(exports.iter().copied())
            .is_some_and(|import| !import.conflicts.is_empty());

    Some(ServiceSummary {
        text: service.to_string(),
        ready: sum(Export::ready),
        total: sum(Export::total),
        conflicting,
        service,
    })
}
