//! What an agent counts, and what it knows about other clusters.

use std::collections::{BTreeMap, BTreeSet};

use super::{Counter, MAX_COUNTERS, RequestCount};
use crate::UnixMillis;

/// Maximum number of counters that only other clusters use.
pub(super) const MAX_FOREIGN: usize = 10 * MAX_COUNTERS;

/// The first keys end first.
type Key = (UnixMillis, Counter);

/// The requests to one cluster, and those to all others.
#[derive(Debug, Default)]
pub struct ClusterCounts {
    counters: BTreeMap<Key, Requests>,
    /// The counters with requests to this cluster, by the namespace of their first request.
    namespaces: BTreeMap<String, BTreeSet<Key>>,
    /// The other counters, by the number of their last update.
    foreign: BTreeMap<u64, Key>,
    last_update: u64,
    unsent: BTreeSet<Counter>,
}

#[derive(Debug, Default)]
struct Requests {
    own: u64,
    others: u64,
    is_shared: bool,
    /// Its key in `namespaces`.
    namespace: Option<String>,
    /// Its key in `foreign`.
    update: Option<u64>,
}

/// The result of [`ClusterCounts::count`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Counted {
    /// All limits allow the request.
    Allowed,
    /// A limit is reached until this time.
    Refused(UnixMillis),
    /// There are too many counters, and the namespace has used its share.
    Full,
}

impl ClusterCounts {
    /// Counts a request, unless a limit is reached. Each limit has a counter, the highest number of
    /// requests, and whether other clusters count for it, too. New counters belong to the share of
    /// `namespace`.
    pub fn count(
        &mut self,
        namespace: &str,
        limits: &[(Counter, u64, bool)],
        now: UnixMillis,
    ) -> Counted {
        self.forget_ended(now);

        let mut missing = 0;
        for (counter, most, _) in limits {
            let requests = self.counters.get(&(counter.ends, *counter));
            if requests
                .is_some_and(|requests| requests.own.saturating_add(requests.others) >= *most)
            {
                return Counted::Refused(counter.ends);
            }
            missing += usize::from(requests.is_none_or(|requests| requests.own == 0));
        }

        if !self.make_room(namespace, missing, limits) {
            return Counted::Full;
        }

        for (counter, _, is_shared) in limits {
            let key = (counter.ends, *counter);
            let requests = self.counters.entry(key).or_default();
            if requests.namespace.is_none() {
                requests.namespace = Some(namespace.to_owned());
                self.namespaces
                    .entry(namespace.to_owned())
                    .or_default()
                    .insert(key);
            }

            if let Some(update) = requests.update.take() {
                self.foreign.remove(&update);
            }

            requests.own = requests.own.saturating_add(1);
            requests.is_shared = *is_shared;
            if *is_shared {
                self.unsent.insert(*counter);
            }
        }

        Counted::Allowed
    }

    /// Evicts counters of the namespace with the most, while it has more than `namespace` needs.
    /// The counter that ends first loses the least. Returns whether `missing` further counters fit.
    fn make_room(
        &mut self,
        namespace: &str,
        missing: usize,
        limits: &[(Counter, u64, bool)],
    ) -> bool {
        let own = self.counters.len().saturating_sub(self.foreign.len());
        let excess = own.saturating_add(missing).saturating_sub(MAX_COUNTERS);
        if excess == 0 {
            return true;
        }

        let needed = self
            .namespaces
            .get(namespace)
            .map_or(0, BTreeSet::len)
            .saturating_add(missing);
        let in_use: BTreeSet<_> = limits.iter().map(|(counter, ..)| counter).collect();

        for _ in 0..excess {
            let largest = self
                .namespaces
                .values()
                .filter(|keys| keys.len() > needed)
                .max_by_key(|keys| keys.len());

            let victim = largest
                .into_iter()
                .flatten()
                .find(|(_, counter)| !in_use.contains(counter));
            let Some(&victim) = victim else { return false };
            self.remove(victim);
        }

        true
    }

    /// Records how many requests all other clusters have counted. The servers do not say which
    /// cluster counted, so the counter without an update for the longest time makes room. Its next
    /// update restores it.
    pub fn learn(&mut self, others: impl IntoIterator<Item = RequestCount>) {
        for RequestCount { counter, requests } in others {
            let key = (counter.ends, counter);
            let known = self.counters.entry(key).or_default();
            known.others = requests.max(known.others);
            if known.namespace.is_some() {
                continue;
            }

            self.last_update = self.last_update.saturating_add(1);
            if let Some(previous) = known.update.replace(self.last_update) {
                self.foreign.remove(&previous);
            }

            self.foreign.insert(self.last_update, key);
            if self.foreign.len() > MAX_FOREIGN
                && let Some((_, oldest)) = self.foreign.pop_first()
            {
                self.remove(oldest);
            }
        }
    }

    /// What the servers do not know yet.
    pub fn take_unsent(&mut self) -> Vec<RequestCount> {
        let unsent = std::mem::take(&mut self.unsent).into_iter();
        unsent
            .filter_map(|counter| {
                let requests = self.counters.get(&(counter.ends, counter))?.own;
                Some(RequestCount { counter, requests })
            })
            .collect()
    }

    /// Sends everything again: the next server may not know it.
    pub fn resend(&mut self) {
        let own = self
            .counters
            .iter()
            .filter(|(_, requests)| requests.is_shared && requests.own > 0);
        self.unsent = own.map(|((_, counter), _)| *counter).collect();
    }

    fn forget_ended(&mut self, now: UnixMillis) {
        while let Some((&first, _)) = self.counters.first_key_value()
            && first.0 <= now
        {
            self.remove(first);
        }
    }

    fn remove(&mut self, key: Key) {
        let Some(Requests {
            namespace, update, ..
        }) = self.counters.remove(&key)
        else {
            return;
        };

        self.unsent.remove(&key.1);
        if let Some(update) = update {
            self.foreign.remove(&update);
        }

        if let Some(namespace) = namespace
            && let Some(keys) = self.namespaces.get_mut(&namespace)
        {
            keys.remove(&key);
            if keys.is_empty() {
                self.namespaces.remove(&namespace);
            }
        }
    }
}
