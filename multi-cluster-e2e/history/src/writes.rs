//! Groups the writes of a history by slot.

use std::collections::BTreeMap;

use federation_model::Revision;

use crate::event::{Event, Slot, Viewer, WriteId, WriteKind};
use crate::history::History;
use crate::violation::Violation;

/// A write and its result.
#[derive(Debug, Clone)]
pub struct Write {
    pub id: WriteId,
    /// What it does.
    pub kind: WriteKind,
    /// The index of the event that proposed it.
    pub proposed_at: usize,
    /// The latest revision acknowledged before the proposal. The write can only have a later one.
    pub after: Revision,
    /// The first acknowledgement: the index of the event, and the revision if known.
    pub acknowledged: Option<(usize, Option<Revision>)>,
    /// Whether it was refused.
    pub refused: bool,
}

/// All writes.
#[derive(Debug, Clone, Default)]
pub struct Writes {
    /// By slot, oldest first.
    pub by_slot: BTreeMap<Slot, Vec<Write>>,
    /// The slot of each write and its index there.
    pub index: BTreeMap<WriteId, (Slot, usize)>,
}

impl Writes {
    /// Collects all writes. Contradictory events are violations, because a checker must not skip
    /// what it does not understand.
    pub fn of(history: &History) -> (Self, Vec<Violation>) {
        let mut writes = Self::default();
        let mut violations = Vec::new();
        let mut latest = Revision(0);

        for (at, event) in history.events.iter().enumerate() {
            match event {
                Event::Proposed {
                    write: id,
                    slot,
                    kind,
                } => {
                    let of_slot = writes.by_slot.entry(slot.clone()).or_default();
                    if writes
                        .index
                        .insert(*id, (slot.clone(), of_slot.len()))
                        .is_some()
                    {
                        violations.push(Violation::ProposedTwice { write: *id });
                    }

                    of_slot.push(Write {
                        id: *id,
                        kind: kind.clone(),
                        proposed_at: at,
                        after: latest,
                        acknowledged: None,
                        refused: false,
                    });
                }
                Event::Acknowledged {
                    write: id,
                    revision,
                } => {
                    latest = latest.max(revision.unwrap_or_default());

                    match writes.get_mut(*id) {
                        Some(write) => {
                            if write.refused {
                                violations
                                    .push(Violation::BothRefusedAndAcknowledged { write: *id });
                            }
                            write.acknowledged.get_or_insert((at, *revision));
                        }
                        None => violations.push(Violation::NeverProposed { write: *id }),
                    }
                }
                Event::Refused { write: id, .. } => match writes.get_mut(*id) {
                    Some(write) => {
                        if write.acknowledged.is_some() {
                            violations.push(Violation::BothRefusedAndAcknowledged { write: *id });
                        }
                        write.refused = true;
                    }
                    None => violations.push(Violation::NeverProposed { write: *id }),
                },
                _ => {}
            }
        }

        (writes, violations)
    }

    /// One write.
    pub fn get(&self, id: WriteId) -> Option<(&Slot, &Write)> {
        let (slot, place) = self.index.get(&id)?;
        Some((slot, self.by_slot.get(slot)?.get(*place)?))
    }

    fn get_mut(&mut self, id: WriteId) -> Option<&mut Write> {
        let (slot, place) = self.index.get(&id)?;
        self.by_slot.get_mut(slot)?.get_mut(*place)
    }

    /// Whether `viewer` can see `slot` after `write`.
    pub fn shows(slot: &Slot, write: &Write, viewer: &Viewer) -> bool {
        write.kind.shows(&slot.cluster, viewer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ack, put, refused};

    fn violations(events: Vec<Event>) -> Vec<String> {
        Writes::of(&History { events })
            .1
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn contradictory_answers_are_violations() {
        assert_eq!(
            violations(vec![put(1, "echo"), ack(1, 5), refused(1)]),
            ["write 1 was both refused and acknowledged"]
        );
        assert_eq!(
            violations(vec![put(1, "echo"), refused(1), ack(1, 5)]),
            ["write 1 was both refused and acknowledged"]
        );
    }

    #[test]
    fn invalid_events_are_violations() {
        assert_eq!(
            violations(vec![ack(1, 5)]),
            ["write 1 was answered and never proposed"]
        );
        assert_eq!(
            violations(vec![put(1, "a"), put(1, "b")]),
            ["write 1 was proposed twice"]
        );
    }
}
