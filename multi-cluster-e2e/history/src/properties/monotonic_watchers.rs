//! The revision of a watcher never decreases, also after a snapshot or on another server.

use crate::observations::Observations;
use crate::violation::Violation;

/// Checks all watchers.
pub fn violations(observations: &Observations) -> Vec<Violation> {
    let mut violations = Vec::new();
    for watcher in &observations.watchers {
        let pairs = watcher.points.iter().zip(watcher.points.iter().skip(1));
        violations.extend(
            pairs
                .filter(|(before, after)| after.revision < before.revision)
                .map(|(before, after)| Violation::RevisionWentBack {
                    watcher: watcher.watcher.clone(),
                    from: before.revision,
                    from_server: before.server.clone(),
                    to: after.revision,
                    to_server: after.server.clone(),
                }),
        );
    }

    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Event;
    use crate::history::History;
    use crate::testing::{began, connect, correct_history, ended, progress};

    fn violations_of(events: Vec<Event>) -> Vec<String> {
        violations(&Observations::of(&History { events }).0)
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn equal_and_later_revisions_are_accepted() {
        assert_eq!(violations(&Observations::of(&correct_history()).0), []);
        let events = vec![
            connect("east", 1),
            progress("east", 4),
            connect("east", 2),
            progress("east", 4),
        ];
        assert!(violations_of(events).is_empty());
    }

    #[test]
    fn earlier_revision_is_a_violation() {
        let expected = ["watcher east went from revision 17 at server 1 to 12 at server 2"];
        let by_progress = vec![
            connect("east", 1),
            progress("east", 17),
            connect("east", 2),
            progress("east", 12),
        ];
        assert_eq!(violations_of(by_progress), expected);

        let by_snapshot = vec![
            connect("east", 1),
            progress("east", 17),
            connect("east", 2),
            began("east"),
            ended("east", 12),
        ];
        assert_eq!(violations_of(by_snapshot), expected);
    }
}
