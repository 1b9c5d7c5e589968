//! Changes of an export whose size does not depend on the number of its endpoints.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{EndpointId, EndpointList};
use crate::endpoint::Endpoint;
use crate::export::Export;

/// What a patch can replace in an export.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum EndpointKey {
    /// An entry of the endpoint list.
    Listed(EndpointId),
    /// All headless endpoints with this address.
    Address(IpAddr),
}

/// A new version of an export, relative to an earlier one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportPatch {
    /// The new version. Its list has only new and changed endpoints.
    pub export: Export,
    /// The listed endpoints that it no longer has.
    pub removed: BTreeSet<EndpointId>,
    /// If set, the headless endpoints of `export` replace only the endpoints with these addresses.
    /// Otherwise, they replace all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_addresses: Option<BTreeSet<IpAddr>>,
}

impl ExportPatch {
    /// The patch from `old` to `new`. `None` if the receiver needs the whole export.
    pub fn between(old: &Export, new: &Export) -> Option<Self> {
        Self::of(new, old.changed_endpoints(new)?)
    }

    /// The patch to `new` from any version that differs at most in the `changed` endpoints. `None`
    /// if the receiver needs the whole export.
    pub fn of(new: &Export, changed: impl IntoIterator<Item = EndpointKey>) -> Option<Self> {
        let mut ids = BTreeSet::new();
        let mut addresses = BTreeSet::new();
        for key in changed {
            match key {
                EndpointKey::Listed(id) => ids.insert(id),
                EndpointKey::Address(address) => addresses.insert(address),
            };
        }

        // A patch names each address twice, so it could exceed the size limit of an export if most
        // addresses change.
        let patches_addresses =
            addresses.len() < new.endpoints.len() / 2 && new.endpoints.is_sorted();
        if !patches_addresses && new.endpoint_list.is_none() {
            return None;
        }

        let mut export = new.clone();
        if let Some(list) = &new.endpoint_list {
            let all = list.endpoints();
            export.endpoint_list = Some(
                ids.iter()
                    .filter_map(|id| Some((*id, all.get(id)?.clone())))
                    .collect(),
            );
            ids.retain(|id| !all.contains_key(id));
        }
        if patches_addresses {
            export
                .endpoints
                .retain(|endpoint| addresses.contains(&endpoint.address));
            export.endpoints.shrink_to_fit();
        }
        Some(Self {
            export,
            removed: ids,
            changed_addresses: patches_addresses.then_some(addresses),
        })
    }

    /// The new version. `None` if the patch changes an endpoint list that `old` lacks.
    pub fn apply(&self, old: &Export) -> Option<Export> {
        let mut new = self.export.clone();
        if let Some(changed) = &self.export.endpoint_list {
            let list = old.endpoint_list.as_ref()?;
            new.endpoint_list = Some(list.patched(changed, &self.removed));
        }

        if let Some(changed) = &self.changed_addresses {
            let kept = old
                .endpoints
                .iter()
                .filter(|endpoint| !changed.contains(&endpoint.address));
            new.endpoints.reserve_exact(old.endpoints.len());
            new.endpoints.extend(kept.cloned());
            new.endpoints.sort();
        }
        Some(new)
    }
}

impl Export {
    /// Whether the export has individual endpoints, which a patch can leave out.
    pub fn is_patchable(&self) -> bool {
        self.endpoint_list.is_some() || !self.endpoints.is_empty()
    }

    /// The endpoints that `new` adds, removes or changes. `None` if no patch leads to `new`.
    pub(crate) fn changed_endpoints(&self, new: &Self) -> Option<Vec<EndpointKey>> {
        let ids = match (&self.endpoint_list, &new.endpoint_list) {
            (Some(old), Some(new)) => old.changed(new),
            (None, None) if self.is_patchable() => Vec::new(),
            _ => return None,
        };

        let addresses = changed_addresses(&self.endpoints, &new.endpoints);
        Some(
            ids.into_iter()
                .map(EndpointKey::Listed)
                .chain(addresses.into_iter().map(EndpointKey::Address))
                .collect(),
        )
    }
}

/// The addresses of the endpoints that only one list has. Unsorted lists also yield unchanged
/// addresses, which does no harm.
fn changed_addresses(old: &[Endpoint], new: &[Endpoint]) -> BTreeSet<IpAddr> {
    let mut old = old.iter().peekable();
    let mut new = new.iter().peekable();
    let mut changed = Vec::new();

    while let (Some(before), Some(after)) = (old.peek(), new.peek()) {
        match before.cmp(after) {
            Ordering::Less => changed.extend(old.next()),
            Ordering::Greater => changed.extend(new.next()),
            Ordering::Equal => {
                old.next();
                new.next();
            }
        }
    }

    changed
        .into_iter()
        .chain(old)
        .chain(new)
        .map(|endpoint| endpoint.address)
        .collect()
}

impl EndpointList {
    /// A copy without the `removed` endpoints, and with the `changed` ones.
    fn patched(&self, changed: &Self, removed: &BTreeSet<EndpointId>) -> Self {
        let mut endpoints = BTreeMap::clone(&self.0);
        for id in removed {
            endpoints.remove(id);
        }

        // Most changes keep the class of the endpoint, and need no search for it.
        let mut has_other_class = false;
        for (id, endpoint) in changed.endpoints() {
            let mut endpoint = endpoint.clone();
            match self.0.get(id) {
                Some(old) if old.class == endpoint.class => endpoint.class = Arc::clone(&old.class),
                _ => has_other_class = true,
            }
            endpoints.insert(*id, endpoint);
        }

        if has_other_class {
            endpoints.into_iter().collect()
        } else {
            Self(Arc::new(endpoints))
        }
    }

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
