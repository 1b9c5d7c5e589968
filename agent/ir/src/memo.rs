//! Caches for pure functions. Comparing inputs is cheap, because an `Arc` of an `Eq` type equals
//! itself by its pointer.

use std::collections::BTreeMap;
use std::sync::Arc;

/// `old` if it equals `new`, so that later comparisons are cheap.
pub fn reuse<T: PartialEq>(old: Option<&Arc<T>>, new: T) -> Arc<T> {
    match old {
        Some(old) if **old == new => Arc::clone(old),
        _ => Arc::new(new),
    }
}

/// The result for the last input.
#[derive(Debug)]
pub struct Memo<I, O>(Option<(I, Arc<O>)>);

impl<I, O> Default for Memo<I, O> {
    fn default() -> Self {
        Self(None)
    }
}

impl<I: PartialEq, O: PartialEq> Memo<I, O> {
    /// Calls `compute` if the input has changed. An unchanged result keeps its pointer.
    pub fn get(&mut self, input: I, compute: impl FnOnce(&I) -> O) -> Arc<O> {
        let output = match self.0.take() {
            Some((last, output)) if last == input => output,
            last => reuse(last.as_ref().map(|(_, old)| old), compute(&input)),
        };
        self.0 = Some((input, Arc::clone(&output)));
        output
    }

    /// The last result.
    pub fn last(&self) -> Option<&Arc<O>> {
        self.0.as_ref().map(|(_, output)| output)
    }
}

/// A [`Memo`] for each entry of a table.
#[derive(Debug)]
pub struct MemoTable<K, I, O>(Vec<(K, Memo<I, O>)>);

impl<K, I, O> Default for MemoTable<K, I, O> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<K: Ord, I: PartialEq, O: PartialEq> MemoTable<K, I, O> {
    /// Replaces all entries, and returns their results. Entries must be sorted by key for results
    /// to be reused.
    pub fn update(
        &mut self,
        entries: impl IntoIterator<Item = (K, I)>,
        compute: impl Fn(&K, &I) -> O,
    ) -> Vec<(&K, &Arc<O>)> {
        let mut before = std::mem::take(&mut self.0).into_iter().peekable();
        for (key, input) in entries {
            while before.next_if(|(old, _)| *old < key).is_some() {}
            let mut memo = before
                .next_if(|(old, _)| *old == key)
                .map(|(_, memo)| memo)
                .unwrap_or_default();
            memo.get(input, |input| compute(&key, input));
            self.0.push((key, memo));
        }

        self.0
            .iter()
            .filter_map(|(key, memo)| Some((key, memo.last()?)))
            .collect()
    }
}

/// Results that are computed on demand, and dropped when their common input changes.
#[derive(Debug)]
pub struct Cache<I, K, O>(Option<I>, BTreeMap<K, Arc<O>>);

/// Above this number of results, a [`Cache`] is emptied. It then loses those of deleted pods.
const MAX_CACHED: usize = 8_192;

impl<I, K, O> Default for Cache<I, K, O> {
    fn default() -> Self {
        Self(None, BTreeMap::new())
    }
}

impl<I: PartialEq, K: Ord, O> Cache<I, K, O> {
    /// Calls `compute` if there is no result for this key and input.
    pub fn get(&mut self, input: I, key: K, compute: impl FnOnce(&K) -> O) -> Arc<O> {
        if self.0.replace(input) != self.0 || self.1.len() > MAX_CACHED {
            self.1.clear();
        }
        Arc::clone(
            self.1
                .entry(key)
                .or_insert_with_key(|key| Arc::new(compute(key))),
        )
    }
}
