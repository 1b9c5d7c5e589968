//! Manual failover: each export repeats the latest claim that its cluster has seen. So a cluster
//! that returns with an old term does not become active again, even if the export of its successor
//! is gone.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::active_cluster::ActiveCluster;
use federation_model::{FederationView, ServiceId};

use crate::LocalView;

/// The latest claim for each export of this cluster that fails over manually.
#[derive(Debug, Default)]
pub struct ActiveClusters(BTreeMap<ServiceId, ActiveCluster>);

impl ActiveClusters {
    /// Whether `view` has a claim that the last result of [`Self::apply`] lacks.
    pub fn is_outdated(&self, view: &FederationView) -> bool {
        self.0
            .iter()
            .any(|(service, known)| latest(known, service, view) != known)
    }

    /// Replaces the claims from the annotations with the latest ones.
    pub fn apply(&mut self, local: &mut LocalView, view: &FederationView) {
        let before = std::mem::take(&mut self.0);

        for (service, own) in &mut local.exports {
            let Some(annotated) = &own.export.active else {
                continue;
            };

            let known = before
                .get(service)
                .filter(|known| known.term >= annotated.term);
            let claim = latest(known.unwrap_or(annotated), service, view).clone();
            if claim != *annotated {
                Arc::make_mut(&mut Arc::make_mut(own).export).active = Some(claim.clone());
            }
            self.0.insert(service.clone(), claim);
        }
    }
}

/// Among equal terms, the view decides, because it is the same in all clusters.
fn latest<'a>(
    known: &'a ActiveCluster,
    service: &ServiceId,
    view: &'a FederationView,
) -> &'a ActiveCluster {
    let exports = view
        .exports
        .get(service)
        .into_iter()
        .flat_map(|all| all.values());

    ActiveCluster::among(exports.map(AsRef::as_ref))
        .filter(|seen| seen.term >= known.term)
        .unwrap_or(known)
}
