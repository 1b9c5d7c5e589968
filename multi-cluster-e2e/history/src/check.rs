//! Runs all checks.

use crate::event::Event;
use crate::history::History;
use crate::observations::Observations;
use crate::properties::{
    convergence, monotonic_slots, monotonic_watchers, real_time_order, scopes, stable_vips,
};
use crate::violation::Violation;
use crate::writes::Writes;

/// The size of a history, which shows that there was something to check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
pub struct Counts {
    /// Proposed writes.
    pub proposed: usize,
    /// Acknowledged writes.
    pub acknowledged: usize,
    /// Refused writes.
    pub refused: usize,
    /// Events of watch streams.
    pub watch_events: usize,
    /// Views that were complete at one revision.
    pub points: usize,
    /// Received snapshots.
    pub snapshots: usize,
}

/// The result of a check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// The size of the history.
    pub counts: Counts,
    /// All violations.
    pub violations: Vec<Violation>,
}

/// Checks all properties.
pub fn check(history: &History) -> Report {
    let (writes, mut violations) = Writes::of(history);
    let (observations, invalid_streams) = Observations::of(history);
    violations.extend(invalid_streams);
    violations.extend(real_time_order::violations(history));
    violations.extend(monotonic_watchers::violations(&observations));
    violations.extend(monotonic_slots::violations(&writes, &observations));
    violations.extend(scopes::violations(&writes, &observations));
    violations.extend(stable_vips::violations(&observations));
    violations.extend(convergence::violations(history));

    Report {
        counts: count(history, &writes, &observations),
        violations,
    }
}

fn count(history: &History, writes: &Writes, observations: &Observations) -> Counts {
    let all = || writes.by_slot.values().flatten();

    let watched = |event: &&Event| {
        matches!(
            event,
            Event::SnapshotBegan { .. }
                | Event::Upserted { .. }
                | Event::Removed { .. }
                | Event::SnapshotEnded { .. }
                | Event::Progressed { .. }
        )
    };

    Counts {
        proposed: all().count(),
        acknowledged: all().filter(|write| write.acknowledged.is_some()).count(),
        refused: all().filter(|write| write.refused).count(),
        watch_events: history.events.iter().filter(watched).count(),
        points: observations
            .watchers
            .iter()
            .map(|watcher| watcher.points.len())
            .sum(),
        snapshots: observations.snapshots,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::correct_history;

    #[test]
    fn correct_history_has_no_violations() {
        let report = check(&correct_history());
        assert_eq!(report.violations, []);

        let expected = Counts {
            proposed: 5,
            acknowledged: 4,
            refused: 1,
            watch_events: 16,
            points: 6,
            snapshots: 2,
        };
        assert_eq!(report.counts, expected);
    }
}
