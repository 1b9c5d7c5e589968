//! `incidents`: the problems of a period, the clients that they hit, and the changes around them.

use std::time::SystemTime;

use federation_api::federation as wire;
use serde::Serialize;

use super::audit::AuditEntry;
use crate::arguments::{ConnectionArgs, Format, PeriodArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::{Report, counted, format_age, format_unix_millis, print};

/// The incidents that one server has recorded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct IncidentList {
    /// Oldest first.
    pub incidents: Vec<Incident>,
    /// Number of earlier incidents in the period.
    pub omitted: u32,
    /// Oldest first.
    pub gaps: Vec<Gap>,
    /// The clusterset's time.
    pub now_unix_millis: u64,
}

/// A part of the period in which the server did not run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Gap {
    pub start_unix_millis: u64,
    pub end_unix_millis: u64,
}

/// A problem that lasted for some time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Incident {
    /// The code of the problem.
    pub problem: String,
    /// `critical` or `warning`.
    pub severity: &'static str,
    pub text: String,
    /// The clusters that cause it.
    pub clusters: Vec<String>,
    pub start_unix_millis: u64,
    /// Absent while it lasts.
    pub end_unix_millis: Option<u64>,
    pub impacts: Vec<Impact>,
    /// Whether there were too many impacts to list all.
    pub has_more_impacts: bool,
    /// By operators, and of the affected exports.
    pub changes: Vec<AuditEntry>,
    /// The path of the dashboard's page with the charts of that time.
    pub dashboard_path: String,
}

/// The effect of an incident on the clients of one service in one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Impact {
    pub service: String,
    pub client_cluster: String,
    /// `namespace/name` of the known calling workloads.
    pub workloads: Vec<String>,
    /// The clusters that served them during the incident.
    pub served_by: Vec<String>,
    pub unavailable_millis: u64,
}

pub(super) async fn run(
    connection: &ConnectionArgs,
    period: PeriodArgs,
    output: Format,
) -> Result<(), Failure> {
    let period = period.to_wire(SystemTime::now())?;
    let client = Client::connect(connection).await?;

    let response = client.call(client.admin.incidents(period)).await?;
    print(&IncidentList::from(response), output)
}

impl From<wire::IncidentsResponse> for IncidentList {
    fn from(response: wire::IncidentsResponse) -> Self {
        let gaps = response.gaps.iter().map(|gap| Gap {
            start_unix_millis: gap.start_unix_millis,
            end_unix_millis: gap.end_unix_millis,
        });

        Self {
            incidents: response
                .incidents
                .into_iter()
                .rev()
                .map(Into::into)
                .collect(),
            omitted: response.omitted,
            gaps: gaps.collect(),
            now_unix_millis: response.now_unix_millis,
        }
    }
}

impl From<wire::Incident> for Incident {
    fn from(incident: wire::Incident) -> Self {
        let impacts = incident.impacts.into_iter().map(|impact| Impact {
            service: impact.service,
            client_cluster: impact.client_cluster,
            workloads: impact.workloads,
            served_by: impact.served_by,
            unavailable_millis: impact.unavailable_millis,
        });

        Self {
            problem: incident.problem,
            severity: if incident.is_critical {
                "critical"
            } else {
                "warning"
            },
            text: incident.text,
            clusters: incident.clusters,
            start_unix_millis: incident.start_unix_millis,
            end_unix_millis: incident.end_unix_millis,
            impacts: impacts.collect(),
            has_more_impacts: incident.has_more_impacts,
            changes: incident.changes.into_iter().map(Into::into).collect(),
            dashboard_path: format!("/dashboard/{}", incident.page),
        }
    }
}

impl Report for IncidentList {
    fn to_text(&self) -> String {
        let incidents = self.incidents.iter();
        let mut parts: Vec<String> = incidents
            .map(|it| it.to_text(self.now_unix_millis))
            .collect();
        if parts.is_empty() {
            parts.push("No incidents were recorded in this period\n".to_owned());
        }

        if self.omitted > 0 {
            let omitted = counted(self.omitted as usize, "earlier incident");
            parts.push(format!("Note: the list omits {omitted}; use --until\n"));
        }
        if !self.gaps.is_empty() {
            parts.push(self.gaps.iter().map(Gap::to_text).collect());
        }
        parts.join("\n")
    }
}

impl Gap {
    fn to_text(&self) -> String {
        format!(
            "Note: the server did not run from {} to {}, and knows no incidents of that time\n",
            format_unix_millis(self.start_unix_millis),
            format_unix_millis(self.end_unix_millis)
        )
    }
}

impl Incident {
    fn to_text(&self, now_unix_millis: u64) -> String {
        let start = self.start_unix_millis;
        let end = self.end_unix_millis;
        let mut text = format!(
            "{} to {} ({})  {} [{}]\n  {}\n",
            format_unix_millis(start),
            end.map_or_else(|| "now".to_owned(), format_unix_millis),
            format_age(end.unwrap_or(now_unix_millis).saturating_sub(start)),
            self.severity,
            self.problem,
            self.text,
        );

        text.extend(self.impacts.iter().map(Impact::to_text));
        if self.has_more_impacts {
            text.push_str("    hit:    more services\n");
        }

        for change in &self.changes {
            let at = format_unix_millis(change.at_unix_millis);
            let what = [change.actor.as_str(), &change.action, &change.subject].join(" ");
            text.push_str(&format!("    change: {at} {}\n", what.trim_end()));
        }
        text + &format!("    charts: {}\n", self.dashboard_path)
    }
}

impl Impact {
    fn to_text(&self) -> String {
        let mut clients = self.client_cluster.clone();
        if !self.workloads.is_empty() {
            clients = format!("{} in {clients}", self.workloads.join(", "));
        }

        let mut parts = vec![format!("{} for {clients}", self.service)];
        if self.unavailable_millis > 0 {
            parts.push(format!(
                "unavailable for {}",
                format_age(self.unavailable_millis)
            ));
        }
        if !self.served_by.is_empty() {
            parts.push(format!("served by {}", self.served_by.join(", ")));
        }
        format!("    hit:    {}\n", parts.join("; "))
    }
}
