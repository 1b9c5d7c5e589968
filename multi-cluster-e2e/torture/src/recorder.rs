//! Records what clients send and receive, in one order.
//!
//! A write is recorded before the client sends it, and everything else after the client received
//! it. Related events are recorded in one step.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use federation_model::Revision;
use multi_cluster_e2e_history::{Event, History, Slot, WatcherName, WriteId, WriteKind};

/// The recorder. Clones write to the same history.
#[derive(Debug, Clone, Default)]
pub struct Recorder(Arc<Mutex<Records>>);

#[derive(Debug, Default)]
struct Records {
    events: Vec<Event>,
    writes: u64,
    /// The highest acknowledged revision.
    acknowledged: Revision,
    /// The revision that each watcher has reached.
    positions: BTreeMap<WatcherName, Revision>,
    /// When the last write was acknowledged. `None` while writers are paused.
    last_write: Option<Instant>,
    longest_write_gap: Duration,
}

impl Recorder {
    /// Records a write before the client sends it.
    pub fn proposed(&self, slot: Slot, kind: WriteKind) -> WriteId {
        let mut records = self.lock();
        records.writes += 1;
        let write = WriteId(records.writes);
        records.events.push(Event::Proposed { write, slot, kind });
        write
    }

    /// Records that a write was acknowledged.
    pub fn acknowledged(&self, write: WriteId, revision: Revision) {
        let mut records = self.lock();
        records.acknowledged = records.acknowledged.max(revision);
        records.events.push(Event::Acknowledged {
            write,
            revision: Some(revision),
        });

        let now = Instant::now();
        if let Some(before) = records.last_write.replace(now) {
            records.longest_write_gap = records.longest_write_gap.max(now.duration_since(before));
        }
    }

    /// Ends the measurement of write gaps until the next write. Call it while writers are paused.
    pub fn writers_paused(&self) {
        self.lock().last_write = None;
    }

    /// Records what a watcher received.
    pub fn watched(&self, events: impl IntoIterator<Item = Event>) {
        let mut records = self.lock();
        for event in events {
            if let Event::SnapshotEnded { watcher, revision }
            | Event::Progressed { watcher, revision } = &event
            {
                records.positions.insert(watcher.clone(), *revision);
            }
            records.events.push(event);
        }
    }

    /// Records a comment for the readers of the history.
    pub fn note(&self, text: String) {
        self.lock().events.push(Event::Note { text });
    }

    /// Records that all of `watchers` have reached the last acknowledged revision.
    pub fn settled(&self, watchers: Vec<WatcherName>) {
        self.lock().events.push(Event::Settled { watchers });
    }

    /// The highest acknowledged revision.
    pub fn acknowledged_revision(&self) -> Revision {
        self.lock().acknowledged
    }

    /// The revision that a watcher has reached. Zero before its first complete snapshot.
    pub fn position(&self, watcher: &WatcherName) -> Revision {
        self.lock()
            .positions
            .get(watcher)
            .copied()
            .unwrap_or_default()
    }

    /// The longest time between two acknowledged writes, without pauses of the writers.
    pub fn longest_write_gap(&self) -> Duration {
        self.lock().longest_write_gap
    }

    /// Everything that was recorded so far.
    pub fn history(&self) -> History {
        History {
            events: self.lock().events.clone(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Records> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
