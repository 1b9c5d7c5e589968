//! The problems of the health report, as the pages show them.

use federation_health::{LocalFailure, Problem, RefusedAgent, Severity};
use federation_model::ClusterId;
use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;

/// Expiring certificates listed one by one; the others are only counted.
const MAX_NAMED_CERTIFICATES: usize = 2;

#[derive(Debug, Serialize, PartialEq, Eq)]
pub(super) struct ProblemRow {
    grave: bool,
    code: &'static str,
    text: String,
    /// The causes that the text only counts.
    details: Vec<String>,
    /// The command that shows details or solves it.
    command: String,
    /// Path of the page with details, relative to the dashboard.
    page: String,
    runbook: &'static str,
}

/// The health of the clusterset, shown on every page.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct HealthSummary {
    /// The highest severity; absent if there is no problem.
    severity: Option<Severity>,
    /// Number of problems.
    problems: usize,
    /// The worst problem.
    text: String,
    /// When it was evaluated.
    at: u64,
}

impl HealthSummary {
    pub(crate) fn of(snapshot: &DashboardSnapshot) -> Self {
        let report = &snapshot.health;
        let worst = report.problems.first();
        Self {
            severity: worst.map(Problem::severity),
            problems: report.problems.len(),
            text: worst.map(ToString::to_string).unwrap_or_default(),
            at: report.now.0,
        }
    }
}

impl From<&Problem> for ProblemRow {
    fn from(problem: &Problem) -> Self {
        Self {
            grave: problem.severity() == Severity::Critical,
            code: problem.code(),
            text: problem.to_string(),
            details: problem.details(),
            command: problem.next_command(),
            page: page(problem),
            runbook: runbook(problem),
        }
    }
}

/// The highest severity of the problems that a cluster causes. A cut or slow link marks neither
/// of its ends.
pub(super) fn severity_of(snapshot: &DashboardSnapshot, cluster: &ClusterId) -> Option<Severity> {
    let causes = |problem: &&Problem| {
        let is_about_link = match problem {
            Problem::Calls(calls) => calls.cause.is_about_link(),
            Problem::LinkSlow(_) => true,
            _ => false,
        };
        !is_about_link
            && problem
                .clusters()
                .iter()
                .any(|name| name == cluster.as_str())
    };

    snapshot
        .health
        .problems
        .iter()
        .filter(causes)
        .map(Problem::severity)
        .min()
}

/// All problems, worst first.
pub(super) fn problems(snapshot: &DashboardSnapshot) -> Vec<ProblemRow> {
    let is_expiry = |problem: &&Problem| matches!(problem, Problem::CertificateExpiring { .. });
    let problems = &snapshot.health.problems;
    let certificates = problems.iter().filter(is_expiry).count();

    // Certificates issued on one day expire on one day, so most of them are only counted.
    let mut listed = 0;
    let mut rows: Vec<ProblemRow> = Vec::new();

    for problem in problems {
        listed += usize::from(is_expiry(&problem));
        if !is_expiry(&problem) || listed <= MAX_NAMED_CERTIFICATES {
            rows.push(problem.into());
        }
    }

    if certificates > MAX_NAMED_CERTIFICATES {
        let more = certificates - MAX_NAMED_CERTIFICATES;
        rows.push(ProblemRow {
            grave: false,
            code: "certificate_ending",
            text: format!("{more} more certificates expire soon or have expired"),
            details: Vec::new(),
            command: "isthmus trust status".to_owned(),
            page: "trust".to_owned(),
            runbook: "certificate-ending",
        });
    }

    rows
}

fn runbook(problem: &Problem) -> &'static str {
    match problem {
        Problem::NoLeader { .. } | Problem::NoQuorum { .. } => "control-plane-down",
        Problem::NoFaultTolerance { .. } => "quorum-at-risk",
        Problem::ServerUnreachable { .. }
        | Problem::ServerStalled { .. }
        | Problem::ServerLagging { .. }
        | Problem::MixedVersions { .. } => "servers",
        Problem::ClusterExpired { .. } | Problem::AgentDisconnected { .. } => "cluster-stale",
        Problem::CertificateExpiring { .. }
        | Problem::RotationStalled(_)
        | Problem::TokenNeeded { .. }
        | Problem::ClockDiffers { .. } => "certificate-ending",
        Problem::Calls(_)
        | Problem::LinkSlow(_)
        | Problem::DiskFull { .. }
        | Problem::SharedCa { .. }
        | Problem::AgentRefused(_)
        | Problem::PodsWithoutSidecar { .. }
        | Problem::PolicyNotEnforced { .. }
        | Problem::ResourcesIgnored { .. }
        | Problem::ConfigurationRejected { .. }
        | Problem::Local(_)
        | Problem::DataLost { .. }
        | Problem::RolledBack { .. }
        | Problem::DrainLost { .. }
        | Problem::AgentOutdated { .. }
        | Problem::DeclarationIgnored { .. }
        | Problem::DeclarationDiffers { .. }
        | Problem::ConflictingExports { .. } => "problems",
    }
}

fn page(problem: &Problem) -> String {
    match problem {
        Problem::Calls(calls)
            if calls.cause.is_about_link()
                && let [from, to] = calls.clusters.as_slice() =>
        {
            format!("latency?from={from}&to={to}")
        }
        Problem::LinkSlow(link) => {
            let [from, to] = &link.clusters;
            format!("latency?from={from}&to={to}")
        }
        Problem::Calls(calls) => match (calls.services.as_slice(), calls.down + calls.degraded) {
            ([service], 1) => format!("services/{service}"),
            _ if calls.down > 0 => "services?show=down".to_owned(),
            _ => "services?show=weak".to_owned(),
        },
        Problem::ClusterExpired { cluster, .. }
        | Problem::AgentDisconnected { cluster, .. }
        | Problem::PodsWithoutSidecar { cluster, .. }
        | Problem::PolicyNotEnforced { cluster, .. }
        | Problem::ResourcesIgnored { cluster, .. }
        | Problem::ConfigurationRejected { cluster, .. }
        | Problem::Local(LocalFailure { cluster, .. })
        | Problem::TokenNeeded { cluster }
        | Problem::DrainLost { cluster, .. }
        | Problem::AgentOutdated { cluster, .. }
        | Problem::AgentRefused(RefusedAgent { cluster, .. }) => format!("clusters/{cluster}"),
        // A removed cluster has no page.
        Problem::DeclarationDiffers { .. } => "audit".to_owned(),
        Problem::ConflictingExports { .. } => "services?show=disagreeing".to_owned(),
        Problem::SharedCa { .. }
        | Problem::CertificateExpiring { .. }
        | Problem::RotationStalled(_)
        | Problem::ClockDiffers { .. } => "trust".to_owned(),
        Problem::NoLeader { .. }
        | Problem::NoQuorum { .. }
        | Problem::NoFaultTolerance { .. }
        | Problem::ServerUnreachable { .. }
        | Problem::ServerStalled { .. }
        | Problem::ServerLagging { .. }
        | Problem::DiskFull { .. }
        | Problem::DataLost { .. }
        | Problem::RolledBack { .. }
        | Problem::DeclarationIgnored { .. }
        | Problem::MixedVersions { .. } => "servers".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use federation_model::{Command, FailoverInputs, Link, Recovery, UnixMillis};

    use super::*;
    use crate::dashboard::test_state::TestState;

    fn texts(snapshot: &DashboardSnapshot) -> Vec<(bool, String)> {
        problems(snapshot)
            .into_iter()
            .map(|row| (row.grave, row.text))
            .collect()
    }

    #[test]
    fn problems_are_sorted_worst_first() {
        let mut clusterset = TestState::new(&["east", "west"]);
        clusterset.export("west", "demo/a", 2, 2);
        assert_eq!(texts(&clusterset.snapshot()), []);

        clusterset.export("east", "demo/b", 0, 2).disconnect("west");
        let expected = [
            (true, "demo/b has no ready endpoints in east: traffic fails"),
            (
                true,
                "cluster west is disconnected: last heartbeat 0 ms ago; its 1 export is used as last resort",
            ),
        ];

        assert_eq!(
            texts(&clusterset.snapshot()),
            expected.map(|(grave, text)| (grave, text.to_owned()))
        );
    }

    #[test]
    fn unreachable_gateways_are_a_problem_of_the_services_behind_them() {
        let mut clusterset = TestState::new(&["east", "south", "west"]);
        clusterset.export("west", "demo/a", 2, 2);

        for from in ["east", "south"] {
            let recovery = Recovery::Down {
                since: UnixMillis(1),
            };

            let link = Link {
                round_trip: None,
                loss_percent: 100,
                recovery,
                relays: Vec::new(),
                is_lossy: false,
            };

            let inputs = FailoverInputs {
                links: [("west".parse().unwrap(), link)].into(),
                ..FailoverInputs::default()
            };
            let cluster = from.parse().unwrap();
            let instance = "0".repeat(32).parse().unwrap();

            clusterset.apply(Command::PutFailoverInputs {
                cluster,
                instance,
                inputs: Arc::new(inputs),
            });
        }

        let text = "the east-west gateways of west do not respond to east and south: traffic fails for demo/a";
        assert_eq!(texts(&clusterset.snapshot()), [(true, text.to_owned())]);
    }
}
