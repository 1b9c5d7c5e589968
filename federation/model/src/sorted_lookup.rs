//! Looks up many sorted keys in one pass over a sorted map, instead of one search per key.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::iter::Peekable;

/// A cursor over the pairs of a sorted map.
pub struct SortedLookup<I: Iterator>(Peekable<I>);

impl<I: Iterator> fmt::Debug for SortedLookup<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SortedLookup").finish_non_exhaustive()
    }
}

impl<K, V, I: Iterator<Item = (K, V)>> SortedLookup<I> {
    /// Starts at the first pair. `pairs` must be sorted by key, as a map or a reference to one is.
    pub fn new(pairs: impl IntoIterator<IntoIter = I>) -> Self {
        Self(pairs.into_iter().peekable())
    }

    /// The value of `key`. Call it with ascending keys, each at most once: the cursor never moves
    /// back.
    pub fn take<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        loop {
            match self.0.peek()?.0.borrow().cmp(key) {
                Ordering::Less => drop(self.0.next()),
                Ordering::Equal => return self.0.next().map(|(_, value)| value),
                Ordering::Greater => return None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn lookup_finds_what_the_map_contains(map: BTreeMap<u8, u8>, keys: BTreeSet<u8>) {
            let mut lookup = SortedLookup::new(&map);
            for key in &keys {
                prop_assert_eq!(lookup.take(key), map.get(key));
            }
        }
    }
}
