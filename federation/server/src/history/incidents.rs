//! The problems of the last days, with start and end.

use std::collections::VecDeque;

use federation_health::{Cause, Problem, Severity};
use federation_model::UnixMillis;
use serde::{Deserialize, Serialize};

/// Maximum number of incidents. The oldest ones are dropped.
const MAX_INCIDENTS: usize = 2_000;
/// Shorter problems are not kept, in milliseconds. They occur while a cluster or the servers start.
const MIN_MILLIS: u64 = 3_000;
/// A problem that returns within this time is the same incident, in milliseconds.
const REOPEN_MILLIS: u64 = 30_000;

/// A problem that lasted for some time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Incident {
    /// The problem's code.
    pub(crate) problem: String,
    /// Distinguishes it from other problems with the same code.
    pub(crate) subject: String,
    pub(crate) critical: bool,
    /// The clusters that cause it.
    pub(crate) clusters: Vec<String>,
    /// The problem as text.
    pub(crate) text: String,
    pub(crate) from: u64,
    /// Absent while it lasts.
    pub(crate) to: Option<u64>,
}

/// The recorded incidents, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Incidents {
    all: VecDeque<Incident>,
    changed: bool,
}

impl Incidents {
    /// Restores incidents. Those that still last are ended by the next update if their problem is
    /// over.
    pub(super) fn restore(all: Vec<Incident>) -> Self {
        Self {
            all: all.into(),
            changed: false,
        }
    }

    /// Oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Incident> {
        self.all.iter()
    }

    /// Records the present problems.
    pub(crate) fn update(&mut self, problems: &[Problem], now: UnixMillis) {
        let keys: Vec<(&str, String)> = problems
            .iter()
            .map(|problem| (problem.code(), problem.subject()))
            .collect();

        for incident in self.all.iter_mut().filter(|incident| incident.to.is_none()) {
            if !keys
                .iter()
                .any(|(code, subject)| incident.is(code, subject))
            {
                incident.to = Some(now.0);
                self.changed = true;
            }
        }

        self.all.retain(|incident| {
            incident
                .to
                .is_none_or(|to| to.saturating_sub(incident.from) >= MIN_MILLIS)
        });

        for (problem, (code, subject)) in problems.iter().zip(keys) {
            let is_same = |incident: &&mut Incident| {
                incident.is(code, &subject)
                    && incident
                        .to
                        .is_none_or(|to| now.0.saturating_sub(to) < REOPEN_MILLIS)
            };

            let critical = problem.severity() == Severity::Critical;

            if let Some(known) = self.all.iter_mut().rev().find(is_same) {
                self.changed |= known.to.take().is_some();
                // The text of the worst severity is kept, with the last numbers.
                if critical >= known.critical && known.problem == code {
                    self.changed |= critical != known.critical;
                    known.critical = critical;
                    known.text = problem.to_string();
                }
                continue;
            }

            let clusters = problem
                .clusters()
                .into_iter()
                .filter(|name| !name.is_empty())
                .collect();

            let text = problem.to_string();
            let problem = code.to_owned();
            let from = now.0;

            self.all.push_back(Incident {
                problem,
                subject,
                critical,
                clusters,
                text,
                from,
                to: None,
            });

            self.changed = true;
            if self.all.len() > MAX_INCIDENTS {
                self.all.pop_front();
            }
        }
    }

    /// All incidents, if any of them changed since the last call.
    pub(super) fn take_changed(&mut self) -> Option<Vec<Incident>> {
        if std::mem::take(&mut self.changed) {
            Some(self.all.iter().cloned().collect())
        } else {
            None
        }
    }
}

impl Incident {
    fn is(&self, problem: &str, subject: &str) -> bool {
        // After the start of a gateway, other clusters need some probes until they use it again.
        let is_recovering =
            self.problem == Cause::NoGateway.code() && problem == Cause::GatewaysUnreachable.code();
        (self.problem == problem || is_recovering) && self.subject == subject
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovery_of_a_gateway_belongs_to_its_incident() {
        use federation_health::{CallProblem, HealthState};

        let mut incidents = Incidents::default();
        for (since, cause) in [(0, Cause::NoGateway), (10_000, Cause::GatewaysUnreachable)] {
            let since = UnixMillis(since);
            let clusters = vec!["west".parse().unwrap()];
            let problem = CallProblem {
                state: HealthState::Down,
                cause,
                clusters,
                callers: vec![],
                services: vec![],
                down: 1,
                degraded: 0,
                since,
            };

            incidents.update(&[Problem::Calls(problem)], since);
        }
        incidents.update(&[], UnixMillis(20_000));
        assert_eq!(
            incidents
                .iter()
                .map(|it| (&*it.problem, it.to))
                .collect::<Vec<_>>(),
            [("no_gateway", Some(20_000))]
        );
    }

    #[test]
    fn incident_lasts_as_long_as_its_problem() {
        let mut incidents = Incidents::default();
        let lag = |server| Problem::ServerLagging {
            server,
            entries: 2_000,
        };
        let times = |incidents: &Incidents| -> Vec<(String, u64, Option<u64>)> {
            incidents
                .iter()
                .map(|incident| (incident.subject.clone(), incident.from, incident.to))
                .collect()
        };
        let at = |seconds: u64| UnixMillis(seconds * 1_000);
        incidents.update(&[lag(1)], at(10));
        incidents.update(&[lag(1), lag(2)], at(20));
        incidents.update(&[lag(2)], at(30));
        let [one, two] = ["server 1", "server 2"].map(str::to_owned);
        assert_eq!(
            times(&incidents),
            [
                (one.clone(), 10_000, Some(30_000)),
                (two.clone(), 20_000, None)
            ]
        );
        assert_eq!(incidents.take_changed().map(|all| all.len()), Some(2));

        // A flapping problem is one incident.
        incidents.update(&[lag(1), lag(2)], at(40));
        assert_eq!(
            times(&incidents),
            [(one.clone(), 10_000, None), (two, 20_000, None)]
        );
        incidents.update(&[], at(50));
        incidents.update(&[lag(1)], at(50 + REOPEN_MILLIS));
        assert_eq!(
            times(&incidents)[2],
            (one, (50 + REOPEN_MILLIS) * 1_000, None)
        );
        // A short problem is forgotten.
        incidents.update(&[], at(52 + REOPEN_MILLIS));
        assert_eq!(times(&incidents).len(), 2);
        assert!(incidents.take_changed().is_some());
        incidents.update(&[], at(60 + REOPEN_MILLIS));
        assert_eq!(incidents.take_changed(), None);
    }
}
