//! Stores equal values once.

use std::collections::HashSet;
use std::hash::Hash;
use std::sync::Arc;

/// Holds each distinct value until it is dropped itself.
#[derive(Debug)]
pub(crate) struct Interner<T>(HashSet<Arc<T>>);

impl<T: Eq + Hash> Interner<T> {
    pub(crate) fn new() -> Self {
        Self(HashSet::new())
    }

    /// Returns the same allocation for all equal values.
    pub(crate) fn intern(&mut self, value: T) -> Arc<T> {
        if let Some(known) = self.0.get(&value) {
            return Arc::clone(known);
        }

        let shared = Arc::new(value);
        self.0.insert(Arc::clone(&shared));
        shared
    }
}
