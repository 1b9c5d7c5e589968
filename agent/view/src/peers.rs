//! The clusters whose part of the catalog is outdated, and the records that replace it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use federation_model::command::Registration;
use federation_model::view::ClusterRecord;
use federation_model::{ClusterId, Export, FederationView, OperatorState, ServiceId};
use serde::{Deserialize, Serialize};

/// How long the record of a cluster still counts after the servers are back. Its agent needs that
/// time to publish.
const GRACE: Duration = Duration::from_secs(10);

/// What the agent of another cluster has recently sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    pub record: Arc<ClusterRecord>,
    /// Only if its signature is valid.
    pub operator_state: Option<Arc<OperatorState>>,
}

#[derive(Debug, Default)]
pub(crate) struct Peers {
    /// Can include the local cluster. In a grace period, the value is the uptime at its end.
    outdated: BTreeMap<ClusterId, Option<Duration>>,
    /// The last record of each outdated cluster, also if it no longer answers.
    pub(crate) records: BTreeMap<ClusterId, Arc<ClusterRecord>>,
}

/// The stored form of [`Peers`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedPeers {
    outdated: BTreeSet<ClusterId>,
    records: Vec<SavedRecord>,
}

/// Has only the exports that differ from the catalog, so that an outage does not double the stored
/// state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct SavedRecord {
    registration: Registration,
    changed: Vec<Arc<Export>>,
    withdrawn: BTreeSet<ServiceId>,
}

impl Peers {
    pub(crate) fn is_outdated(&self, cluster: &ClusterId) -> bool {
        self.outdated.contains_key(cluster)
    }

    pub(crate) fn outdated(&self) -> impl Iterator<Item = &ClusterId> {
        self.outdated.keys()
    }

    pub(crate) fn next_grace_end(&self) -> Option<Duration> {
        self.outdated.values().flatten().min().copied()
    }

    pub(crate) fn update_outdated(
        &mut self,
        catalog: &FederationView,
        local: &ClusterId,
        is_disconnected: bool,
        uptime: Duration,
    ) {
        let before = std::mem::take(&mut self.outdated);

        for cluster in catalog.clusters.values() {
            // While this agent reaches the servers, it publishes its own exports at once.
            let is_silent = !cluster.lease.is_held() || cluster.awaits_agent;
            if is_disconnected || (is_silent && cluster.id != *local) {
                self.outdated.insert(cluster.id.clone(), None);
            } else if let Some(grace) = before.get(&cluster.id) {
                let until = grace.unwrap_or(uptime + GRACE);
                if uptime < until {
                    self.outdated.insert(cluster.id.clone(), Some(until));
                }
            }
        }
    }

    pub(crate) fn update_records(&mut self, answers: &BTreeMap<ClusterId, Answer>) {
        for (cluster, answer) in answers {
            self.records
                .insert(cluster.clone(), Arc::clone(&answer.record));
        }
        self.records
            .retain(|cluster, _| self.outdated.contains_key(cluster));
    }

    /// Takes the exports from `view`, which has admitted them and knows their ages and ramp-ups.
    pub(crate) fn save(&self, catalog: &FederationView, view: &FederationView) -> SavedPeers {
        let mut records = BTreeMap::new();
        for (cluster, record) in &self.records {
            records.insert(
                cluster,
                SavedRecord {
                    registration: record.registration.clone(),
                    changed: Vec::new(),
                    withdrawn: BTreeSet::new(),
                },
            );
        }

        for service in view.exports.changed_keys(&catalog.exports) {
            for (cluster, saved) in &mut records {
                match (
                    catalog.export(service, cluster),
                    view.export(service, cluster),
                ) {
                    (stored, Some(export)) if stored != Some(export) => {
                        saved.changed.push(Arc::clone(export))
                    }
                    (Some(_), None) => {
                        saved.withdrawn.insert(service.clone());
                    }
                    _ => {}
                }
            }
        }

        SavedPeers {
            outdated: self.outdated().cloned().collect(),
            records: records.into_values().collect(),
        }
    }

    pub(crate) fn restore(saved: SavedPeers, catalog: &FederationView) -> Self {
        let mut records = BTreeMap::new();
        for record in saved.records {
            let cluster = record.registration.cluster.clone();
            let stored = catalog
                .exports
                .values()
                .filter_map(|exporters| exporters.get(&cluster));
            let kept = stored.filter(|export| !record.withdrawn.contains(&export.service));
            let exports = kept
                .cloned()
                .chain(record.changed)
                .map(|export| (export.service.clone(), export))
                .collect();

            records.insert(
                cluster,
                Arc::new(ClusterRecord {
                    registration: record.registration,
                    exports,
                    claims: BTreeMap::new(),
                }),
            );
        }

        Self {
            outdated: saved.outdated.into_iter().map(|id| (id, None)).collect(),
            records,
        }
    }
}
