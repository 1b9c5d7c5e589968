//! What a server knows about the requests to all clusters.

use std::collections::{BTreeMap, BTreeSet};

use super::{Counter, MAX_COUNTERS, MAX_INTERVAL_MS, RequestCount};
use crate::{ClusterId, UnixMillis};

/// The clocks of servers may differ by this time.
const TOLERANCE_MS: u64 = 60_000;

/// The requests to each cluster. Every change has a number, so that a reader can ask for what is
/// new.
#[derive(Debug, Default)]
pub struct ClustersetCounts {
    counters: BTreeMap<Counter, Requests>,
    by_change: BTreeMap<u64, Counter>,
    by_end: BTreeSet<(UnixMillis, Counter)>,
    /// The counters of each cluster, by the number of the cluster's last change.
    by_cluster: BTreeMap<ClusterId, BTreeMap<u64, Counter>>,
    last_change: u64,
}

#[derive(Debug, Default)]
struct Requests {
    change: u64,
    clusters: BTreeMap<ClusterId, ClusterRequests>,
}

#[derive(Debug)]
struct ClusterRequests {
    change: u64,
    requests: u64,
}

impl ClustersetCounts {
    /// The number of the last change.
    pub fn last_change(&self) -> u64 {
        self.last_change
    }

    /// Records what a cluster has counted. Returns whether that is new.
    ///
    /// Above [`MAX_COUNTERS`], the cluster loses its counter without a change for the longest time.
    /// Its agent may have evicted that counter, and otherwise sends the whole count with the next
    /// request.
    pub fn record(&mut self, cluster: &ClusterId, count: RequestCount, now: UnixMillis) -> bool {
        self.forget_ended(now);
        let RequestCount { counter, requests } = count;
        let latest = now.plus(MAX_INTERVAL_MS).plus(TOLERANCE_MS);
        if requests == 0 || counter.ends <= now || counter.ends > latest {
            return false;
        }

        let known = self
            .counters
            .get(&counter)
            .and_then(|known| known.clusters.get(cluster));
        if known.is_some_and(|known| known.requests >= requests) {
            return false;
        }

        self.last_change = self.last_change.saturating_add(1);
        let change = self.last_change;
        let entry = self.counters.entry(counter).or_default();
        self.by_change
            .remove(&std::mem::replace(&mut entry.change, change));
        self.by_change.insert(change, counter);
        self.by_end.insert((counter.ends, counter));

        let own = self.by_cluster.entry(cluster.clone()).or_default();
        if let Some(previous) = entry
            .clusters
            .insert(cluster.clone(), ClusterRequests { change, requests })
        {
            own.remove(&previous.change);
        }

        own.insert(change, counter);
        if own.len() > MAX_COUNTERS
            && let Some((_, oldest)) = own.pop_first()
        {
            self.evict(cluster, oldest);
        }

        true
    }

    /// What all clusters except `reader` have counted, if it changed after the change with the
    /// number `after`. Replaces that number. Returns at most [`MAX_COUNTERS`].
    pub fn of_others(&self, reader: &ClusterId, after: &mut u64) -> Vec<RequestCount> {
        let mut changed = self.by_change.range(after.saturating_add(1)..);

        let mut counts = Vec::new();
        for (change, counter) in changed.by_ref().take(MAX_COUNTERS) {
            *after = *change;
            let clusters = self
                .counters
                .get(counter)
                .into_iter()
                .flat_map(|requests| &requests.clusters);

            let others = clusters.filter(|(cluster, _)| *cluster != reader);
            let requests =
                others.fold(0, |sum: u64, (_, other)| sum.saturating_add(other.requests));

            if requests > 0 {
                counts.push(RequestCount {
                    counter: *counter,
                    requests,
                });
            }
        }

        if changed.next().is_none() {
            // The last changes can belong to intervals that have ended.
            *after = self.last_change;
        }

        counts
    }

    /// How many requests to `cluster` a counter has.
    pub fn of(&self, cluster: &ClusterId, counter: Counter) -> Option<RequestCount> {
        let requests = self.counters.get(&counter)?.clusters.get(cluster)?.requests;
        Some(RequestCount { counter, requests })
    }

    fn evict(&mut self, cluster: &ClusterId, counter: Counter) {
        let Some(entry) = self.counters.get_mut(&counter) else {
            return;
        };

        entry.clusters.remove(cluster);
        if entry.clusters.is_empty() {
            self.by_change.remove(&entry.change);
            self.by_end.remove(&(counter.ends, counter));
            self.counters.remove(&counter);
        }
    }

    fn forget_ended(&mut self, now: UnixMillis) {
        while let Some((ends, counter)) = self.by_end.first().copied()
            && ends <= now
        {
            self.by_end.remove(&(ends, counter));
            let Some(ended) = self.counters.remove(&counter) else {
                continue;
            };

            self.by_change.remove(&ended.change);
            for (cluster, requests) in &ended.clusters {
                if let Some(own) = self.by_cluster.get_mut(cluster) {
                    own.remove(&requests.change);
                    if own.is_empty() {
                        self.by_cluster.remove(cluster);
                    }
                }
            }
        }
    }
}
