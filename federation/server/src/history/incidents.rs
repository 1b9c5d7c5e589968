//! The problems of the last days, with start and end.

use std::collections::VecDeque;

use federation_health::{Cause, Problem, Severity};
use federation_model::UnixMillis;
use serde::{Deserialize, Serialize};

use super::impacts::{ImpactSources, Impacts};
use super::outages::{MAX_DETECTION_MILLIS, start_of_cause};

/// Maximum number of incidents. The oldest ones are dropped.
const MAX_INCIDENTS: usize = 2_000;
/// Shorter problems are not kept, in milliseconds. They occur while a cluster or the servers start.
const MIN_MILLIS: u64 = 3_000;
/// A problem that returns within this time is the same incident, in milliseconds.
const REOPEN_MILLIS: u64 = 30_000;
/// After a longer stop of the server, the incidents that lasted end with the stop, in milliseconds.
const MAX_STOP_MILLIS: u64 = 90_000;
/// The impacts of an incident are updated at this interval, in milliseconds.
const IMPACT_INTERVAL_MILLIS: u64 = 2_000;
/// Only so many problems get impacts, the worst first. Each takes a pass over all used imports.
const MAX_WITH_IMPACTS: usize = 30;

const SYMPTOMS: [Cause; 2] = [Cause::ConnectionsFail, Cause::RequestsFail];
const EXPLAINING_CAUSES: [Cause; 5] = [
    Cause::LinkDown,
    Cause::GatewaysUnreachable,
    Cause::NoGateway,
    Cause::PolicyDenied,
    Cause::GatewayFull,
];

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
    #[serde(default)]
    pub(crate) impacts: Impacts,
}

/// The recorded incidents, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Incidents {
    all: VecDeque<Incident>,
    changed: bool,
    impacts_updated_at: UnixMillis,
}

impl Incidents {
    /// Restores incidents. After a short stop, the next updates show which of them still last.
    pub(super) fn restore(mut all: Vec<Incident>, stopped_at: UnixMillis, now: UnixMillis) -> Self {
        if now.since(stopped_at) > MAX_STOP_MILLIS {
            for incident in &mut all {
                let end = stopped_at.0.max(incident.from + MIN_MILLIS);
                incident.to.get_or_insert(end);
            }
        }

        Self {
            all: all.into(),
            ..Self::default()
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
            let from = start_of(problem, now).0;
            let problem = code.to_owned();

            self.all.push_back(Incident {
                problem,
                subject,
                critical,
                clusters,
                text,
                from,
                to: None,
                impacts: Impacts::default(),
            });

            self.changed = true;
            if self.all.len() > MAX_INCIDENTS {
                self.all.pop_front();
            }
        }

        self.absorb_symptoms(now);
    }

    /// Failed connections are seen seconds before their cause. They are no incident of their own.
    fn absorb_symptoms(&mut self, now: UnixMillis) {
        let is_recent_symptom = |incident: &Incident| {
            incident.to.is_some()
                && now.since(UnixMillis(incident.from)) <= MAX_DETECTION_MILLIS
                && SYMPTOMS.contains(&Cause::from_code(&incident.problem))
        };
        let symptoms = self.all.iter().filter(|it| is_recent_symptom(it));

        for symptom in Vec::from_iter(symptoms.cloned()) {
            if let Some(cause) = self.all.iter_mut().find(|it| it.explains(&symptom)) {
                cause.from = cause.from.min(symptom.from);
                self.all.retain(|incident| *incident != symptom);
                self.changed = true;
            }
        }
    }

    /// Records what the present problems hit. They must be those of the last update.
    pub(crate) fn update_impacts(&mut self, problems: &[Problem], sources: &ImpactSources<'_>) {
        if sources.now.0.abs_diff(self.impacts_updated_at.0) < IMPACT_INTERVAL_MILLIS {
            return;
        }
        self.impacts_updated_at = sources.now;

        for problem in problems.iter().take(MAX_WITH_IMPACTS) {
            let subject = problem.subject();
            let mut ongoing = self.all.iter_mut().rev().filter(|it| it.to.is_none());
            let Some(incident) = ongoing.find(|it| it.is(problem.code(), &subject)) else {
                continue;
            };

            let before = incident.clone();
            sources.add_to(&mut incident.impacts, problem, UnixMillis(incident.from));
            incident.from = sources.start_of(incident);
            self.changed |= *incident != before;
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

/// Some problems are detected only seconds after their start.
fn start_of(problem: &Problem, now: UnixMillis) -> UnixMillis {
    match problem {
        Problem::LinkSlow(link) => link.since.min(now),
        Problem::Calls(calls) if now.since(calls.since) <= MAX_DETECTION_MILLIS => {
            start_of_cause(calls.cause, Some(calls.since.min(now))).unwrap_or(now)
        }
        _ => now,
    }
}

impl Incident {
    /// Whether any part of it lies between two times.
    pub(crate) fn overlaps(&self, since: u64, until: u64) -> bool {
        self.from <= until && self.to.is_none_or(|end| end >= since)
    }

    fn explains(&self, symptom: &Self) -> bool {
        self.to.is_none()
            && self.from.abs_diff(symptom.from) <= MAX_DETECTION_MILLIS
            && EXPLAINING_CAUSES.contains(&Cause::from_code(&self.problem))
            && symptom.clusters.iter().all(|it| self.clusters.contains(it))
    }

    fn is(&self, problem: &str, subject: &str) -> bool {
        // After the start of a gateway, other clusters need some probes until they use it again.
        let is_recovering =
            self.problem == Cause::NoGateway.code() && problem == Cause::GatewaysUnreachable.code();
        (self.problem == problem || is_recovering) && self.subject == subject
    }
}

#[cfg(test)]
mod tests {
    use federation_health::{CallProblem, HealthState};

    use super::*;

    /// The incidents after problems of west, each with its start in milliseconds.
    fn incidents_after(causes: &[(u64, Cause)]) -> Vec<(String, u64)> {
        let mut incidents = Incidents::default();
        for &(since, cause) in causes {
            let since = UnixMillis(since);
            let problem = CallProblem {
                state: HealthState::Down,
                cause,
                clusters: vec!["west".parse().unwrap()],
                callers: vec![],
                services: vec![],
                down: 1,
                degraded: 0,
                since,
            };
            incidents.update(&[Problem::Calls(problem)], since);
        }

        let all = incidents.iter();
        all.map(|it| (it.problem.clone(), it.from)).collect()
    }

    #[test]
    fn recovery_of_a_gateway_belongs_to_its_incident() {
        let causes = [(0, Cause::NoGateway), (10_000, Cause::GatewaysUnreachable)];
        assert_eq!(incidents_after(&causes), [("no_gateway".to_owned(), 0)]);
    }

    #[test]
    fn only_recent_failures_belong_to_the_cause_that_follows_them() {
        let causes = [(0, Cause::ConnectionsFail), (5_000, Cause::LinkDown)];
        assert_eq!(incidents_after(&causes), [("link_down".to_owned(), 0)]);

        let causes = [(0, Cause::ConnectionsFail), (60_000, Cause::LinkDown)];
        assert_eq!(incidents_after(&causes).len(), 2);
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
