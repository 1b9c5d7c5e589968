//! Entries with owners, for bounded pools that evict from the owner with the most entries. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Identifies an entry. Older entries have lower ids.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId(u64);

/// Values by owner and age. The caller decides when the pool is full.
#[derive(Debug)]
pub struct FairPool<O, V> {
    entries: BTreeMap<EntryId, (O, V)>,
    owners: BTreeMap<O, BTreeSet<EntryId>>,
    /// The number of entries and the oldest entry of each owner.
    ranks: BTreeSet<(usize, Reverse<EntryId>)>,
    next: EntryId,
}

impl<O, V> Default for FairPool<O, V> {
    fn default() -> Self {
        Self {
            entries: BTreeMap::new(),
            owners: BTreeMap::new(),
            ranks: BTreeSet::new(),
            next: EntryId(0),
        }
    }
}

impl<O: Ord + Clone, V> FairPool<O, V> {
    /// Number of entries of all owners.
    pub fn total(&self) -> usize {
        self.entries.len()
    }

    /// Number of entries of `owner`.
    pub fn count(&self, owner: &O) -> usize {
        self.owners.get(owner).map_or(0, BTreeSet::len)
    }

    /// All entries, the oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (EntryId, &V)> {
        self.entries.iter().map(|(id, (_, value))| (*id, value))
    }

    /// The owner with the most entries. Among equal owners, the owner with the oldest entry.
    pub fn largest_owner(&self) -> Option<&O> {
        let (_, Reverse(oldest)) = self.ranks.last()?;
        self.entries.get(oldest).map(|(owner, _)| owner)
    }

    /// The entries of `owner`, the oldest first.
    pub fn owned_by(&self, owner: &O) -> impl Iterator<Item = (EntryId, &V)> {
        let ids = self.owners.get(owner).into_iter().flatten();
        ids.filter_map(|id| self.entries.get(id).map(|(_, value)| (*id, value)))
    }

    /// Adds the newest entry.
    pub fn insert(&mut self, owner: O, value: V) -> EntryId {
        let id = self.next;
        self.next = EntryId(id.0.wrapping_add(1));
        self.update(&owner, |ids| ids.insert(id));
        self.entries.insert(id, (owner, value));
        id
    }

    /// Removes an entry, if it exists.
    pub fn remove(&mut self, id: EntryId) -> Option<(O, V)> {
        let (owner, value) = self.entries.remove(&id)?;
        self.update(&owner, |ids| ids.remove(&id));
        Some((owner, value))
    }

    fn update(&mut self, owner: &O, change: impl FnOnce(&mut BTreeSet<EntryId>) -> bool) {
        let mut ids = self.owners.remove(owner).unwrap_or_default();
        if let Some(oldest) = ids.first() {
            self.ranks.remove(&(ids.len(), Reverse(*oldest)));
        }

        change(&mut ids);
        if let Some(oldest) = ids.first() {
            self.ranks.insert((ids.len(), Reverse(*oldest)));
            self.owners.insert(owner.clone(), ids);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pool_ranks_owners_by_size_then_by_age() {
        let mut pool = FairPool::default();
        for (value, owner) in ['b', 'a', 'c', 'c', 'a', 'c'].into_iter().enumerate() {
            pool.insert(owner, value);
        }

        let mut evicted = Vec::new();
        while let Some(owner) = pool.largest_owner() {
            let (id, _) = pool.owned_by(owner).next().unwrap();
            evicted.push(pool.remove(id).unwrap());
            assert_eq!(pool.remove(id), None);
        }

        assert_eq!(
            evicted,
            [('c', 2), ('a', 1), ('c', 3), ('b', 0), ('a', 4), ('c', 5)]
        );
        assert!(pool.owners.is_empty() && pool.total() == 0);
    }
}
