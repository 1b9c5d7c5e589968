//! Watchers at the same revision see the same data, as far as scopes allow.

use crate::event::Slot;
use crate::properties::monotonic_slots::Observation;
use crate::violation::Violation;
use crate::writes::{Write, Writes};

/// Compares all observations of one slot at one revision.
pub fn violations(
    slot: &Slot,
    writes: &[Write],
    observations: &[Observation<'_>],
) -> Vec<Violation> {
    // Compare one that saw a value with all others. Those that saw nothing cannot contradict each
    // other.
    let Some((one, position)) = observations
        .iter()
        .find_map(|observation| Some((observation, observation.position?)))
    else {
        return Vec::new();
    };

    let Some(write) = writes.get(position) else {
        return Vec::new();
    };

    let agrees = |other: &Observation<'_>| match other.position {
        Some(other) => other == position,
        None => !Writes::shows(slot, write, other.viewer),
    };

    observations
        .iter()
        .filter(|other| !agrees(other))
        .map(|other| Violation::InconsistentRevision {
            revision: one.revision,
            slot: slot.clone(),
            one: one.watcher.clone(),
            one_saw: one.saw.into(),
            other: other.watcher.clone(),
            other_saw: other.saw.into(),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use crate::check::check;
    use crate::event::Event;
    use crate::history::History;
    use crate::testing::{connect, progress, put, put_for, saw, saw_vip};

    fn violations_of(events: Vec<Event>) -> Vec<String> {
        check(&History { events })
            .violations
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    fn two_observations(first: Event, second: Option<Event>) -> Vec<Event> {
        let mut events = vec![first, put(2, "a"), connect("east", 1), connect("north", 2)];
        events.extend([
            saw_vip("east", "a", 1),
            saw("east", 1, "a"),
            progress("east", 7),
        ]);

        events.extend(
            second
                .into_iter()
                .flat_map(|event| [saw_vip("north", "a", 1), event]),
        );

        events.push(progress("north", 7));
        events
    }

    #[test]
    fn equal_writes_and_hidden_writes_are_consistent() {
        assert!(
            violations_of(two_observations(put(1, "a"), Some(saw("north", 1, "a")))).is_empty()
        );
        assert!(violations_of(two_observations(put_for(1, "a", "east"), None)).is_empty());
    }

    #[test]
    fn different_or_missing_write_is_a_violation() {
        assert!(
            violations_of(two_observations(put(1, "a"), Some(saw("north", 2, "a")))).contains(
                &"at revision 7 watcher east saw write 1 in demo/a of west, and watcher north saw write 2"
                    .to_owned()
            )
        );

        assert!(
            violations_of(two_observations(put(1, "a"), None)).contains(
                &"at revision 7 watcher east saw write 1 in demo/a of west, and watcher north saw nothing"
                    .to_owned()
            )
        );
    }
}
