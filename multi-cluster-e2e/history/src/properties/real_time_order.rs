//! A write proposed after another one was acknowledged gets a later revision (real-time order), for
//! any clients and servers.

use std::collections::BTreeMap;

use federation_model::Revision;

use crate::event::{Event, WriteId};
use crate::history::History;
use crate::violation::Violation;

/// Checks all acknowledgements with a revision.
pub fn violations(history: &History) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut latest = Revision(0);
    let mut proposed_after: BTreeMap<WriteId, Revision> = BTreeMap::new();

    for event in &history.events {
        match event {
            Event::Proposed { write, .. } => {
                proposed_after.insert(*write, latest);
            }
            Event::Acknowledged {
                write,
                revision: Some(revision),
            } => {
                if let Some(before) = proposed_after
                    .get(write)
                    .filter(|before| *before >= revision)
                {
                    violations.push(Violation::ReorderedWrites {
                        later: *write,
                        before: *before,
                        revision: *revision,
                    });
                }

                latest = latest.max(*revision);
            }
            _ => {}
        }
    }

    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ack, ack_somewhere, correct_history, put};

    fn violations_of(events: Vec<Event>) -> Vec<String> {
        violations(&History { events })
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn concurrent_writes_can_have_any_order() {
        assert_eq!(violations(&correct_history()), []);
        assert!(violations_of(vec![put(1, "a"), put(2, "b"), ack(2, 5), ack(1, 5)]).is_empty());
        assert!(violations_of(vec![put(1, "a"), put(2, "b"), ack(1, 5), ack(2, 4)]).is_empty());
        assert!(
            violations_of(vec![put(1, "a"), ack(1, 5), put(2, "a"), ack_somewhere(2)]).is_empty()
        );
    }

    #[test]
    fn later_write_with_earlier_revision_is_a_violation() {
        let expected = |revision| {
            format!(
                "write 2 was proposed after revision 5 had been acknowledged, and was acknowledged at revision {revision}"
            )
        };

        assert_eq!(
            violations_of(vec![put(1, "a"), ack(1, 5), put(2, "b"), ack(2, 4)]),
            [expected(4)]
        );
        assert_eq!(
            violations_of(vec![put(1, "a"), ack(1, 5), put(2, "b"), ack(2, 5)]),
            [expected(5)]
        );
    }
}
