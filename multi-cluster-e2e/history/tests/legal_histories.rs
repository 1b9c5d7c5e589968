//! Checks random histories of a model federation: correct ones have no violations, and broken ones
//! have some.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    reason = "test helpers fail by panicking"
)]

use std::collections::{BTreeMap, BTreeSet};

use federation_model::export::ExportScope;
use federation_model::{ClusterId, Revision, ServiceId, Vip};
use multi_cluster_e2e_history::{
    Event, History, Slot, Viewer, WatchedItem, WatchedKey, WatcherName, WriteId, WriteKind, check,
};
use proptest::prelude::*;

const SERVICES: [&str; 2] = ["echo", "shop"];
const OWNERS: [&str; 2] = ["west", "south"];
const VIEWERS: [&str; 3] = ["east", "west", "operator"];

#[derive(Debug, Clone)]
enum Step {
    /// Proposes a write: 0 removes, 1 exports to all clusters, 2 only to `east`.
    Propose { slot: usize, kind: u8 },
    /// Applies the oldest pending write.
    Apply { slot: usize },
    /// Applies and acknowledges it.
    Commit { slot: usize, revision_known: bool },
    /// Applies the last write again, like a retry.
    Again { slot: usize },
    /// Drops the oldest pending write without an answer.
    Drop { slot: usize },
    /// Refuses it.
    Refuse { slot: usize },
    /// Applies log entries without changes.
    Pass { entries: u64 },
    /// Advances a watcher by at most this many revisions.
    Watch { watcher: usize, by: u64 },
    /// Connects a watcher to another server, which may send a snapshot.
    Reconnect { watcher: usize, snapshot: bool },
}

fn step() -> impl Strategy<Value = Step> {
    let slot = || 0..SERVICES.len() * OWNERS.len();
    let watcher = || 0..VIEWERS.len();
    prop_oneof![
        4 => (slot(), 0u8..3).prop_map(|(slot, kind)| Step::Propose { slot, kind }),
        1 => slot().prop_map(|slot| Step::Apply { slot }),
        4 => (slot(), any::<bool>()).prop_map(|(slot, revision_known)| Step::Commit { slot, revision_known }),
        1 => slot().prop_map(|slot| Step::Again { slot }),
        1 => slot().prop_map(|slot| Step::Drop { slot }),
        1 => slot().prop_map(|slot| Step::Refuse { slot }),
        1 => (1u64..4).prop_map(|entries| Step::Pass { entries }),
        6 => (watcher(), 1u64..5).prop_map(|(watcher, by)| Step::Watch { watcher, by }),
        1 => (watcher(), any::<bool>()).prop_map(|(watcher, snapshot)| Step::Reconnect { watcher, snapshot }),
    ]
}

type Contents = BTreeMap<Slot, (WriteId, WriteKind)>;

#[derive(Default)]
struct Model {
    events: Vec<Event>,
    /// The content of all slots, by revision.
    log: Vec<Contents>,
    pending: BTreeMap<usize, Vec<(WriteId, WriteKind)>>,
    /// The last acknowledged write of each slot.
    committed: BTreeMap<usize, (WriteId, WriteKind)>,
    last: BTreeMap<usize, (WriteId, WriteKind)>,
    cursors: BTreeMap<usize, u64>,
    proposed: u64,
}

fn slot(number: usize) -> Slot {
    let service = ServiceId {
        namespace: "demo".parse().unwrap(),
        name: SERVICES[number % SERVICES.len()].parse().unwrap(),
    };
    Slot {
        service,
        cluster: OWNERS[number / SERVICES.len()].parse().unwrap(),
    }
}

fn watcher(number: usize) -> (WatcherName, Viewer) {
    let viewer = match VIEWERS[number] {
        "operator" => Viewer::Operator,
        name => Viewer::Cluster(name.parse().unwrap()),
    };
    (WatcherName(VIEWERS[number].to_owned()), viewer)
}

fn vip(service: &ServiceId) -> Vip {
    let last = if service.name.as_str() == "echo" {
        1
    } else {
        2
    };

    Vip {
        v4: [240, 240, 0, last].into(),
        v6: u128::from(last).into(),
    }
}

impl Model {
    fn run(steps: &[Step]) -> Self {
        let mut model = Self {
            log: vec![Contents::new()],
            ..Self::default()
        };

        for number in 0..VIEWERS.len() {
            model.connect(number, true);
        }

        for step in steps {
            model.step(step);
        }

        model
    }

    fn settled(mut self) -> History {
        for number in 0..VIEWERS.len() {
            self.watch(number, u64::MAX);
        }
        let watchers = (0..VIEWERS.len()).map(|number| watcher(number).0).collect();
        self.events.push(Event::Settled { watchers });
        History {
            events: self.events,
        }
    }

    fn now(&self) -> u64 {
        self.log.len() as u64 - 1
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Propose { slot: number, kind } => {
                self.proposed += 1;

                let write = WriteId(self.proposed);
                let east: ClusterId = "east".parse().unwrap();
                let kind = match kind {
                    0 => WriteKind::Remove,
                    1 => WriteKind::Put {
                        scope: ExportScope::All,
                    },
                    _ => WriteKind::Put {
                        scope: ExportScope::Clusters([east].into()),
                    },
                };

                self.events.push(Event::Proposed {
                    write,
                    slot: slot(number),
                    kind: kind.clone(),
                });
                self.pending.entry(number).or_default().push((write, kind));
            }
            Step::Apply { slot } => {
                self.apply(slot);
            }
            Step::Commit {
                slot,
                revision_known,
            } => {
                if let Some((write, kind)) = self.apply(slot) {
                    let revision = revision_known.then_some(Revision(self.now()));
                    self.events.push(Event::Acknowledged { write, revision });
                    self.committed.insert(slot, (write, kind));
                }
            }
            Step::Again { slot } => {
                if let Some((write, kind)) = self.last.get(&slot).cloned() {
                    self.enter(slot, write, kind);
                    let revision = Some(Revision(self.now()));
                    self.events.push(Event::Acknowledged { write, revision });
                }
            }
            Step::Drop { slot } => {
                self.take(slot);
            }
            Step::Refuse { slot } => {
                if let Some((write, _)) = self.take(slot) {
                    let reason = "held_by_another".to_owned();
                    self.events.push(Event::Refused { write, reason });
                }
            }
            Step::Pass { entries } => {
                for _ in 0..entries {
                    let same = self.log[self.log.len() - 1].clone();
                    self.log.push(same);
                }
            }
            Step::Watch { watcher, by } => self.watch(watcher, by),
            Step::Reconnect { watcher, snapshot } => self.connect(watcher, snapshot),
        }
    }

    /// Commits a value for all clusters and drops pending writes of the slot.
    fn commit_alone(&mut self, slot: usize) {
        self.pending.remove(&slot);
        self.step(&Step::Propose { slot, kind: 1 });
        self.step(&Step::Commit {
            slot,
            revision_known: true,
        });
    }

    fn take(&mut self, slot: usize) -> Option<(WriteId, WriteKind)> {
        let pending = self.pending.get_mut(&slot)?;
        if pending.is_empty() {
            return None;
        }

        Some(pending.remove(0))
    }

    fn apply(&mut self, slot: usize) -> Option<(WriteId, WriteKind)> {
        let (write, kind) = self.take(slot)?;
        self.enter(slot, write, kind.clone());
        Some((write, kind))
    }

    fn enter(&mut self, number: usize, write: WriteId, kind: WriteKind) {
        let mut next = self.log[self.log.len() - 1].clone();
        match &kind {
            WriteKind::Remove => next.remove(&slot(number)),
            WriteKind::Put { .. } => next.insert(slot(number), (write, kind.clone())),
        };
        self.log.push(next);
        self.last.insert(number, (write, kind));
    }

    fn view(&self, number: usize, revision: u64) -> BTreeMap<Slot, WriteId> {
        let viewer = watcher(number).1;
        let visible = |(slot, (write, kind)): (&Slot, &(WriteId, WriteKind))| {
            if kind.shows(&slot.cluster, &viewer) {
                Some((slot.clone(), *write))
            } else {
                None
            }
        };

        self.log[revision as usize]
            .iter()
            .filter_map(visible)
            .collect()
    }

    fn connect(&mut self, number: usize, snapshot: bool) {
        let (name, viewer) = watcher(number);
        let server = format!("server {}", self.events.len() % 3 + 1);
        self.events.push(Event::Connected {
            watcher: name.clone(),
            viewer,
            server,
        });

        if !snapshot {
            return;
        }

        let now = self.now();
        self.cursors.insert(number, now);
        self.events.push(Event::SnapshotBegan {
            watcher: name.clone(),
        });

        self.send(number, &BTreeMap::new(), &self.view(number, now));
        self.events.push(Event::SnapshotEnded {
            watcher: name,
            revision: Revision(now),
        });
    }

    fn watch(&mut self, number: usize, by: u64) {
        let from = self.cursors[&number];
        let to = from.saturating_add(by).min(self.now());
        self.cursors.insert(number, to);
        self.send(number, &self.view(number, from), &self.view(number, to));

        let (watcher, _) = watcher(number);
        self.events.push(Event::Progressed {
            watcher,
            revision: Revision(to),
        });
    }

    fn send(
        &mut self,
        number: usize,
        from: &BTreeMap<Slot, WriteId>,
        to: &BTreeMap<Slot, WriteId>,
    ) {
        let (name, _) = watcher(number);
        let services = |view: &BTreeMap<Slot, WriteId>| -> BTreeSet<ServiceId> {
            view.keys().map(|slot| slot.service.clone()).collect()
        };
        let exports = to
            .iter()
            .filter(|(slot, write)| from.get(slot) != Some(write));

        let exports = exports.map(|(slot, write)| WatchedItem::Export {
            slot: slot.clone(),
            write: Some(*write),
        });
        let new_services = services(to)
            .difference(&services(from))
            .cloned()
            .collect::<Vec<_>>();

        let new_vips = new_services.into_iter().map(|service| WatchedItem::Vip {
            vip: vip(&service),
            service,
        });
        let pieces = new_vips.chain(exports);

        let upserts: Vec<_> = pieces
            .map(|item| Event::Upserted {
                watcher: name.clone(),
                item,
            })
            .collect();

        let removed = from
            .keys()
            .filter(|slot| !to.contains_key(*slot))
            .cloned()
            .map(WatchedKey::Export);

        let vips = services(from)
            .difference(&services(to))
            .cloned()
            .map(WatchedKey::Vip)
            .collect::<Vec<_>>();

        let removals: Vec<_> = removed
            .chain(vips)
            .map(|item| Event::Removed {
                watcher: name.clone(),
                key: item,
            })
            .collect();

        self.events.extend(upserts);
        self.events.extend(removals);
    }
}

/// Removes an acknowledged write that all watchers should see. Returns whether the check must
/// notice.
fn lose_one(model: &mut Model) -> bool {
    let Some((number, (write, _))) =
        model
            .committed
            .clone()
            .into_iter()
            .find(|(number, (write, kind))| {
                matches!(kind, WriteKind::Put { .. }) && model.last[number].0 == *write
            })
    else {
        return false;
    };

    let mut without = model.log[model.log.len() - 1].clone();
    without.remove(&slot(number));
    model.log.push(without);

    // Gives an upper bound for the revision of the lost write.
    model.commit_alone((number + 1) % (SERVICES.len() * OWNERS.len()));

    // A later write could have replaced it, even without an answer.
    let replaceable = model.events.iter().any(|event| {
        matches!(event, Event::Proposed { write: other, slot: of, .. } if *of == slot(number) && *other > write)
    });
    !replaceable
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn correct_history_has_no_violations(steps in prop::collection::vec(step(), 0..80)) {
        let report = check(&Model::run(&steps).settled());
        prop_assert_eq!(report.violations, []);
    }

    #[test]
    fn lost_write_is_found(steps in prop::collection::vec(step(), 20..80)) {
        let mut model = Model::run(&steps);
        if lose_one(&mut model) {
            let report = check(&model.settled());
            prop_assert!(!report.violations.is_empty());
        }
    }

    #[test]
    fn earlier_revision_is_found(steps in prop::collection::vec(step(), 20..80), back in 1u64..4) {
        let mut model = Model::run(&steps);
        let at = model.cursors[&0];
        if at > 0 {
            let to = at.saturating_sub(back);
            model.events.push(Event::Progressed { watcher: watcher(0).0, revision: Revision(to) });
            model.cursors.insert(0, at);
            let report = check(&model.settled());
            prop_assert!(!report.violations.is_empty());
        }
    }

    #[test]
    fn skipped_change_is_found(steps in prop::collection::vec(step(), 20..80)) {
        let mut model = Model::run(&steps);
        // No watcher receives this acknowledged value.
        model.commit_alone(0);
        for number in 0..VIEWERS.len() {
            model.cursors.insert(number, model.now());
        }
        let report = check(&model.settled());
        prop_assert!(!report.violations.is_empty());
    }
}
