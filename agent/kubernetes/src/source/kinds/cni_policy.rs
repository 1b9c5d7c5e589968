//! The network policies of CNIs, by their metadata only.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use agent_objects::{CNI_POLICY_KINDS, Document, Finding, ObjectKey, Resource};

use super::{Insert, WatchedKind};
use crate::source::index::{Index, Touched};

#[derive(Clone, Copy)]
pub(super) struct CniPolicyKind(&'static Resource);

pub(super) static KINDS: LazyLock<Vec<CniPolicyKind>> =
    LazyLock::new(|| CNI_POLICY_KINDS.iter().map(CniPolicyKind).collect());

impl CniPolicyKind {
    fn set(self, key: &ObjectKey, exists: Option<()>, index: &mut Index) -> Touched {
        let all = &mut index.local.tables().cni_policies;
        let title = self.0.title().to_owned();

        let mut own = all.get(&title).cloned().unwrap_or_default();
        own.set(key, exists);
        Touched::local(all.set(&title, Some(own).filter(|own| !own.is_empty())))
    }
}

impl WatchedKind for CniPolicyKind {
    fn resource(&self) -> &Resource {
        self.0
    }

    fn metadata_only(&self) -> bool {
        true
    }

    fn decode(&self, document: &Document<'_>) -> Result<Insert, Finding> {
        let kind = *self;
        let key = document.key().clone();
        Ok(Box::new(move |index| kind.set(&key, Some(()), index)))
    }

    fn remove(&self, key: &ObjectKey, index: &mut Index) -> Touched {
        self.set(key, None, index)
    }

    fn keys(&self, index: &Index) -> BTreeSet<ObjectKey> {
        let own = index.local.objects().cni_policies.get(self.0.title());
        own.iter().flat_map(|own| own.keys()).cloned().collect()
    }

    fn count(&self, index: &Index) -> usize {
        let own = index.local.objects().cni_policies.get(self.0.title());
        own.map_or(0, |own| own.len())
    }
}
