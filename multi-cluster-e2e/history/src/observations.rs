//! Reconstructs what each watcher saw from its stream.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::{Revision, ServiceId, Vip};

use crate::event::{Event, Slot, Viewer, WatchedItem, WatchedKey, WatcherName, WriteId};
use crate::history::History;
use crate::violation::Violation;

/// A moment at which a watcher had the complete catalog of one revision.
#[derive(Debug, Clone)]
pub struct Point {
    /// The index of the event.
    pub at: usize,
    pub revision: Revision,
    /// The server that sent it.
    pub server: String,
    /// Services with an export but no VIP. For clusters also services with a VIP but no export.
    pub unmatched_vips: BTreeSet<ServiceId>,
}

/// What one watcher saw.
#[derive(Debug, Clone)]
pub struct WatcherObservations {
    pub watcher: WatcherName,
    /// Its identity.
    pub viewer: Viewer,
    /// All complete views, in order.
    pub points: Vec<Point>,
    /// For each slot: the points at which it saw a new write. Before the first one the slot was
    /// empty.
    pub runs: BTreeMap<Slot, Vec<(usize, WriteId)>>,
    /// For each slot: the points at which it became empty.
    pub ends: BTreeMap<Slot, Vec<usize>>,
}

impl WatcherObservations {
    /// What the watcher saw in `slot` at each point.
    pub fn of<'a>(
        &'a self,
        slot: &Slot,
    ) -> impl Iterator<Item = (&'a Point, Option<WriteId>)> + 'a {
        let runs = self.runs.get(slot).map(Vec::as_slice).unwrap_or_default();
        let ends = self.ends.get(slot).map(Vec::as_slice).unwrap_or_default();
        let mut runs = runs.iter().peekable();
        let mut ends = ends.iter().peekable();
        let mut present = None;

        self.points.iter().enumerate().map(move |(number, point)| {
            if ends.next_if(|from| **from == number).is_some() {
                present = None;
            }
            if let Some((_, write)) = runs.next_if(|(from, _)| *from == number) {
                present = Some(*write);
            }
            (point, present)
        })
    }
}

/// A received item. Scopes apply to it even if the view was not complete yet.
#[derive(Debug, Clone)]
pub struct ReceivedItem {
    /// The index of the event.
    pub at: usize,
    pub watcher: WatcherName,
    /// Its identity.
    pub viewer: Viewer,
    pub item: WatchedItem,
}

/// What all watchers saw.
#[derive(Debug, Clone, Default)]
pub struct Observations {
    /// Per watcher.
    pub watchers: Vec<WatcherObservations>,
    /// All received items.
    pub received: Vec<ReceivedItem>,
    /// Number of snapshots.
    pub snapshots: usize,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct View {
    exports: BTreeMap<Slot, Option<WriteId>>,
    vips: BTreeMap<ServiceId, Vip>,
}

struct Stream {
    seen: WatcherObservations,
    server: String,
    published: View,
    next: View,
    in_snapshot: bool,
}

impl Observations {
    /// Reconstructs all streams. Unexpected messages are violations.
    pub fn of(history: &History) -> (Self, Vec<Violation>) {
        let mut observations = Self::default();
        let mut violations = Vec::new();
        let mut streams: BTreeMap<WatcherName, Stream> = BTreeMap::new();

        for (at, event) in history.events.iter().enumerate() {
            if let Event::Connected {
                watcher,
                viewer,
                server,
            } = event
            {
                let stream = streams
                    .entry(watcher.clone())
                    .or_insert_with(|| Stream::new(watcher, viewer));
                stream.connect(server);
                continue;
            }

            let Some(watcher) = watcher_of(event) else {
                continue;
            };

            let Some(stream) = streams.get_mut(watcher) else {
                violations.push(Violation::InvalidStream {
                    watcher: watcher.clone(),
                    problem: "an event before it connected",
                });
                continue;
            };

            if let Event::Upserted { item, .. } = event {
                let viewer = stream.seen.viewer.clone();
                observations.received.push(ReceivedItem {
                    at,
                    watcher: watcher.clone(),
                    viewer,
                    item: item.clone(),
                });
            }

            observations.snapshots += usize::from(matches!(event, Event::SnapshotBegan { .. }));
            if let Err(problem) = stream.take(at, event) {
                violations.push(Violation::InvalidStream {
                    watcher: watcher.clone(),
                    problem,
                });
            }
        }

        observations.watchers = streams.into_values().map(|stream| stream.seen).collect();
        (observations, violations)
    }
}

fn watcher_of(event: &Event) -> Option<&WatcherName> {
    match event {
        Event::SnapshotBegan { watcher }
        | Event::Upserted { watcher, .. }
        | Event::Removed { watcher, .. }
        | Event::SnapshotEnded { watcher, .. }
        | Event::Progressed { watcher, .. } => Some(watcher),
        _ => None,
    }
}

impl Stream {
    fn new(watcher: &WatcherName, viewer: &Viewer) -> Self {
        let seen = WatcherObservations {
            watcher: watcher.clone(),
            viewer: viewer.clone(),
            points: Vec::new(),
            runs: BTreeMap::new(),
            ends: BTreeMap::new(),
        };

        let published = View::default();
        let next = View::default();

        Self {
            seen,
            server: String::new(),
            published,
            next,
            in_snapshot: false,
        }
    }

    fn connect(&mut self, server: &str) {
        server.clone_into(&mut self.server);
        self.next = self.published.clone();
        self.in_snapshot = false;
    }

    fn take(&mut self, at: usize, event: &Event) -> Result<(), &'static str> {
        match event {
            Event::SnapshotBegan { .. } => {
                self.next = View::default();
                self.in_snapshot = true;
            }
            Event::Upserted {
                item: WatchedItem::Export { slot, write },
                ..
            } => {
                self.next.exports.insert(slot.clone(), *write);
            }
            Event::Upserted {
                item: WatchedItem::Vip { service, vip },
                ..
            } => {
                self.next.vips.insert(service.clone(), *vip);
            }
            Event::Removed { .. } if self.in_snapshot => return Err("a removal inside a snapshot"),
            Event::Removed {
                key: WatchedKey::Export(slot),
                ..
            } => {
                self.next.exports.remove(slot);
            }
            Event::Removed {
                key: WatchedKey::Vip(service),
                ..
            } => {
                self.next.vips.remove(service);
            }
            Event::SnapshotEnded { revision, .. } => {
                if !std::mem::take(&mut self.in_snapshot) {
                    return Err("the end of a snapshot that did not begin");
                }
                self.point(at, *revision);
            }
            Event::Progressed { .. } if self.in_snapshot => {
                return Err("progress inside a snapshot");
            }
            Event::Progressed { revision, .. } => self.point(at, *revision),
            _ => {}
        }

        Ok(())
    }

    fn point(&mut self, at: usize, revision: Revision) {
        let number = self.seen.points.len();

        for (slot, write) in &self.next.exports {
            // Ignore a value without a write id here. It is reported by `scopes`.
            if let Some(write) = write
                && self.published.exports.get(slot) != Some(&Some(*write))
            {
                self.seen
                    .runs
                    .entry(slot.clone())
                    .or_default()
                    .push((number, *write));
            }
        }

        for slot in self
            .published
            .exports
            .keys()
            .filter(|slot| !self.next.exports.contains_key(*slot))
        {
            self.seen.ends.entry(slot.clone()).or_default().push(number);
        }

        let exported: BTreeSet<&ServiceId> =
            self.next.exports.keys().map(|slot| &slot.service).collect();
        let without_vip = exported
            .iter()
            .filter(|service| !self.next.vips.contains_key(**service))
            .copied();

        // Operators see all VIPs, including those without an export.
        let is_cluster = matches!(self.seen.viewer, Viewer::Cluster(_));

        let without_export = self
            .next
            .vips
            .keys()
            .filter(|service| is_cluster && !exported.contains(service));

        let unmatched_vips = without_vip.chain(without_export).cloned().collect();
        self.seen.points.push(Point {
            at,
            revision,
            server: self.server.clone(),
            unmatched_vips,
        });
        self.published = self.next.clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{began, connect, ended, progress, removed, saw, slot};

    fn problems(events: Vec<Event>) -> Vec<String> {
        Observations::of(&History { events })
            .1
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn unexpected_message_is_a_violation() {
        let cases = [
            (vec![progress("east", 1)], "an event before it connected"),
            (
                vec![connect("east", 1), ended("east", 1)],
                "the end of a snapshot that did not begin",
            ),
            (
                vec![connect("east", 1), began("east"), progress("east", 1)],
                "progress inside a snapshot",
            ),
            (
                vec![connect("east", 1), began("east"), removed("east", "a")],
                "a removal inside a snapshot",
            ),
        ];

        for (events, expected) in cases {
            assert_eq!(
                problems(events),
                [format!("watcher east received {expected}")]
            );
        }
    }

    #[test]
    fn incomplete_data_of_a_closed_stream_is_dropped() {
        let events = vec![
            connect("east", 1),
            saw("east", 1, "a"),
            progress("east", 5),
            saw("east", 2, "a"),
            connect("east", 2),
            progress("east", 6),
            removed("east", "a"),
            progress("east", 7),
        ];

        let (observations, violations) = Observations::of(&History { events });
        assert!(violations.is_empty(), "{violations:?}");

        let seen: Vec<_> = observations.watchers[0]
            .of(&slot("a"))
            .map(|(point, write)| (point.revision.0, write))
            .collect();
        assert_eq!(
            seen,
            [(5, Some(WriteId(1))), (6, Some(WriteId(1))), (7, None)]
        );
    }
}
