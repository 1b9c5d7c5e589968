//! A slot never goes back: at each revision, watchers see the last write acknowledged by then or a
//! later one.
//!
//! The writes of a slot have positions: 0 is the empty slot at the start, n the state after the nth
//! write. The position never decreases with the revision, and each acknowledgement or observation
//! gives a lower bound. An empty slot can mean the start, a removal, or a value outside of the
//! watcher's scope; the check assumes the earliest possible position, so that correct behavior is
//! never reported.

use federation_model::Revision;

use crate::event::{Slot, Viewer, WatcherName, WriteId};
use crate::observations::{Observations, Point};
use crate::properties::consistent_revisions;
use crate::violation::{Seen, Violation};
use crate::writes::{Write, Writes};

/// What a watcher saw in the slot at one revision.
#[derive(Debug, Clone, Copy)]
pub struct Observation<'a> {
    pub revision: Revision,
    /// The index of the event.
    pub at: usize,
    pub watcher: &'a WatcherName,
    /// Its identity.
    pub viewer: &'a Viewer,
    /// The server that sent it.
    pub server: &'a str,
    /// The write that it saw.
    pub saw: Option<WriteId>,
    /// The index of that write in the slot; absent if it belongs to another slot.
    pub position: Option<usize>,
}

/// The lower bound of a slot's position.
#[derive(Debug, Clone, Copy)]
struct LowerBound {
    position: usize,
    revision: Revision,
    acknowledged: bool,
}

/// Checks all slots.
pub fn violations(writes: &Writes, observations: &Observations) -> Vec<Violation> {
    let bounds = Bounds::of(writes);

    let mut violations = Vec::new();
    for (slot, of_slot) in &writes.by_slot {
        let mut check = SlotCheck {
            slot,
            writes: of_slot,
            lower_bound: LowerBound {
                position: 0,
                revision: Revision(0),
                acknowledged: false,
            },
            violations: Vec::new(),
        };

        check.run(
            &acknowledgements(of_slot, &bounds),
            &observations_of(writes, slot, observations),
        );
        violations.append(&mut check.violations);
    }

    violations
}

/// Positions by the revision at which they were reached at the latest, sorted.
fn acknowledgements(writes: &[Write], bounds: &Bounds) -> Vec<(Revision, usize)> {
    let by = |write: &Write| {
        let (at, revision) = write.acknowledged?;
        revision.or_else(|| bounds.after(at))
    };

    let mut all: Vec<_> = writes
        .iter()
        .enumerate()
        .filter_map(|(index, write)| Some((by(write)?, index + 1)))
        .collect();

    all.sort_unstable();
    all
}

fn observations_of<'a>(
    writes: &Writes,
    slot: &Slot,
    observations: &'a Observations,
) -> Vec<Observation<'a>> {
    let mut observed = Vec::new();
    for watcher in &observations.watchers {
        let observation = |(point, saw): (&'a Point, Option<WriteId>)| Observation {
            revision: point.revision,
            at: point.at,
            watcher: &watcher.watcher,
            viewer: &watcher.viewer,
            server: &point.server,
            saw,
            position: saw
                .and_then(|id| writes.index.get(&id))
                .filter(|(of, _)| of == slot)
                .map(|(_, at)| *at),
        };

        observed.extend(watcher.of(slot).map(observation));
    }

    observed.sort_by_key(|observation| observation.revision);
    observed
}

struct SlotCheck<'a> {
    slot: &'a Slot,
    writes: &'a [Write],
    lower_bound: LowerBound,
    violations: Vec<Violation>,
}

impl SlotCheck<'_> {
    /// Checks all revisions in order.
    fn run(&mut self, acknowledged: &[(Revision, usize)], observed: &[Observation<'_>]) {
        let mut acknowledged = acknowledged.iter().peekable();
        for group in observed.chunk_by(|a, b| a.revision == b.revision) {
            let Some(revision) = group.first().map(|observation| observation.revision) else {
                continue;
            };

            while let Some((by, position)) = acknowledged.next_if(|(by, _)| *by <= revision) {
                self.raise(LowerBound {
                    position: *position,
                    revision: *by,
                    acknowledged: true,
                });
            }

            self.violations.extend(consistent_revisions::violations(
                self.slot,
                self.writes,
                group,
            ));

            let mut reached = 0;
            for observation in group {
                reached = reached.max(self.check(observation).unwrap_or_default());
            }

            self.raise(LowerBound {
                position: reached,
                revision,
                acknowledged: false,
            });
        }
    }

    fn raise(&mut self, to: LowerBound) {
        if to.position > self.lower_bound.position {
            self.lower_bound = to;
        }
    }

    /// The position that explains the observation; `None` if it is a violation.
    fn check(&mut self, observation: &Observation<'_>) -> Option<usize> {
        let position = match (observation.saw, observation.position) {
            (None, _) => self.empty(observation),
            (Some(_), Some(index)) => {
                self.value(observation, index);
                Some(index + 1)
            }
            // Reported by `scopes`.
            (Some(_), None) => return None,
        };

        if let Some(position) = position.filter(|position| *position >= self.lower_bound.position) {
            return Some(position);
        }

        self.report_too_old(observation);
        None
    }

    /// The earliest position from the lower bound on at which the slot looks empty.
    fn empty(&self, observation: &Observation<'_>) -> Option<usize> {
        (self.lower_bound.position..=self.writes.len()).find(|position| {
            let Some(write) = position
                .checked_sub(1)
                .and_then(|index| self.writes.get(index))
            else {
                return true;
            };

            let could_be = !write.refused
                && write.proposed_at < observation.at
                && write.after < observation.revision;
            could_be && !Writes::shows(self.slot, write, observation.viewer)
        })
    }

    fn value(&mut self, observation: &Observation<'_>, index: usize) {
        let Some(write) = self.writes.get(index) else {
            return;
        };

        let id = write.id;
        let slot = self.slot.clone();
        let watcher = observation.watcher.clone();
        let revision = observation.revision;

        if write.refused {
            self.violations.push(Violation::RejectedWriteSeen {
                write: id,
                slot,
                watcher,
                revision,
            });
        } else if revision <= write.after {
            let after = write.after;
            self.violations.push(Violation::SeenBeforeProposal {
                write: id,
                slot,
                after,
                watcher,
                revision,
            });
        }
    }

    fn report_too_old(&mut self, observation: &Observation<'_>) {
        let LowerBound {
            position,
            revision,
            acknowledged,
        } = self.lower_bound;
        let Some(id) = position
            .checked_sub(1)
            .and_then(|index| self.writes.get(index))
            .map(|write| write.id)
        else {
            return;
        };

        let slot = self.slot.clone();
        let watcher = observation.watcher.clone();
        let saw = Seen::from(observation.saw);
        let server = observation.server.to_owned();

        self.violations.push(if acknowledged {
            let acknowledged = id;
            let by = revision;
            let revision = observation.revision;

            Violation::LostWrite {
                acknowledged,
                slot,
                by,
                watcher,
                saw,
                revision,
                server,
            }
        } else {
            let earlier = id;
            let earlier_revision = revision;
            let revision = observation.revision;

            Violation::RevertedSlot {
                slot,
                earlier,
                earlier_revision,
                watcher,
                saw,
                revision,
                server,
            }
        });
    }
}

/// Upper bounds for acknowledgements without a revision. A write proposed after one of them has a
/// later revision, so the smallest such revision is the bound.
struct Bounds {
    /// The index of each proposal, and the smallest revision of it and all later ones.
    smallest: Vec<(usize, Revision)>,
}

impl Bounds {
    fn of(writes: &Writes) -> Self {
        let all = writes.by_slot.values().flatten();
        let mut smallest: Vec<_> = all
            .filter_map(|write| Some((write.proposed_at, write.acknowledged?.1?)))
            .collect();
        smallest.sort_unstable();

        let mut least = Revision(u64::MAX);
        for (_, revision) in smallest.iter_mut().rev() {
            least = least.min(*revision);
            *revision = least;
        }

        Self { smallest }
    }

    fn after(&self, event: usize) -> Option<Revision> {
        let from = self.smallest.partition_point(|(at, _)| *at <= event);
        self.smallest.get(from).map(|(_, revision)| *revision)
    }
}

#[cfg(test)]
mod tests;
