//! A fair order for lists that are cut at a limit.

use std::collections::BTreeMap;

/// The first item of each owner, then the second one of each, and so on. Items of one turn keep
/// their order.
pub fn take_turns<O: Ord, T>(items: impl IntoIterator<Item = (O, T)>) -> impl Iterator<Item = T> {
    let mut counts: BTreeMap<O, usize> = BTreeMap::new();
    let mut turns = Vec::new();
    for (owner, item) in items {
        let count = counts.entry(owner).or_default();
        *count += 1;
        turns.push((*count, item));
    }

    turns.sort_by_key(|(turn, _)| *turn);
    turns.into_iter().map(|(_, item)| item)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owner_with_many_items_delays_no_other_owner() {
        let items = [('a', 1), ('a', 2), ('a', 3), ('c', 4), ('b', 5), ('b', 6)];
        assert_eq!(Vec::from_iter(take_turns(items)), [1, 4, 5, 2, 6, 3]);
    }
}
