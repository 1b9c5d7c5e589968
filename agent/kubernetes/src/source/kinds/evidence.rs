//! Workloads, webhooks and APIServices: only whether they show that a Service has state or a local
//! role.

use std::collections::BTreeSet;

use agent_objects::service_labels::evidence::{self, Evidence};
use agent_objects::{Document, Finding, ObjectKey, Resource};

use super::{Insert, WatchedKind};
use crate::source::index::{Index, Touched};

pub(in crate::source) struct EvidenceKind(&'static Resource);

/// Pods are evidence too, and have a kind of their own.
pub(super) static EVIDENCE_KINDS: [EvidenceKind; 5] = [
    EvidenceKind(&evidence::STATEFUL_SET),
    EvidenceKind(&evidence::DEPLOYMENT),
    EvidenceKind(&evidence::VALIDATING_WEBHOOKS),
    EvidenceKind(&evidence::MUTATING_WEBHOOKS),
    EvidenceKind(&evidence::API_SERVICE),
];

impl WatchedKind for EvidenceKind {
    fn resource(&self) -> &Resource {
        self.0
    }

    fn is_local(&self) -> bool {
        false
    }

    fn decode(&self, document: &Document<'_>) -> Result<Insert, Finding> {
        let kind = self.0;
        let key = document.key().clone();
        let evidence = Evidence::decode(kind, document)?;

        Ok(Box::new(move |index| {
            index.labels.inventory.set_evidence(kind, &key, evidence);
            Touched::default()
        }))
    }

    fn remove(&self, key: &ObjectKey, index: &mut Index) -> Touched {
        index.labels.inventory.set_evidence(self.0, key, None);
        Touched::default()
    }

    fn keys(&self, index: &Index) -> BTreeSet<ObjectKey> {
        let keys = index.labels.inventory.objects_with_sign(self.0);
        keys.cloned().collect()
    }

    fn count(&self, index: &Index) -> usize {
        index.labels.inventory.objects_with_sign(self.0).count()
    }
}
