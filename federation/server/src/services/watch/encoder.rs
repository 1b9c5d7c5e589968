//! Caches encoded catalog entries, so that each is encoded once for all watchers.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use federation_api::convert::item::encoded;
use federation_model::{Item, ItemKey};
use prost::bytes::Bytes;

/// The cache is cleared when its encodings exceed this size.
const MAX_BYTES: usize = 64 * 1024 * 1024;
/// The cache holds its entries, also those that the catalog has deleted. So it looks for those when
/// it has grown fourfold, from this number on.
const MIN_SWEEP: usize = 256;

/// Encoded entries by key.
#[derive(Debug, Default)]
pub(super) struct Encoder {
    cache: Mutex<Cache>,
}

#[derive(Debug, Default)]
struct Cache {
    encoded: HashMap<ItemKey, (Item, Bytes)>,
    bytes: usize,
    /// The number of entries after the last sweep.
    swept: usize,
}

impl Cache {
    /// Removes the exports that only the cache holds. Other entries are cheap to encode, and the
    /// cache cannot tell whether they exist.
    fn sweep(&mut self) {
        self.encoded.retain(
            |_, (item, _)| matches!(item, Item::Export(export) if Arc::strong_count(export) > 1),
        );
        self.bytes = self.encoded.values().map(|(_, bytes)| bytes.len()).sum();
        self.swept = self.encoded.len();
        self.encoded.shrink_to(4 * self.swept);
    }
}

impl Encoder {
    /// Returns the encoding of `item`.
    pub(super) fn item(&self, item: &Item) -> Bytes {
        let key = item.key();
        if let Some((cached_item, bytes)) = self.lock().encoded.get(&key)
            && same_encoding(cached_item, item)
        {
            return bytes.clone();
        }

        // Encoded without the lock; two threads that do this at once get equal bytes.
        let bytes = encoded(item);
        let mut cache = self.lock();
        if cache.encoded.len() >= MIN_SWEEP.max(4 * cache.swept) {
            cache.sweep();
        }
        if cache.bytes.saturating_add(bytes.len()) > MAX_BYTES {
            *cache = Cache::default();
        }

        cache.bytes += bytes.len();
        if let Some((_, old)) = cache.encoded.insert(key, (item.clone(), bytes.clone())) {
            cache.bytes = cache.bytes.saturating_sub(old.len());
        }

        bytes
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether two entries of the same key have the same encoding. Exports are shared, so their
/// pointers are compared.
fn same_encoding(one: &Item, other: &Item) -> bool {
    match (one, other) {
        (Item::Export(one), Item::Export(other)) => Arc::ptr_eq(one, other),
        (one, other) => one == other,
    }
}

#[cfg(test)]
mod tests {
    use federation_api::convert::item::decoded;
    use federation_model::testing;
    use federation_model::{Cluster, Lease, UnixMillis};

    use super::*;

    fn cluster(at: u64) -> Item {
        Item::Cluster(Cluster {
            lease: Lease::Expired { at: UnixMillis(at) },
            ..testing::cluster("east")
        })
    }

    #[test]
    fn an_entry_is_encoded_once_until_it_changes() {
        let encoder = Encoder::default();
        let first = encoder.item(&cluster(1));
        assert_eq!(decoded(first.clone()), Ok(Some(cluster(1))));
        assert_eq!(encoder.item(&cluster(1)).as_ptr(), first.as_ptr());
        let second = encoder.item(&cluster(2));
        assert_eq!(decoded(second.clone()), Ok(Some(cluster(2))));
        assert_eq!(encoder.lock().bytes, second.len());
    }

    #[test]
    fn cache_size_is_bounded() {
        let encoder = Encoder::default();
        encoder.lock().bytes = MAX_BYTES;
        let only = encoder.item(&cluster(1));
        let cache = encoder.lock();
        assert_eq!((cache.bytes, cache.encoded.len()), (only.len(), 1));
    }

    #[test]
    fn deleted_exports_leave_the_cache() {
        let export = |name: &str| Item::Export(Arc::new(testing::export("east", name)));
        let encoder = Encoder::default();
        let lasting = export("demo/lasting");
        let first = encoder.item(&lasting);

        for number in 0..10 * MIN_SWEEP {
            encoder.item(&export(&format!("demo/preview-{number}")));
        }

        assert!(encoder.lock().encoded.len() <= MIN_SWEEP);
        assert_eq!(encoder.item(&lasting).as_ptr(), first.as_ptr());
    }
}
