//! Lag of the watch streams, for the metrics.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use federation_model::state::{ChangeLog, Position};
use federation_model::{ClusterId, State, UnixMillis};

/// The positions of all open watch streams.
#[derive(Debug, Default)]
pub struct WatchLags {
    open: Mutex<Vec<Weak<WatchPosition>>>,
}

/// The position of one watch stream.
#[derive(Debug)]
pub(super) struct WatchPosition {
    cluster: ClusterId,
    /// `None` while it receives a snapshot.
    position: Mutex<Option<Position>>,
}

/// The lag of a cluster's watch stream; with several streams, the largest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lag {
    /// Changes not processed yet; all changes while it receives a snapshot.
    pub queue: u64,
    /// Revisions between its position and the applied state, if any of them changed the catalog.
    pub revisions: u64,
    /// Age of the oldest unprocessed change, in milliseconds.
    pub millis: u64,
}

impl WatchPosition {
    pub(super) fn set(&self, position: Option<Position>) {
        *self.position.lock().unwrap_or_else(PoisonError::into_inner) = position;
    }
}

impl WatchLags {
    /// Registers a watch stream until the returned value is dropped.
    pub(super) fn open(&self, cluster: ClusterId) -> Arc<WatchPosition> {
        let watch = Arc::new(WatchPosition {
            cluster,
            position: Mutex::new(None),
        });
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|watch| watch.strong_count() > 0);
        open.push(Arc::downgrade(&watch));
        watch
    }

    /// The lag by cluster. Only registered clusters are included, which bounds their number.
    pub fn now(
        &self,
        state: &State,
        changes: &ChangeLog,
        now: UnixMillis,
    ) -> BTreeMap<ClusterId, Lag> {
        let open: Vec<_> = {
            let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
            open.iter().filter_map(Weak::upgrade).collect()
        };

        let mut lags: BTreeMap<ClusterId, Lag> = BTreeMap::new();
        for watch in open
            .iter()
            .filter(|watch| state.cluster(&watch.cluster).is_some())
        {
            let position = *watch
                .position
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            let lag = lag(position, state, changes, now);
            let present = lags.entry(watch.cluster.clone()).or_default();

            *present = Lag {
                queue: present.queue.max(lag.queue),
                revisions: present.revisions.max(lag.revisions),
                millis: present.millis.max(lag.millis),
            };
        }

        lags
    }
}

fn lag(position: Option<Position>, state: &State, changes: &ChangeLog, now: UnixMillis) -> Lag {
    let from = position.unwrap_or_else(|| Position::end_of(changes.complete_after()));
    let Some(mut unprocessed) = changes.after(from) else {
        return lag(None, state, changes, now);
    };

    let Some((_, first)) = unprocessed.next() else {
        return Lag::default();
    };

    Lag {
        queue: 1 + unprocessed.count() as u64,
        revisions: state.revision().0.saturating_sub(from.revision().0),
        millis: now.since(first.at()),
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing;
    use federation_model::{Batch, Command, Revision};

    use super::*;

    #[test]
    fn lag_counts_unprocessed_changes() {
        let mut state = State::default();
        let mut changes = ChangeLog::new(10, Revision(0));
        let lags = WatchLags::default();
        let [east, west]: [ClusterId; 2] = ["east", "west"].map(|id| id.parse().unwrap());
        let first = lags.open(east.clone());
        let second = lags.open(east.clone());
        let unregistered = lags.open("unregistered".parse().unwrap());

        for (revision, cluster) in [(1, &east), (2, &west)] {
            let registration = testing::registration(cluster.as_str(), 0);
            let at = UnixMillis(revision * 1_000);
            let batch = Batch {
                at,
                commands: vec![Command::RegisterCluster(registration)],
            };
            let applied = state.apply(Revision(revision), &batch);
            changes.record(Revision(revision), at, applied);
        }

        let now = || lags.now(&state, &changes, UnixMillis(5_000));
        first.set(Some(Position::end_of(Revision(2))));
        second.set(Some(Position::end_of(Revision(1))));

        let behind = Lag {
            queue: 1,
            revisions: 1,
            millis: 3_000,
        };
        assert_eq!(now(), BTreeMap::from([(east.clone(), behind)]));

        second.set(None);
        assert_eq!(
            now()[&east],
            Lag {
                queue: 2,
                revisions: 2,
                millis: 4_000
            }
        );

        drop((second, unregistered));
        assert_eq!(now(), BTreeMap::from([(east, Lag::default())]));
    }
}
