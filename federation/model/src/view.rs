//! The catalog as visible to one cluster. Agents build it from a watch and store it as last known
//! good.

mod admission;
mod enforcement;
mod unpublished;
mod without_servers;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::active_cluster::ActiveCluster;
use crate::bundle::Bundle;
use crate::cluster::Cluster;
use crate::endpoint_list::ExportPatch;
use crate::export::Export;
use crate::history::HistoryPosition;
use crate::ids::{ClusterId, Incarnation, Revision, ServiceId, TimelineId};
use crate::item::{Item, ItemKey};
use crate::operator_state::{OperatorState, SignedOperatorState};
use crate::shared_map::SharedMap;
use crate::trust_domain::TrustDomain;
use crate::vip::Vip;

pub use self::admission::{Admission, Source};
pub use self::enforcement::{EnforcedBundle, Enforcement, ProxyProgress};
pub use self::without_servers::{AgentView, ClusterRecord};

/// All items that one cluster may see at one revision. Consecutive views share unchanged items.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FederationView {
    /// The revision of the view.
    pub revision: Revision,
    /// The incarnation of the federation.
    #[serde(default)]
    pub incarnation: Incarnation,
    /// The timeline of `revision`.
    #[serde(default)]
    pub timeline: TimelineId,
    /// What new servers need if these are lost. Absent until all servers support it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator_state: Option<Arc<SignedOperatorState>>,
    /// Whether an earlier release has saved the view, without fields that it did not know. The
    /// stored key names the newest field of the catalog, so that the views of all earlier releases
    /// lack the key.
    #[serde(rename = "lacks_terminating", default = "lacks_fields")]
    pub lacks_fields: bool,
    /// The addresses of servers that a recovery has replaced, until all agents have followed it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced_servers: Vec<String>,
    pub clusters: SharedMap<ClusterId, Cluster>,
    /// Bundles by trust domain.
    pub bundles: SharedMap<TrustDomain, Bundle>,
    pub vips: SharedMap<ServiceId, Vip>,
    /// Exports by service.
    pub exports: SharedMap<ServiceId, Arc<Exporters>>,
}

fn lacks_fields() -> bool {
    true
}

/// The exports of one service, by exporter.
pub type Exporters = BTreeMap<ClusterId, Arc<Export>>;

impl FederationView {
    pub fn position(&self) -> HistoryPosition {
        HistoryPosition {
            incarnation: self.incarnation,
            timeline: self.timeline,
            revision: self.revision,
        }
    }

    /// The content of the operator state. It is not verified.
    pub fn decode_operator_state(&self) -> Option<OperatorState> {
        OperatorState::from_bytes(&self.operator_state.as_ref()?.payload)
    }

    /// The exports of one service, by exporter.
    pub fn exports_of<'a>(
        &'a self,
        service: &ServiceId,
    ) -> impl Iterator<Item = &'a Export> + use<'a> {
        let exporters = self.exports.get(service).into_iter();
        exporters.flat_map(|all| all.values().map(AsRef::as_ref))
    }

    /// `None` if all exports of the service fail over automatically.
    pub fn active_cluster(&self, service: &ServiceId) -> Option<&ActiveCluster> {
        ActiveCluster::among(self.exports_of(service))
    }

    /// All exports, by service and exporter.
    pub fn all_exports(&self) -> impl Iterator<Item = &Arc<Export>> {
        self.exports
            .values()
            .flat_map(|exporters| exporters.values())
    }

    /// Removes the exports that match `condition`. Their VIPs stay.
    pub fn remove_exports(&mut self, condition: impl Fn(&Export) -> bool) {
        let keys: Vec<ItemKey> = self
            .all_exports()
            .filter(|export| condition(export))
            .map(|export| ItemKey::Export(export.service.clone(), export.cluster.clone()))
            .collect();
        for key in &keys {
            self.remove(key);
        }
    }

    /// Adds or replaces an item.
    pub fn upsert(&mut self, item: Item) {
        match item {
            Item::Cluster(cluster) => {
                self.clusters.insert(cluster.id.clone(), cluster);
            }
            Item::Bundle(bundle) => {
                self.bundles.insert(bundle.trust_domain.clone(), bundle);
            }
            Item::Vip(service, vip) => {
                self.vips.insert(service, vip);
            }
            Item::Export(export) => {
                let exporters = self
                    .exports
                    .get_or_insert_with(&export.service, Arc::default);
                Arc::make_mut(exporters).insert(export.cluster.clone(), export);
            }
        }
    }

    /// Applies a patch. Returns false if the view lacks the export or its list.
    pub fn patch(&mut self, patch: &ExportPatch) -> bool {
        let Export {
            service, cluster, ..
        } = &patch.export;
        let patched = self
            .exports
            .get(service)
            .and_then(|exporters| patch.apply(exporters.get(cluster)?));

        patched
            .map(|export| self.upsert(Item::Export(export.into())))
            .is_some()
    }

    /// Removes an item. Unknown keys are ignored, because a watch can send a removal twice.
    pub fn remove(&mut self, key: &ItemKey) {
        match key {
            ItemKey::Cluster(id) => {
                self.clusters.remove(id);
            }
            ItemKey::Bundle(domain) => {
                self.bundles.remove(domain);
            }
            ItemKey::Vip(service) => {
                self.vips.remove(service);
            }
            ItemKey::Export(service, cluster) => {
                if let Some(exporters) = self.exports.get_mut(service) {
                    let exporters = Arc::make_mut(exporters);
                    exporters.remove(cluster);
                    if exporters.is_empty() {
                        self.exports.remove(service);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
