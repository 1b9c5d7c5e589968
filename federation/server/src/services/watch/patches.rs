//! Caches the messages of patches. Watchers that keep up need the same patch, so it is built once.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use federation_api::federation as wire;
use federation_model::endpoint_list::EndpointKey;
use federation_model::{Export, ExportPatch};
use prost::Message as _;

/// The cache is cleared at this number of patches, or at this size of their encodings.
const MAX_PATCHES: usize = 1_024;
const MAX_BYTES: usize = 1024 * 1024;

/// A new version of an export that a watcher has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ExportChange {
    pub(super) export: Arc<Export>,
    /// The endpoints in which the watcher's version can differ.
    pub(super) endpoints: Vec<EndpointKey>,
}

impl ExportChange {
    /// `None` if the watcher needs the whole export.
    pub(super) fn to_patch(&self) -> Option<ExportPatch> {
        ExportPatch::of(&self.export, self.endpoints.iter().copied())
    }
}

#[derive(Debug, Default)]
pub(super) struct PatchEncoder(Mutex<Cache>);

#[derive(Debug, Default)]
struct Cache {
    patches: HashMap<Key, Cached>,
    bytes: usize,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Key {
    /// The address identifies the version of the export.
    export: usize,
    endpoints: Vec<EndpointKey>,
}

#[derive(Debug)]
struct Cached {
    message: wire::ExportPatch,
    /// Keeps the address from being reused, but does not keep the endpoints in memory.
    _export: Weak<Export>,
}

impl PatchEncoder {
    /// The message for [`ExportChange::to_patch`].
    pub(super) fn encode(&self, change: &ExportChange) -> Option<wire::ExportPatch> {
        let key = Key {
            export: Arc::as_ptr(&change.export).addr(),
            endpoints: change.endpoints.clone(),
        };
        if let Some(cached) = self.lock().patches.get(&key) {
            return Some(cached.message.clone());
        }

        let message = wire::ExportPatch::from(&change.to_patch()?);
        let cached = Cached {
            message: message.clone(),
            _export: Arc::downgrade(&change.export),
        };

        let mut cache = self.lock();
        if cache.patches.len() >= MAX_PATCHES || cache.bytes >= MAX_BYTES {
            *cache = Cache::default();
        }
        cache.bytes += message.encoded_len();
        cache.patches.insert(key, cached);
        Some(message)
    }

    fn lock(&self) -> MutexGuard<'_, Cache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use federation_model::endpoint_list::{EndpointId, EndpointList};
    use federation_model::testing;

    use super::*;

    fn removal(endpoint: u64) -> ExportChange {
        let export = Export {
            endpoint_list: Some(EndpointList::default()),
            ..testing::export("east", "demo/echo")
        };

        ExportChange {
            export: Arc::new(export),
            endpoints: vec![EndpointKey::Listed(EndpointId(endpoint))],
        }
    }

    #[test]
    fn only_watchers_with_the_same_change_share_a_message() {
        let encoder = PatchEncoder::default();
        let change = removal(1);
        for _ in 0..2 {
            assert_eq!(encoder.encode(&change).unwrap().removed, [1]);
        }
        assert_eq!(encoder.lock().patches.len(), 1);

        let lagging = ExportChange {
            endpoints: removal(2).endpoints,
            ..change
        };
        assert_eq!(encoder.encode(&lagging).unwrap().removed, [2]);
    }

    #[test]
    fn cache_size_is_bounded() {
        let encoder = PatchEncoder::default();
        for _ in 0..=MAX_PATCHES {
            encoder.encode(&removal(1));
        }
        assert_eq!(encoder.lock().patches.len(), 1);
    }
}
