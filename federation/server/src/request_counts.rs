//! The requests that count against limits for all clusters. In memory only: they are worthless
//! after their interval.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use federation_api::convert::request_counts::request_counts;
use federation_api::federation as wire;
use federation_model::request_counts::{ClustersetCounts, Counter, MAX_COUNTERS, RequestCount};
use federation_model::{ClusterId, UnixMillis};
use tokio::sync::{Notify, watch};

/// What this server knows. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct RequestCounts {
    counts: Arc<Mutex<Counts>>,
    /// The number of the last change.
    changes: watch::Sender<u64>,
    /// Notified when there is something to share.
    unshared: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Counts {
    all: ClustersetCounts,
    /// What the other servers do not have yet.
    unshared: BTreeSet<(ClusterId, Counter)>,
}

impl RequestCounts {
    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records what an agent has counted.
    pub(crate) fn record(&self, cluster: &ClusterId, counts: Vec<RequestCount>, now: UnixMillis) {
        let mut own = self.lock();
        for count in counts {
            if own.all.record(cluster, count, now) {
                own.unshared.insert((cluster.clone(), count.counter));
            }
        }

        if !own.unshared.is_empty() {
            self.unshared.notify_one();
        }

        self.notify(&own);
    }

    fn notify(&self, counts: &Counts) {
        let now = counts.all.last_change();
        self.changes
            .send_if_modified(|last| std::mem::replace(last, now) != now);
    }

    /// What other clusters have counted since the change with the number `after`, which it
    /// replaces.
    pub(crate) fn of_others(&self, reader: &ClusterId, after: &mut u64) -> Vec<RequestCount> {
        self.lock().all.of_others(reader, after)
    }

    /// Notifies about the number of the last change.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Waits until the other servers need to know something.
    pub(crate) async fn wait_unshared(&self) {
        self.unshared.notified().await;
    }

    /// What the other servers need to know.
    pub(crate) fn take_unshared(&self) -> Vec<wire::CountedRequests> {
        let mut own = self.lock();

        let mut taken: Vec<wire::CountedRequests> = Vec::new();
        for _ in 0..MAX_COUNTERS {
            let Some((cluster, counter)) = own.unshared.pop_first() else {
                break;
            };
            let Some(count) = own.all.of(&cluster, counter) else {
                continue;
            };

            match taken
                .last_mut()
                .filter(|last| last.cluster == cluster.as_str())
            {
                Some(last) => last.counts.push((&count).into()),
                None => taken.push(wire::CountedRequests {
                    cluster: cluster.to_string(),
                    counts: vec![(&count).into()],
                }),
            }
        }

        taken
    }

    /// Records what another server was told.
    pub(crate) fn learn(&self, counted: Vec<wire::CountedRequests>, now: UnixMillis) {
        let mut own = self.lock();
        for wire::CountedRequests { cluster, counts } in counted {
            let (Ok(cluster), Ok(counts)) = (cluster.parse(), request_counts(counts)) else {
                continue;
            };
            for count in counts {
                own.all.record(&cluster, count, now);
            }
        }

        self.notify(&own);
    }
}
