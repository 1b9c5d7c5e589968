//! One list of everything that happened: incidents of all kinds, and the actions of operators.

use federation_health::{Cause, FailureKind};
use serde::Serialize;

use super::{Event, EventKind};
use crate::history::incident_details::{DetailSources, TimedImpact};
use crate::history::incidents::Incident;

/// What an entry is about. The serialized names are part of the API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum EntryKind {
    Quorum,
    Server,
    Cluster,
    Gateway,
    Link,
    Service,
    Certificate,
    Operator,
}

/// Something that happened, or still lasts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Entry {
    pub(super) kind: EntryKind,
    /// `critical`, `warning` or `info`.
    pub(super) severity: &'static str,
    pub(super) text: String,
    pub(super) from: u64,
    /// Absent while it lasts. Equal to `from` for single events.
    pub(super) to: Option<u64>,
    #[serde(skip)]
    incident: Option<Incident>,
    /// Of an incident on the timeline.
    details: Option<Details>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct Details {
    /// The problem's code.
    problem: String,
    impacts: Vec<TimedImpact>,
    has_more_impacts: bool,
    /// The changes around it, the oldest first.
    changes: Vec<Change>,
    /// The page with the charts of that time.
    page: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct Change {
    at: u64,
    actor: String,
    action: &'static str,
    subject: String,
}

impl Entry {
    pub(super) fn add_details(&mut self, sources: &DetailSources<'_>) {
        let Some(incident) = self.incident.take() else {
            return;
        };

        let details = sources.details(&incident);
        let changes = details.changes.iter().map(|record| Change {
            at: record.at.0,
            actor: record.actor.name(),
            action: record.change.action(),
            subject: record.change.subject(),
        });

        self.details = Some(Details {
            problem: incident.problem,
            has_more_impacts: incident.impacts.has_more,
            changes: changes.collect(),
            impacts: details.impacts,
            page: details.page,
        });
    }
}

impl EntryKind {
    const ALL: [Self; 8] = [
        Self::Quorum,
        Self::Server,
        Self::Cluster,
        Self::Gateway,
        Self::Link,
        Self::Service,
        Self::Certificate,
        Self::Operator,
    ];

    fn as_str(self) -> &'static str {
        match self {
            Self::Quorum => "quorum",
            Self::Server => "server",
            Self::Cluster => "cluster",
            Self::Gateway => "gateway",
            Self::Link => "link",
            Self::Service => "service",
            Self::Certificate => "certificate",
            Self::Operator => "operator",
        }
    }

    /// The kind of a problem, by its code.
    fn of_problem(code: &str) -> Self {
        match code {
            "no_leader" | "no_quorum" | "no_spare" => Self::Quorum,
            "server_silent" | "server_stalled" | "server_behind" | "disk_full"
            | "mixed_versions" => Self::Server,
            "cluster_expired"
            | "agent_disconnected"
            | "agent_refused"
            | "pods_without_sidecar"
            | "policy_not_enforced"
            | "resources_ignored"
            | "configuration_rejected" => Self::Cluster,
            "certificate_ending" | "shared_ca" | "rotation_stalled" | "token_needed"
            | "clock_differs" => Self::Certificate,
            "link_slow" | "link_lossy" => Self::Link,
            _ if FailureKind::from_code(code).is_some() => Self::Cluster,
            _ => match Cause::from_code(code) {
                Cause::NoGateway => Self::Gateway,
                Cause::GatewaysUnreachable
                | Cause::LinkDown
                | Cause::NoRelay
                | Cause::NoInternalPort
                | Cause::RelayNotAllowed
                | Cause::DirectLinkCut => Self::Link,
                _ => Self::Service,
            },
        }
    }
}

impl std::str::FromStr for EntryKind {
    type Err = ();
    fn from_str(text: &str) -> Result<Self, ()> {
        Self::ALL
            .into_iter()
            .find(|kind| kind.as_str() == text)
            .ok_or(())
    }
}

impl From<&Incident> for Entry {
    fn from(incident: &Incident) -> Self {
        Self {
            kind: EntryKind::of_problem(&incident.problem),
            severity: if incident.critical {
                "critical"
            } else {
                "warning"
            },
            text: incident.text.clone(),
            from: incident.from,
            to: incident.to,
            incident: Some(incident.clone()),
            details: None,
        }
    }
}

impl From<&Event> for Entry {
    fn from(event: &Event) -> Self {
        let (kind, severity) = match event.mark {
            EventKind::Operation => (EntryKind::Operator, "info"),
            EventKind::Problem | EventKind::Recovery => (EntryKind::Cluster, "info"),
            EventKind::Abort => (EntryKind::Cluster, "warning"),
        };

        Self {
            kind,
            severity,
            text: event.text.clone(),
            from: event.at,
            to: Some(event.at),
            incident: None,
            details: None,
        }
    }
}
