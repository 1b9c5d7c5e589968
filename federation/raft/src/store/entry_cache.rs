//! Caches the end of the log in memory. Each entry is read once per follower and once to be
//! applied, usually right after it was written; the cache saves decoding it each time.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::types::Entry;

/// Maximum number of encoded bytes in the cache. Followers that lag further read from disk.
const KEPT_BYTES: usize = 4 * 1024 * 1024;

/// The last entries of one log, without gaps. Clones share the cache.
#[derive(Debug, Clone, Default)]
pub(super) struct EntryCache(Arc<Mutex<Ring>>);

#[derive(Debug, Default)]
struct Ring {
    /// Each with its encoded size in bytes.
    entries: VecDeque<(Entry, usize)>,
    bytes: usize,
}

impl EntryCache {
    /// Adds the entry that was appended to the log. `bytes` is its encoded size.
    pub(super) fn push(&self, entry: Entry, bytes: usize) {
        let mut ring = self.ring();
        let next = ring
            .last()
            .is_none_or(|last| last.checked_add(1) == Some(entry.log_id.index));

        if !next {
            ring.clear();
        }

        ring.entries.push_back((entry, bytes));
        ring.bytes = ring.bytes.saturating_add(bytes);

        while ring.bytes > KEPT_BYTES
            && let Some((_, bytes)) = ring.entries.pop_front()
        {
            ring.bytes = ring.bytes.saturating_sub(bytes);
        }
    }

    /// Removes the entries from index `from` on.
    pub(super) fn truncate(&self, from: u64) {
        let mut ring = self.ring();
        while ring.last().is_some_and(|last| last >= from)
            && let Some((_, bytes)) = ring.entries.pop_back()
        {
            ring.bytes = ring.bytes.saturating_sub(bytes);
        }
    }

    /// Removes the entries up to index `upto`.
    pub(super) fn purge(&self, upto: u64) {
        let mut ring = self.ring();
        while ring.first().is_some_and(|first| first <= upto)
            && let Some((_, bytes)) = ring.entries.pop_front()
        {
            ring.bytes = ring.bytes.saturating_sub(bytes);
        }
    }

    /// Returns cached entries of `[start, end)`: as many as fit into `max_bytes`, but at least one.
    /// `None` if `start` is not cached.
    pub(super) fn get(&self, start: u64, end: Option<u64>, max_bytes: usize) -> Option<Vec<Entry>> {
        let ring = self.ring();
        let skip = usize::try_from(start.checked_sub(ring.first()?)?).ok()?;
        let mut size = 0usize;
        let some = ring.entries.iter().skip(skip).take_while(|(entry, bytes)| {
            let first = size == 0;
            size = size.saturating_add(*bytes);
            end.is_none_or(|end| entry.log_id.index < end) && (first || size <= max_bytes)
        });
        let found: Vec<Entry> = some.map(|(entry, _)| entry.clone()).collect();
        if found.is_empty() {
            return None;
        }

        Some(found)
    }

    fn ring(&self) -> MutexGuard<'_, Ring> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Ring {
    fn first(&self) -> Option<u64> {
        self.entries.front().map(|(entry, _)| entry.log_id.index)
    }

    fn last(&self) -> Option<u64> {
        self.entries.back().map(|(entry, _)| entry.log_id.index)
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;
    use proptest::prelude::*;

    use super::*;
    use crate::types::LogId;

    fn entry(index: u64) -> Entry {
        Entry {
            log_id: LogId::new(openraft::CommittedLeaderId::new(1, 1), index),
            payload: EntryPayload::Blank,
        }
    }

    fn indices(found: Option<Vec<Entry>>) -> Option<Vec<u64>> {
        found.map(|entries| entries.iter().map(|entry| entry.log_id.index).collect())
    }

    #[test]
    fn cache_returns_only_contiguous_entries() {
        let cache = EntryCache::default();
        assert_eq!(indices(cache.get(1, None, 100)), None);

        for index in 5..10 {
            cache.push(entry(index), 10);
        }

        assert_eq!(indices(cache.get(4, None, 100)), None);
        assert_eq!(indices(cache.get(5, Some(7), 100)), Some(vec![5, 6]));
        assert_eq!(indices(cache.get(6, None, 25)), Some(vec![6, 7]));
        assert_eq!(indices(cache.get(9, None, 1)), Some(vec![9]));
        assert_eq!(indices(cache.get(10, None, 100)), None);
        assert_eq!(indices(cache.get(7, Some(7), 100)), None);

        cache.purge(5);
        cache.truncate(9);
        assert_eq!(indices(cache.get(5, None, 100)), None);
        assert_eq!(indices(cache.get(6, None, 100)), Some(vec![6, 7, 8]));

        // A gap in the log clears the cache.
        cache.push(entry(20), 10);
        assert_eq!(indices(cache.get(8, None, 100)), None);
        assert_eq!(indices(cache.get(20, None, 100)), Some(vec![20]));
    }

    #[test]
    fn cache_size_is_bounded() {
        let cache = EntryCache::default();
        for index in 1..=10 {
            cache.push(entry(index), KEPT_BYTES / 3);
        }

        assert_eq!(indices(cache.get(7, None, usize::MAX)), None);
        assert_eq!(
            indices(cache.get(8, None, usize::MAX)),
            Some(vec![8, 9, 10])
        );
    }

    proptest! {
        /// After any sequence of changes, the cache returns what the log contains.
        #[test]
        fn cache_matches_the_log(
            steps in proptest::collection::vec((0..3_u8, 0..12_u64, 1..KEPT_BYTES), 1..60),
        ) {
            let cache = EntryCache::default();
            let mut log = VecDeque::new();
            let mut next = 1;
            for (what, back, bytes) in steps {
                match what {
                    0 => {
                        cache.push(entry(next), bytes);
                        log.push_back(next);
                        next += 1;
                    }
                    1 => {
                        let from = next.saturating_sub(back).max(1);
                        cache.truncate(from);
                        log.retain(|index| *index < from);
                        next = next.min(from);
                    }
                    _ => {
                        let upto = next.saturating_sub(back + 1);
                        cache.purge(upto);
                        log.retain(|index| *index > upto);
                    }
                }
                for start in 0..next + 2 {
                    if let Some(found) = indices(cache.get(start, None, usize::MAX)) {
                        let has: Vec<u64> = log.iter().copied().filter(|index| *index >= start).collect();
                        prop_assert_eq!(found, has);
                    }
                }
            }
        }
    }
}
