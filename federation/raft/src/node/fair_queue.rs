//! A queue in which origins take turns, so that none of them delays the others.

use std::collections::{BTreeMap, VecDeque};

use federation_model::{ClusterId, Command};
use serde::{Deserialize, Serialize};

/// Maximum number of items of one origin.
const MAX_PER_ORIGIN: usize = 1_024;

/// The origin of a proposal.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Origin {
    /// The agent of this cluster.
    Cluster(ClusterId),
    /// Operators, joining agents and the servers themselves.
    Others,
}

impl Origin {
    /// The origin of `commands`. Commands of one proposal have the same origin.
    pub(crate) fn of(commands: &[Command]) -> Self {
        commands
            .iter()
            .find_map(Command::agent_of)
            .map_or(Self::Others, |cluster| Self::Cluster(cluster.clone()))
    }
}

/// Waiting items by origin.
#[derive(Debug)]
pub(super) struct FairQueue<T> {
    /// None of them is empty.
    queues: BTreeMap<Origin, VecDeque<T>>,
    /// The origins of all queues in the order of their turns.
    order: VecDeque<Origin>,
    len: usize,
}

/// Limits for a group of items, in bytes. A single item may exceed them.
#[derive(Debug, Clone, Copy)]
pub(super) struct SizeLimits {
    /// All items of the group.
    pub(super) total: usize,
    /// The items of one origin.
    pub(super) per_origin: usize,
}

impl<T> FairQueue<T> {
    pub(super) fn new() -> Self {
        Self {
            queues: BTreeMap::new(),
            order: VecDeque::new(),
            len: 0,
        }
    }

    /// Number of waiting items.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Adds `item` to the queue of `origin`. Returns it if that queue is full.
    pub(super) fn push(&mut self, origin: Origin, item: T) -> Result<(), T> {
        match self.queues.get_mut(&origin) {
            Some(queue) if queue.len() >= MAX_PER_ORIGIN => return Err(item),
            Some(queue) => queue.push_back(item),
            None => {
                self.order.push_back(origin.clone());
                self.queues.insert(origin, VecDeque::from([item]));
            }
        }

        self.len += 1;
        Ok(())
    }

    /// Takes the next group: one item of each queue in turn, repeatedly, up to `limits`. Queues
    /// that have reached their limit, or for which `may_take` is false, keep their order behind the
    /// others.
    pub(super) fn take(
        &mut self,
        limits: SizeLimits,
        size: impl Fn(&T) -> usize,
        may_take: impl Fn(&Origin) -> bool,
    ) -> Vec<(Origin, T)> {
        let mut group = Vec::new();
        let mut bytes = 0usize;
        let mut shares: BTreeMap<Origin, usize> = BTreeMap::new();
        let mut skipped = VecDeque::new();

        while let Some(origin) = self.order.pop_front() {
            let Some(queue) = self.queues.get_mut(&origin) else {
                continue;
            };
            let Some(next) = queue.front().map(&size) else {
                continue;
            };

            let share = shares.get(&origin).map(|share| share.saturating_add(next));
            if share.is_some_and(|share| share > limits.per_origin) || !may_take(&origin) {
                skipped.push_back(origin);
                continue;
            }

            if !group.is_empty() && bytes.saturating_add(next) > limits.total {
                self.order.push_front(origin);
                break;
            }

            bytes = bytes.saturating_add(next);
            shares.insert(origin.clone(), share.unwrap_or(next));
            group.extend(queue.pop_front().map(|item| (origin.clone(), item)));

            if queue.is_empty() {
                self.queues.remove(&origin);
            } else {
                self.order.push_back(origin);
            }
        }

        self.order.append(&mut skipped);
        self.len = self.len.saturating_sub(group.len());
        group
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn origin(name: &str) -> Origin {
        Origin::Cluster(name.parse().unwrap())
    }

    /// Takes items of the form (name, size) and returns their names.
    fn take(queue: &mut FairQueue<(u32, usize)>, total: usize, per_origin: usize) -> Vec<u32> {
        let group = queue.take(
            SizeLimits { total, per_origin },
            |(_, size)| *size,
            |_| true,
        );
        group.into_iter().map(|(_, (name, _))| name).collect()
    }

    #[test]
    fn origins_take_turns_within_their_limit() {
        let mut queue = FairQueue::new();
        for name in 0..10 {
            queue.push(origin("busy"), (name, 10)).unwrap();
        }

        queue.push(origin("east"), (100, 10)).unwrap();
        queue.push(origin("west"), (200, 10)).unwrap();
        assert_eq!(take(&mut queue, 1_000, 30), [0, 100, 200, 1, 2]);

        queue.push(origin("east"), (101, 10)).unwrap();
        assert_eq!(take(&mut queue, 1_000, 30), [3, 101, 4, 5]);
        assert_eq!((queue.len(), take(&mut queue, 1_000, 1_000).len()), (4, 4));
        assert_eq!((take(&mut queue, 1, 1), queue.len()), (vec![], 0));
    }

    #[test]
    fn item_that_did_not_fit_is_first_in_the_next_group() {
        let mut queue = FairQueue::new();
        for name in [1, 2] {
            queue.push(origin("east"), (name, 60)).unwrap();
        }

        queue.push(origin("west"), (3, 60)).unwrap();
        assert_eq!(take(&mut queue, 100, 100), [1]);
        assert_eq!(take(&mut queue, 100, 100), [3]);

        // An item larger than the limit gets a group of its own.
        queue.push(origin("west"), (4, 500)).unwrap();
        assert_eq!(take(&mut queue, 100, 100), [2]);
        assert_eq!(take(&mut queue, 100, 100), [4]);
    }

    #[test]
    fn full_queue_does_not_affect_other_origins() {
        let mut queue = FairQueue::new();
        let taken = (0..)
            .take_while(|name| queue.push(origin("busy"), (*name, 1)).is_ok())
            .count();
        assert_eq!(taken, MAX_PER_ORIGIN);
        assert_eq!(queue.push(origin("east"), (0, 1)), Ok(()));
        assert_eq!(queue.push(Origin::Others, (0, 1)), Ok(()));
    }

    #[test]
    fn skipped_origins_keep_their_order() {
        let mut queue = FairQueue::new();
        for (name, cluster) in [(1, "east"), (2, "west"), (3, "south")] {
            queue.push(origin(cluster), (name, 1)).unwrap();
        }

        let limits = SizeLimits {
            total: 9,
            per_origin: 9,
        };
        let only_west = queue.take(limits, |_| 1, |cluster| *cluster == origin("west"));
        assert_eq!(only_west, [(origin("west"), (2, 1))]);
        assert_eq!(take(&mut queue, 9, 9), [1, 3]);
    }

    proptest! {
        /// Every item is taken once, those of one origin in order, and no origin waits for many
        /// rounds.
        #[test]
        fn every_origin_is_served_in_order(
            pushes in proptest::collection::vec((0..5_u32, 1..40_usize), 1..200),
            total in 1..200_usize,
            per_origin in 1..100_usize,
        ) {
            let mut queue = FairQueue::new();
            for (at, (cluster, size)) in (0_u32..).zip(&pushes) {
                let pushed = queue.push(origin(&format!("c{cluster}")), (at, *size));
                prop_assert!(pushed.is_ok());
            }
            let mut last = BTreeMap::new();
            let mut waited: BTreeMap<Origin, usize> = BTreeMap::new();
            let mut out = 0;
            while queue.len() > 0 {
                let group = queue.take(SizeLimits { total, per_origin }, |(_, size)| *size, |_| true);
                prop_assert!(!group.is_empty());
                let bytes: usize = group.iter().map(|(_, (_, size))| size).sum();
                prop_assert!(bytes <= total || group.len() == 1);
                for (cluster, (at, _)) in &group {
                    prop_assert!(last.insert(cluster.clone(), *at).is_none_or(|before| before < *at));
                    waited.remove(cluster);
                }
                out += group.len();
                for cluster in &queue.order {
                    if !group.iter().any(|(served, _)| served == cluster) {
                        let rounds = waited.entry(cluster.clone()).or_default();
                        *rounds += 1;
                        prop_assert!(*rounds <= 5, "{:?} has waited for {} rounds", cluster, rounds);
                    }
                }
            }
            prop_assert_eq!(out, pushes.len());
        }
    }
}
