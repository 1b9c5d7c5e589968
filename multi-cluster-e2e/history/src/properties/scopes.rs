//! Watchers receive only exports in whose scope they are, and only values that were written before.

use crate::event::WatchedItem;
use crate::observations::Observations;
use crate::violation::{Seen, Violation};
use crate::writes::Writes;

/// Checks all received items.
pub fn violations(writes: &Writes, observations: &Observations) -> Vec<Violation> {
    let mut violations = Vec::new();
    for received in &observations.received {
        let WatchedItem::Export { slot, write: id } = &received.item else {
            continue;
        };

        let unknown_value = |saw| Violation::UnknownValue {
            watcher: received.watcher.clone(),
            saw,
            slot: slot.clone(),
        };
        let Some(id) = id else {
            violations.push(unknown_value(Seen::Unknown));
            continue;
        };

        match writes.get(*id) {
            Some((written, write)) if written == slot && write.proposed_at < received.at => {
                if !write.kind.shows(&slot.cluster, &received.viewer) {
                    violations.push(Violation::OutOfScope {
                        watcher: received.watcher.clone(),
                        viewer: received.viewer.clone(),
                        write: *id,
                        slot: slot.clone(),
                    });
                }
            }
            _ => violations.push(unknown_value(Seen::Write(*id))),
        }
    }

    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::{Event, WatcherName};
    use crate::history::History;
    use crate::testing::{connect, correct_history, put, put_for, remove, saw, slot};

    fn violations_of(events: Vec<Event>) -> Vec<String> {
        let history = History { events };
        let writes = Writes::of(&history).0;
        let observations = Observations::of(&history).0;
        violations(&writes, &observations)
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn exporter_scope_and_operators_can_see_an_export() {
        assert!(violations_of(correct_history().events).is_empty());

        for viewer in ["east", "west", "operator"] {
            assert!(
                violations_of(vec![
                    put_for(1, "a", "east"),
                    connect(viewer, 1),
                    saw(viewer, 1, "a")
                ])
                .is_empty()
            );
        }
    }

    #[test]
    fn other_cluster_is_a_violation() {
        assert_eq!(
            violations_of(vec![
                put_for(1, "a", "east"),
                connect("north", 1),
                saw("north", 1, "a")
            ]),
            [
                "watcher north, as cluster north, received write 1 of demo/a of west, which is out of scope"
            ]
        );
    }

    #[test]
    fn unknown_value_is_a_violation() {
        let unknown_value =
            ["watcher east received write 1 in demo/a of west, which was not written there before"];
        assert_eq!(
            violations_of(vec![connect("east", 1), saw("east", 1, "a")]),
            unknown_value
        );

        assert_eq!(
            violations_of(vec![connect("east", 1), saw("east", 1, "a"), put(1, "a")]),
            unknown_value
        );
        assert_eq!(
            violations_of(vec![put(1, "b"), connect("east", 1), saw("east", 1, "a")]),
            unknown_value
        );

        let item = WatchedItem::Export {
            slot: slot("a"),
            write: None,
        };

        let event = Event::Upserted {
            watcher: WatcherName("east".to_owned()),
            item,
        };

        assert_eq!(
            violations_of(vec![connect("east", 1), event]),
            [
                "watcher east received an unknown value in demo/a of west, which was not written there before"
            ]
        );

        assert_eq!(
            violations_of(vec![
                remove(1, "a"),
                connect("east", 1),
                saw("east", 1, "a")
            ])
            .len(),
            1
        );
    }
}
