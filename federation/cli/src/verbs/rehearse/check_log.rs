//! Results of the repeated check, and when they abort a rehearsal.

use std::time::Duration;

use serde::Serialize;

/// Minimum number of checks in a phase before their 95th percentile is compared with the limit.
const MIN_SAMPLES: usize = 20;

/// Limits that abort a rehearsal when exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Highest total number of failed checks.
    pub failures: u32,
    /// Highest 95th percentile of the duration.
    pub slowest: Option<Duration>,
}

/// Why a rehearsal was aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AbortReason {
    /// Too many checks failed.
    #[error("{0} check(s) failed")]
    Failed(u32),
    /// The checks took too long.
    #[error("the 95th percentile of the check duration exceeded {} ms", .0.as_millis())]
    Slow(Duration),
    /// The operator pressed Ctrl-C.
    #[error("interrupted")]
    Interrupted,
}

/// All check results.
#[derive(Debug)]
pub struct CheckLog {
    limits: Limits,
    /// Phase, success and duration.
    checks: Vec<(&'static str, bool, Duration)>,
    abort_reason: Option<AbortReason>,
}

/// Check results of one phase.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PhaseSummary {
    /// `before`, `without` (drained) or `coming back` (restoring).
    pub name: &'static str,
    /// Number of checks.
    pub checks: usize,
    /// Number of failed checks.
    pub failed: usize,
    /// Median duration in milliseconds.
    pub p50_millis: u64,
    /// 95th percentile of the duration in milliseconds.
    pub p95_millis: u64,
}

impl CheckLog {
    /// Creates an empty log.
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            checks: Vec::new(),
            abort_reason: None,
        }
    }

    /// Records a check and compares the results with the limits. The first reason to abort is kept.
    pub fn record(&mut self, phase: &'static str, success: bool, duration: Duration) {
        self.checks.push((phase, success, duration));
        let failed = self
            .checks
            .iter()
            .filter(|(_, success, _)| !success)
            .count();

        let failed = u32::try_from(failed).unwrap_or(u32::MAX);
        let durations = self.sorted_durations(phase);
        let too_slow = |limit: &Duration| {
            durations.len() >= MIN_SAMPLES && percentile(&durations, 95) > *limit
        };

        let reason = if failed > self.limits.failures {
            Some(AbortReason::Failed(failed))
        } else {
            self.limits.slowest.filter(too_slow).map(AbortReason::Slow)
        };
        self.abort_reason = self.abort_reason.or(reason);
    }

    /// Aborts the rehearsal, unless it is aborted already.
    pub fn abort(&mut self, reason: AbortReason) {
        self.abort_reason = self.abort_reason.or(Some(reason));
    }

    /// Why the rehearsal is aborted, if it is.
    pub fn abort_reason(&self) -> Option<AbortReason> {
        self.abort_reason
    }

    /// Results by phase, in the order of the phases.
    pub fn phases(&self) -> Vec<PhaseSummary> {
        let mut names: Vec<&'static str> = self.checks.iter().map(|(phase, ..)| *phase).collect();
        names.dedup();

        let summarize = |name| {
            let durations = self.sorted_durations(name);
            let failed = self
                .checks
                .iter()
                .filter(|(phase, success, _)| *phase == name && !success)
                .count();

            let millis = |percent| {
                u64::try_from(percentile(&durations, percent).as_millis()).unwrap_or(u64::MAX)
            };

            PhaseSummary {
                name,
                checks: durations.len(),
                failed,
                p50_millis: millis(50),
                p95_millis: millis(95),
            }
        };

        names.into_iter().map(summarize).collect()
    }

    fn sorted_durations(&self, name: &str) -> Vec<Duration> {
        let checks = self.checks.iter().filter(|(phase, ..)| *phase == name);
        let mut durations: Vec<Duration> = checks.map(|(.., duration)| *duration).collect();
        durations.sort_unstable();
        durations
    }
}

fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    let index = (sorted.len() * percent).div_ceil(100).saturating_sub(1);
    sorted.get(index).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn too_many_failed_checks_abort_a_rehearsal() {
        let mut log = CheckLog::new(Limits {
            failures: 1,
            slowest: None,
        });

        let checks = [
            (true, None),
            (false, None),
            (true, None),
            (false, Some(AbortReason::Failed(2))),
        ];

        for (success, expected) in checks {
            log.record("without", success, ms(5));
            assert_eq!(log.abort_reason(), expected);
        }

        log.abort(AbortReason::Interrupted);
        assert_eq!(
            log.abort_reason(),
            Some(AbortReason::Failed(2)),
            "the first reason is kept"
        );
    }

    #[test]
    fn slow_95th_percentile_aborts_a_rehearsal() {
        let mut log = CheckLog::new(Limits {
            failures: 0,
            slowest: Some(ms(100)),
        });
        (0..30).for_each(|_| log.record("before", true, ms(5)));
        (0..18).for_each(|_| log.record("without", true, ms(5)));
        log.record("without", true, ms(900));
        log.record("without", true, ms(5));
        assert_eq!(log.abort_reason(), None);

        log.record("without", true, ms(900));
        assert_eq!(log.abort_reason(), Some(AbortReason::Slow(ms(100))));

        let phases = log.phases();
        assert_eq!(
            phases
                .iter()
                .map(|phase| (phase.name, phase.checks))
                .collect::<Vec<_>>(),
            [("before", 30), ("without", 21)]
        );
        assert_eq!((phases[1].p50_millis, phases[1].p95_millis), (5, 900));
    }
}
