//! What the agent remembers about a Service after the objects that showed it are gone.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::{Namespace, ServiceId, SharedMap};
use serde::{Deserialize, Serialize};

use super::Sign;
use crate::serialize::pairs;

/// Maximum size of the records of Services that no longer exist, in bytes. They are part of the
/// agent's stored state, which must fit into its Secrets.
pub(super) const MAX_DELETED_BYTES: usize = 1024 * 1024;
/// The approximate size of a record without annotations, in bytes.
const RECORD_BYTES: usize = 100;

/// A record outlasts its Service and its namespace, because both can be created again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceHistory {
    #[serde(with = "pairs")]
    records: SharedMap<ServiceId, Arc<Record>>,
    /// The number of the latest change.
    sequence: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    /// The last sign. It stays until the Service has a ready pod and no sign.
    sign: Option<Sign>,
    /// The annotations of a deleted ServiceExport, until the next export exists.
    export_annotations: BTreeMap<String, String>,
    /// The number of its last change.
    sequence: u64,
}

impl ServiceHistory {
    pub(super) fn sign(&self, id: &ServiceId) -> Option<Sign> {
        self.records.get(id)?.sign
    }

    /// The Services of a namespace that have or had a sign.
    pub(super) fn with_sign(&self, namespace: &str) -> impl Iterator<Item = &ServiceId> {
        let records = self
            .records
            .group(move |id| id.namespace.as_str().cmp(namespace));
        records.filter_map(|(id, record)| record.sign.and(Some(id)))
    }

    pub(super) fn export_annotations(&self, id: &ServiceId) -> BTreeMap<String, String> {
        let record = self.records.get(id);
        record.map_or_else(BTreeMap::new, |it| it.export_annotations.clone())
    }

    pub(super) fn set_sign(&mut self, id: &ServiceId, sign: Option<Sign>) {
        self.set(id, sign, self.export_annotations(id));
    }

    pub(super) fn set_export_annotations(
        &mut self,
        id: &ServiceId,
        annotations: BTreeMap<String, String>,
    ) {
        self.set(id, self.sign(id), annotations);
    }

    fn set(&mut self, id: &ServiceId, sign: Option<Sign>, annotations: BTreeMap<String, String>) {
        if sign == self.sign(id) && annotations == self.export_annotations(id) {
            return;
        }

        self.sequence = self.sequence.saturating_add(1);
        if sign.is_none() && annotations.is_empty() {
            self.records.remove(id);
            return;
        }

        let record = Record {
            sign,
            export_annotations: annotations,
            sequence: self.sequence,
        };
        self.records.insert(id.clone(), Arc::new(record));
    }

    /// Keeps the records of deleted Services within [`MAX_DELETED_BYTES`]. The namespace with the
    /// largest share loses its oldest record first, so it cannot displace the records of another.
    pub(super) fn trim(&mut self, exists: impl Fn(&ServiceId) -> bool) {
        let mut shares: BTreeMap<Namespace, Share> = BTreeMap::new();
        for (id, record) in self.records.iter().filter(|(id, _)| !exists(id)) {
            let share = shares.entry(id.namespace.clone()).or_default();
            share.bytes += record.bytes();
            share.by_age.insert(record.sequence, id.clone());
        }

        let mut total: usize = shares.values().map(|share| share.bytes).sum();
        while total > MAX_DELETED_BYTES
            && let Some(largest) = shares.values_mut().max_by_key(|share| share.bytes)
            && let Some((_, id)) = largest.by_age.pop_first()
            && let Some(record) = self.records.remove(&id)
        {
            largest.bytes -= record.bytes();
            total -= record.bytes();
        }
    }
}

/// The records of the deleted Services of one namespace.
#[derive(Default)]
struct Share {
    bytes: usize,
    by_age: BTreeMap<u64, ServiceId>,
}

impl Record {
    fn bytes(&self) -> usize {
        let annotations = self.export_annotations.iter();
        let text: usize = annotations
            .map(|(key, value)| key.len() + value.len())
            .sum();
        RECORD_BYTES + text
    }
}
