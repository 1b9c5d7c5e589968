//! After all faults have ended, every watcher reaches the latest acknowledged revision. Without
//! this check, a lost write could go unnoticed because no watcher got that far.

use std::collections::BTreeMap;

use federation_model::Revision;

use crate::event::{Event, WatcherName};
use crate::history::History;
use crate::violation::Violation;

/// Watchers that had not caught up at a [`Event::Settled`].
pub fn violations(history: &History) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut latest = Revision(0);
    let mut seen: BTreeMap<&WatcherName, Revision> = BTreeMap::new();

    for event in &history.events {
        match event {
            Event::Acknowledged {
                revision: Some(revision),
                ..
            } => latest = latest.max(*revision),
            Event::SnapshotEnded { watcher, revision }
            | Event::Progressed { watcher, revision } => {
                seen.insert(watcher, *revision);
            }
            Event::Settled { watchers } => {
                for watcher in watchers {
                    let at = seen.get(watcher).copied().unwrap_or_default();
                    if at < latest {
                        let watcher = watcher.clone();
                        let acknowledged = latest;
                        violations.push(Violation::WatcherBehind {
                            watcher,
                            at,
                            acknowledged,
                        });
                    }
                }
            }
            _ => {}
        }
    }

    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ack, connect, correct_history, progress, put, settled};

    #[test]
    fn watcher_that_caught_up_is_accepted() {
        assert_eq!(violations(&correct_history()), []);
    }

    #[test]
    fn watcher_that_lags_is_a_violation() {
        let events = vec![
            connect("east", 1),
            put(1, "a"),
            progress("east", 4),
            ack(1, 5),
            settled(&["east", "north"]),
        ];

        let found: Vec<_> = violations(&History { events })
            .iter()
            .map(ToString::to_string)
            .collect();

        assert_eq!(
            found,
            [
                "watcher east was still at revision 4 at the end, and revision 5 had been acknowledged",
                "watcher north was still at revision 0 at the end, and revision 5 had been acknowledged",
            ]
        );
    }
}
