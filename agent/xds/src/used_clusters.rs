//! The clusters that the sidecars of each workload have requested. All its sidecars get them ahead,
//! so that they reach these services while no agent runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;

/// Maximum number of service ports whose clusters a sidecar gets ahead. Envoy needs about 100 KB
/// for each.
pub const MAX_PRELOADED: usize = 200;
/// Maximum number of workloads.
const MAX_WORKLOADS: usize = 10_000;

/// Names of clusters, the oldest first.
pub type ClusterNames = Arc<[String]>;

/// The clusters by workload (`namespace/service account`). Clones share them.
#[derive(Debug, Clone, Default)]
pub struct UsedClusters(watch::Sender<Table>);

#[derive(Debug, Default)]
struct Table {
    workloads: BTreeMap<String, Entry>,
    last_change: u64,
}

#[derive(Debug, Default)]
struct Entry {
    names: watch::Sender<ClusterNames>,
    change: u64,
}

impl Table {
    fn entry(&mut self, workload: &str) -> &mut Entry {
        if self.workloads.len() >= MAX_WORKLOADS && !self.workloads.contains_key(workload) {
            self.workloads
                .retain(|_, entry| entry.names.receiver_count() > 0);
        }
        self.workloads.entry(workload.to_owned()).or_default()
    }
}

impl UsedClusters {
    /// The clusters of a workload, now and after each change.
    pub(crate) fn subscribe(&self, workload: &str) -> watch::Receiver<ClusterNames> {
        let mut names = watch::channel(ClusterNames::default()).1;
        self.0.send_if_modified(|table| {
            names = table.entry(workload).names.subscribe();
            false
        });
        names
    }

    /// Adds clusters that a sidecar has requested. They replace the oldest ones of a full list.
    pub(crate) fn record(&self, workload: &str, requested: &[String]) {
        self.update(workload, requested, |names| {
            names.drain(..names.len().saturating_sub(MAX_PRELOADED));
        });
    }

    /// Adds clusters from another replica. They replace none, or two full lists would be exchanged
    /// forever.
    pub fn learn(&self, workload: &str, clusters: &[String]) {
        self.update(workload, clusters, |names| names.truncate(MAX_PRELOADED));
    }

    fn update(&self, workload: &str, added: &[String], shorten: impl FnOnce(&mut Vec<String>)) {
        self.0.send_if_modified(|table| {
            let change = table.last_change + 1;
            let entry = table.entry(workload);
            let known = Arc::clone(&entry.names.borrow());
            let mut names = known.to_vec();

            for name in added.iter().take(MAX_PRELOADED) {
                if !names.contains(name) {
                    names.push(name.clone());
                }
            }

            shorten(&mut names);
            let is_new = *known != names;
            if is_new {
                entry.names.send_replace(names.into());
                entry.change = change;
                table.last_change = change;
            }

            is_new
        });
    }

    /// Waits for changes after the one with the number `after`, and replaces that number. Returns
    /// at most `max` workloads. Cancel-safe.
    pub async fn changes(&self, after: &mut u64, max: usize) -> Vec<(String, ClusterNames)> {
        // Cannot fail: `self` holds the sender.
        let _ = self
            .0
            .subscribe()
            .wait_for(|table| table.last_change > *after)
            .await;

        let table = self.0.borrow();
        let mut changed: Vec<_> = table
            .workloads
            .iter()
            .filter(|(_, entry)| entry.change > *after)
            .collect();

        changed.sort_by_key(|(_, entry)| entry.change);
        *after = changed
            .get(max)
            .map_or(table.last_change, |(_, entry)| entry.change - 1);

        changed
            .into_iter()
            .take(max)
            .map(|(name, entry)| (name.clone(), entry.names.borrow().clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn names(numbers: std::ops::Range<usize>) -> Vec<String> {
        numbers.map(|number| number.to_string()).collect()
    }

    #[test]
    fn only_requests_of_sidecars_replace_clusters_of_a_full_list() {
        let used = UsedClusters::default();
        let web = used.subscribe("shop/web");
        let other = used.subscribe("shop/other");
        used.record("shop/web", &names(0..MAX_PRELOADED));
        used.record("shop/web", &names(MAX_PRELOADED - 1..MAX_PRELOADED + 1));
        used.learn("shop/web", &names(0..1));
        assert_eq!(**web.borrow(), names(1..MAX_PRELOADED + 1));
        assert!(other.borrow().is_empty());
    }

    #[test]
    fn each_change_is_read_once() {
        let used = UsedClusters::default();
        let mut after = 0;
        for workload in ["c", "b", "a", "c"] {
            used.record(workload, &names(0..1));
        }

        let mut next = || {
            let changes = used.changes(&mut after, 2).now_or_never();
            changes.map(|changes| {
                changes
                    .into_iter()
                    .map(|(workload, _)| workload)
                    .collect::<Vec<_>>()
                    .join("")
            })
        };

        assert_eq!(
            [next(), next(), next()],
            [Some("cb".to_owned()), Some("a".to_owned()), None]
        );
    }
}
