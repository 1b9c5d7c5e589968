//! Changes of an export whose size does not depend on the number of its endpoints.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{EndpointId, EndpointList};
use crate::export::Export;

/// A new version of an export, relative to an earlier one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportPatch {
    /// The new version. Its list has only new and changed endpoints.
    pub export: Export,
    /// The endpoints that it no longer has.
    pub removed: BTreeSet<EndpointId>,
}

impl ExportPatch {
    /// The patch from `old` to `new`. `None` unless both list their endpoints.
    pub fn between(old: &Export, new: &Export) -> Option<Self> {
        Self::of(
            new,
            old.endpoint_list
                .as_ref()?
                .changed(new.endpoint_list.as_ref()?),
        )
    }

    /// The patch to `new` from any version that differs at most in the `changed` endpoints. `None` unless `new` lists its endpoints.
    pub fn of(new: &Export, changed: impl IntoIterator<Item = EndpointId>) -> Option<Self> {
        let all = new.endpoint_list.as_ref()?.endpoints();
        let (listed, removed): (BTreeSet<_>, _) =
            changed.into_iter().partition(|id| all.contains_key(id));
        let listed = listed
            .into_iter()
            .filter_map(|id| Some((id, all.get(&id)?.clone())));
        Some(Self {
            export: Export {
                endpoint_list: Some(listed.collect()),
                ..new.clone()
            },
            removed,
        })
    }

    /// The new version. `None` unless `old` lists its endpoints.
    pub fn apply(&self, old: &Export) -> Option<Export> {
        let (old, changed) = (
            old.endpoint_list.as_ref()?,
            self.export.endpoint_list.as_ref()?.endpoints(),
        );
        let is_kept = |id: &EndpointId| !self.removed.contains(id) && !changed.contains_key(id);
        let endpoints = old
            .endpoints()
            .iter()
            .filter(|(id, _)| is_kept(id))
            .chain(changed);
        let list = endpoints
            .map(|(id, endpoint)| (*id, endpoint.clone()))
            .collect();
        Some(Export {
            endpoint_list: Some(list),
            ..self.export.clone()
        })
    }
}

impl EndpointList {
    /// The endpoints that `new` adds, removes or changes.
    pub fn changed(&self, new: &Self) -> Vec<EndpointId> {
        let removed = self.0.keys().filter(|id| !new.0.contains_key(id));
        let changed = new
            .0
            .iter()
            .filter(|(id, endpoint)| self.0.get(id) != Some(endpoint));
        removed.chain(changed.map(|(id, _)| id)).copied().collect()
    }
}
