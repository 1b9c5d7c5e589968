//! A limit of connections that no single owner can use up.
//!
//! The gateway does not end a connection to make room for another. Instead, the last tenth of the
//! limit is only for owners that have fewer connections than there are free permits.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The permits of one limit. Clones share them.
#[derive(Debug, Clone)]
pub struct Permits(Arc<Mutex<Usage>>);

#[derive(Debug)]
struct Usage {
    available: usize,
    reserved: usize,
    /// By the hash of the owner, which keeps a permit small. The hash has a random key.
    held: HashMap<u64, usize>,
}

/// Counts a connection until it is dropped.
#[derive(Debug)]
pub struct Permit {
    permits: Permits,
    owner: u64,
}

impl Permits {
    /// Admits at most `max` connections at the same time.
    pub fn new(max: usize) -> Self {
        Self(Arc::new(Mutex::new(Usage {
            available: max,
            reserved: max / 10,
            held: HashMap::new(),
        })))
    }

    /// `None` if there is no permit for `owner`, which is a source address or the trust domain of a
    /// cluster.
    pub fn try_acquire(&self, owner: impl Hash) -> Option<Permit> {
        let mut usage = self.lock();
        let owner = usage.held.hasher().hash_one(owner);
        if !usage.has_room(owner) {
            return None;
        }

        usage.available -= 1;
        *usage.held.entry(owner).or_default() += 1;
        Some(Permit {
            permits: self.clone(),
            owner,
        })
    }

    /// Whether `owner` would get a permit now.
    pub fn has_room(&self, owner: impl Hash) -> bool {
        let usage = self.lock();
        usage.has_room(usage.held.hasher().hash_one(owner))
    }

    /// The number of free permits.
    pub fn available_permits(&self) -> usize {
        self.lock().available
    }

    fn lock(&self) -> MutexGuard<'_, Usage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Usage {
    fn has_room(&self, owner: u64) -> bool {
        self.available
            > self
                .reserved
                .min(self.held.get(&owner).copied().unwrap_or_default())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut usage = self.permits.lock();
        usage.available += 1;
        match usage.held.get_mut(&self.owner) {
            Some(held) if *held > 1 => *held -= 1,
            _ => drop(usage.held.remove(&self.owner)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_owner_leaves_permits_for_the_next() {
        let permits = Permits::new(1_000);
        let take_all =
            |owner| std::iter::from_fn(|| permits.try_acquire(owner)).collect::<Vec<_>>();
        let held = ["a", "b", "c", "a"].map(take_all);
        assert_eq!(held.each_ref().map(Vec::len), [900, 50, 25, 0]);

        drop(held);
        assert_eq!(
            (permits.available_permits(), permits.lock().held.len()),
            (1_000, 0)
        );
    }
}
