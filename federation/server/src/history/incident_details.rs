//! What `isthmus incidents` and the Timeline tell about an incident, besides its cause.

use federation_health::{Cause, FailureKind};
use federation_model::audit::{Actor, Record};
use federation_model::{State, UnixMillis};
use serde::Serialize;

use super::impacts::Impact;
use super::incidents::Incident;
use super::outages::{MAX_DETECTION_MILLIS, Outages};
use super::{History, MINUTE_MILLIS};

/// The changes and the charts of an incident cover this time before and after it.
const MARGIN_MILLIS: u64 = 10 * MINUTE_MILLIS;
/// Maximum number of changes. Those nearest to its start stay.
const MAX_CHANGES: usize = 10;
/// The actions of operators that change nothing.
const READING_ACTIONS: [&str; 3] = ["login", "call_denied", "backup_saved"];
/// The actions of agents that can cause or end an incident of their service.
const EXPORT_ACTIONS: [&str; 3] = ["export_added", "export_changed", "export_removed"];

#[derive(Debug)]
pub(crate) struct IncidentDetails<'a> {
    /// The longest unavailability first.
    pub(crate) impacts: Vec<TimedImpact>,
    /// Oldest first.
    pub(crate) changes: Vec<&'a Record>,
    /// The page with the charts of that time, relative to the dashboard.
    pub(crate) page: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct TimedImpact {
    #[serde(flatten)]
    pub(crate) impact: Impact,
    pub(crate) unavailable_millis: u64,
}

/// Finds the details of incidents.
#[derive(Debug)]
pub(crate) struct DetailSources<'a> {
    history: &'a History,
    /// The records that can belong to an incident.
    records: Vec<&'a Record>,
    now: UnixMillis,
}

impl<'a> DetailSources<'a> {
    pub(crate) fn new(history: &'a History, state: &'a State, now: UnixMillis) -> Self {
        let is_relevant = |record: &&Record| {
            let action = record.change.action();
            match record.actor {
                Actor::Operator(_) => !READING_ACTIONS.contains(&action),
                _ => EXPORT_ACTIONS.contains(&action),
            }
        };

        Self {
            history,
            records: state.audit().after(0).filter(is_relevant).collect(),
            now,
        }
    }

    pub(crate) fn details(&self, incident: &Incident) -> IncidentDetails<'a> {
        let start = UnixMillis(incident.from);
        let end = incident.to.map_or(self.now, UnixMillis);
        let since = UnixMillis(start.0.saturating_sub(MARGIN_MILLIS));
        let until = end.plus(MARGIN_MILLIS);

        let outages = self.history.outages();
        let timed = |impact: &Impact| TimedImpact {
            unavailable_millis: unavailable_ms(&outages, impact, start, end),
            impact: impact.clone(),
        };
        let mut impacts: Vec<TimedImpact> = incident.impacts.listed.iter().map(timed).collect();
        impacts.sort_by_key(|impact| std::cmp::Reverse(impact.unavailable_millis));

        let around = self
            .records
            .iter()
            .filter(|it| (since..=until).contains(&it.at));
        let mut changes: Vec<&Record> = around.copied().collect();
        changes.retain(|record| concerns(record, &impacts));
        changes.sort_by_key(|record| record.at.0.abs_diff(start.0));
        changes.truncate(MAX_CHANGES);
        changes.sort_by_key(|record| record.number);

        let page = format!("{}since={}&until={}", page(incident), since.0, until.0);
        IncidentDetails {
            impacts,
            changes,
            page,
        }
    }
}

/// An outage can begin before its incident is detected.
fn unavailable_ms(outages: &Outages, impact: &Impact, start: UnixMillis, end: UnixMillis) -> u64 {
    let earliest = UnixMillis(start.0.saturating_sub(MAX_DETECTION_MILLIS));
    let of_import = outages.iter().filter(|it| it.import == impact.import);

    of_import
        .filter(|outage| outage.millis_between(start, end) > 0)
        .map(|outage| outage.millis_between(earliest, end))
        .sum()
}

fn concerns(record: &Record, impacts: &[TimedImpact]) -> bool {
    if matches!(record.actor, Actor::Operator(_)) {
        return true;
    }

    let subject = record.change.subject();
    let mut services = impacts.iter().map(|it| &it.impact.import.service);
    services.any(|service| service.to_string() == subject)
}

/// The path of the page, up to its next parameter.
fn page(incident: &Incident) -> String {
    let is_about_link =
        incident.problem == "link_slow" || Cause::from_code(&incident.problem).is_about_link();
    let first = incident.impacts.listed.first();

    match (incident.clusters.as_slice(), first) {
        ([one, other], _) if is_about_link => format!("latency?from={one}&to={other}&"),
        (_, Some(impact)) => format!("services/{}?", impact.import.service),
        _ if incident.problem == FailureKind::LinkLossy.code() => "latency?".to_owned(),
        _ => "timeline?".to_owned(),
    }
}
