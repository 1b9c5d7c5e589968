//! Kinds that the plan receives as they are decoded: see the recipe in `agent_objects`.

use std::collections::BTreeSet;

use agent_objects::{Document, Finding, ObjectKey, Resource, TableKind};

use super::{Insert, WatchedKind};
use crate::source::index::{Index, Touched};

impl WatchedKind for TableKind {
    fn resource(&self) -> &Resource {
        &self.kind.resource
    }

    fn decode(&self, document: &Document<'_>) -> Result<Insert, Finding> {
        let object = (self.kind.decode)(document)?;
        let key = document.key().clone();
        Ok(Box::new(move |index| {
            Touched::local(object.store(&key, index.local.tables()))
        }))
    }

    fn remove(&self, key: &ObjectKey, index: &mut Index) -> Touched {
        Touched::local((self.remove)(index.local.tables(), key))
    }

    fn keys(&self, index: &Index) -> BTreeSet<ObjectKey> {
        (self.keys)(index.local.objects())
    }

    fn count(&self, index: &Index) -> usize {
        (self.count)(index.local.objects())
    }
}
