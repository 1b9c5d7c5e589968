//! The problems that operators see: their severity, text and next step.

mod text;

use federation_model::ids::ClusterId;
use serde::Serialize;

use super::call_problem::CallProblem;
use super::calls::HealthState;
use super::federation::RefusedAgent;
use super::ignored::IgnoredResource;
use super::local_failure::{FailureKind, LocalFailure};
use super::slow_link::SlowLink;
use super::time::StalledRotation;

/// How urgent a problem is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Calls or changes fail, or trust is at risk.
    Critical,
    /// Everything works, but less reliably, or not for long.
    Warning,
}

impl Severity {
    /// The name in JSON and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
        }
    }
}

/// A problem with what an operator needs to know about it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    #[serde(flatten)]
    pub problem: Problem,
    /// How urgent it is.
    pub severity: Severity,
    /// The problem as text.
    pub text: String,
    /// The command that shows details or solves the problem.
    pub next_command: String,
}

impl From<Problem> for Finding {
    fn from(problem: Problem) -> Self {
        let severity = problem.severity();
        let text = problem.to_string();
        Self {
            severity,
            text,
            next_command: problem.next_command(),
            problem,
        }
    }
}

/// A problem for an operator. Variants are sorted by severity, worst first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(tag = "problem", rename_all = "snake_case")]
pub enum Problem {
    /// There is no leader. Reads work, changes do not.
    NoLeader {
        /// Number of voters.
        voters: usize,
        /// Number of unreachable servers.
        #[serde(rename = "silent")]
        unreachable: usize,
    },
    /// The leader has lost its majority.
    NoQuorum {
        /// For how many milliseconds.
        millis: u64,
    },
    /// The servers have started without the catalog of these clusters, whose agents keep their
    /// views.
    DataLost { clusters: Vec<String> },
    /// The servers have started from an old copy of their data.
    RolledBack {
        /// The cluster whose agent had a later revision.
        reporter: String,
        /// Milliseconds since the servers noticed it.
        millis: u64,
    },
    /// A restore or rollback has ended a drain.
    DrainLost {
        cluster: String,
        /// `*`, `namespace/service` or `zone=NAME`.
        scope: String,
    },
    /// The agent of a cluster renews its lease, but applies no recent revision.
    AgentOutdated {
        cluster: String,
        /// For how many milliseconds.
        millis: u64,
    },
    /// The loss of one more server would stop all changes.
    #[serde(rename = "no_spare")]
    NoFaultTolerance {
        /// Number of voters.
        voters: usize,
        /// Number of reachable voters.
        #[serde(rename = "answering")]
        reachable: usize,
    },
    /// A server is unreachable.
    #[serde(rename = "server_silent")]
    ServerUnreachable {
        /// The id of the server.
        server: u64,
        /// The connection error.
        #[serde(rename = "why")]
        reason: String,
    },
    /// A server responds, but does not acknowledge the leader's log entries.
    ServerStalled {
        /// The id of the server.
        server: u64,
    },
    /// A server lags behind the others.
    #[serde(rename = "server_behind")]
    ServerLagging {
        /// The id of the server.
        server: u64,
        /// Number of missing log entries.
        entries: u64,
    },
    /// Several clusters use the same CA key, so each can issue certificates for the others.
    SharedCa { clusters: Vec<String> },
    /// Calls between clusters fail or are degraded.
    Calls(CallProblem),
    /// The round trip between two clusters is far above its baseline.
    LinkSlow(SlowLink),
    /// The disk of a server is full, so it refuses changes.
    DiskFull {
        /// The id of the server.
        server: u64,
    },
    /// An agent was refused, because its cluster belongs to another agent or has another trust
    /// domain.
    AgentRefused(RefusedAgent),
    /// A cluster was off for longer than the servers allow.
    TokenNeeded { cluster: String },
    /// The lease of a cluster has expired.
    ClusterExpired {
        cluster: String,
        /// For how many milliseconds.
        millis: u64,
        /// Number of its exports, which are used as last resort.
        exports: u32,
    },
    /// The agent of a cluster is connected to no server. Its lease is still valid.
    AgentDisconnected {
        cluster: String,
        /// For how many milliseconds.
        millis: u64,
    },
    /// The declaration in the file of a server is invalid, old or rejected.
    DeclarationIgnored {
        /// The id of the server.
        server: u64,
        cause: String,
    },
    /// A command has changed what the declaration says about a cluster, or a member has no entry.
    DeclarationDiffers { cluster: String, cause: String },
    /// The exports of some services differ between clusters.
    ConflictingExports {
        /// Number of services.
        services: u32,
    },
    /// Security policies are invalid, or miss the workloads that they are meant for.
    PolicyNotEnforced {
        cluster: String,
        /// The policies, each with the cause.
        policies: Vec<String>,
    },
    /// An agent ignores resources, in whole or in part.
    ResourcesIgnored {
        cluster: String,
        /// At least one.
        resources: Vec<IgnoredResource>,
    },
    /// Pods should have a sidecar but have none.
    PodsWithoutSidecar {
        cluster: String,
        /// The pods (`namespace/name`).
        pods: Vec<String>,
    },
    /// Envoys reject their configuration, and keep the previous one. After a rejected policy, they
    /// deny all clients. Also the errors of node proxies.
    ConfigurationRejected {
        cluster: String,
        /// The Envoys, by pod or node id.
        proxies: Vec<String>,
        /// The error of the first one.
        error: String,
    },
    /// A wall clock differs from the clusterset's clock by more than a minute.
    ClockDiffers {
        /// A cluster, a server, or the machine of the operator.
        owner: String,
        /// Negative if the wall clock is behind.
        offset_millis: i64,
    },
    /// A step of a CA rotation has lasted for more than an hour.
    RotationStalled(StalledRotation),
    /// A certificate has expired, its renewal is overdue, or an operator must renew it soon.
    #[serde(rename = "certificate_ending")]
    CertificateExpiring {
        /// A description of the certificate.
        what: String,
        /// Seconds until it expires; negative after that.
        seconds: i64,
    },
    /// The servers run different versions, as they do during an upgrade.
    MixedVersions { versions: Vec<String> },
    /// A failure that the agent of a cluster reports.
    #[serde(untagged)]
    Local(LocalFailure),
}

impl Problem {
    /// How urgent it is.
    pub fn severity(&self) -> Severity {
        let critical = match self {
            Self::NoLeader { .. }
            | Self::NoQuorum { .. }
            | Self::DataLost { .. }
            | Self::RolledBack { .. }
            | Self::DrainLost { .. }
            | Self::AgentOutdated { .. }
            | Self::SharedCa { .. }
            | Self::DiskFull { .. }
            | Self::TokenNeeded { .. }
            | Self::ClusterExpired { .. } => true,
            Self::Local(failure) => failure.kind == FailureKind::TermConflict,
            Self::Calls(calls) => calls.state == HealthState::Down,
            Self::CertificateExpiring { seconds, .. } => *seconds < 0,
            Self::NoFaultTolerance { .. }
            | Self::ServerUnreachable { .. }
            | Self::ServerStalled { .. }
            | Self::ServerLagging { .. }
            | Self::LinkSlow(_)
            | Self::AgentRefused(_)
            | Self::AgentDisconnected { .. }
            | Self::DeclarationIgnored { .. }
            | Self::DeclarationDiffers { .. }
            | Self::ConflictingExports { .. }
            | Self::PodsWithoutSidecar { .. }
            | Self::PolicyNotEnforced { .. }
            | Self::ResourcesIgnored { .. }
            | Self::ConfigurationRejected { .. }
            | Self::ClockDiffers { .. }
            | Self::RotationStalled(_)
            | Self::MixedVersions { .. } => false,
        };

        if critical {
            Severity::Critical
        } else {
            Severity::Warning
        }
    }

    /// The code, as in the field `problem` of the JSON output; for calls, their cause.
    pub fn code(&self) -> &'static str {
        match self {
            Self::NoLeader { .. } => "no_leader",
            Self::NoQuorum { .. } => "no_quorum",
            Self::DataLost { .. } => "data_lost",
            Self::RolledBack { .. } => "rolled_back",
            Self::DrainLost { .. } => "drain_lost",
            Self::AgentOutdated { .. } => "agent_outdated",
            Self::NoFaultTolerance { .. } => "no_spare",
            Self::ServerUnreachable { .. } => "server_silent",
            Self::ServerStalled { .. } => "server_stalled",
            Self::ServerLagging { .. } => "server_behind",
            Self::SharedCa { .. } => "shared_ca",
            Self::Calls(calls) => calls.cause.code(),
            Self::LinkSlow(_) => "link_slow",
            Self::DiskFull { .. } => "disk_full",
            Self::AgentRefused(_) => "agent_refused",
            Self::ClusterExpired { .. } => "cluster_expired",
            Self::AgentDisconnected { .. } => "agent_disconnected",
            Self::DeclarationIgnored { .. } => "declaration_ignored",
            Self::DeclarationDiffers { .. } => "declaration_differs",
            Self::ConflictingExports { .. } => "conflicting_exports",
            Self::PodsWithoutSidecar { .. } => "pods_without_sidecar",
            Self::PolicyNotEnforced { .. } => "policy_not_enforced",
            Self::ResourcesIgnored { .. } => "resources_ignored",
            Self::ConfigurationRejected { .. } => "configuration_rejected",
            Self::TokenNeeded { .. } => "token_needed",
            Self::ClockDiffers { .. } => "clock_differs",
            Self::RotationStalled(_) => "rotation_stalled",
            Self::CertificateExpiring { .. } => "certificate_ending",
            Self::MixedVersions { .. } => "mixed_versions",
            Self::Local(failure) => failure.kind.code(),
        }
    }

    /// The causes that its text only counts.
    pub fn details(&self) -> Vec<String> {
        match self {
            Self::ResourcesIgnored { resources, .. } => {
                resources.iter().skip(1).map(ToString::to_string).collect()
            }
            Self::Local(failure) => failure.causes.iter().skip(1).cloned().collect(),
            _ => Vec::new(),
        }
    }

    /// Distinguishes it from other problems with the same code. Stays the same while the problem
    /// lasts.
    pub fn subject(&self) -> String {
        match self {
            Self::Calls(calls) if calls.clusters.is_empty() => calls
                .services
                .first()
                .map(ToString::to_string)
                .unwrap_or_default(),
            Self::ServerUnreachable { server, .. }
            | Self::ServerLagging { server, .. }
            | Self::ServerStalled { server }
            | Self::DeclarationIgnored { server, .. }
            | Self::DiskFull { server } => format!("server {server}"),
            Self::ClockDiffers { owner, .. } => owner.clone(),
            Self::CertificateExpiring { what, .. } => what.clone(),
            Self::AgentRefused(agent) => format!("{} {}", agent.cluster, agent.instance),
            Self::DrainLost { cluster, scope } => format!("{cluster} {scope}"),
            _ => self.clusters().join(" "),
        }
    }

    /// The clusters that cause it; one empty name if it does not belong to clusters.
    pub fn clusters(&self) -> Vec<String> {
        let names = |clusters: &[ClusterId]| clusters.iter().map(ToString::to_string).collect();
        let clusters: Vec<String> = match self {
            Self::Calls(calls) if calls.clusters.is_empty() => names(&calls.callers),
            Self::Calls(calls) => names(&calls.clusters),
            Self::LinkSlow(link) => names(&link.clusters),
            Self::SharedCa { clusters } => clusters.clone(),
            Self::AgentRefused(RefusedAgent { cluster, .. })
            | Self::Local(LocalFailure { cluster, .. })
            | Self::RotationStalled(StalledRotation { cluster, .. })
            | Self::TokenNeeded { cluster }
            | Self::ClusterExpired { cluster, .. }
            | Self::DrainLost { cluster, .. }
            | Self::DeclarationDiffers { cluster, .. }
            | Self::AgentOutdated { cluster, .. }
            | Self::AgentDisconnected { cluster, .. }
            | Self::PodsWithoutSidecar { cluster, .. }
            | Self::PolicyNotEnforced { cluster, .. }
            | Self::ResourcesIgnored { cluster, .. }
            | Self::ConfigurationRejected { cluster, .. } => vec![cluster.clone()],
            Self::NoLeader { .. }
            | Self::NoQuorum { .. }
            | Self::NoFaultTolerance { .. }
            | Self::ServerUnreachable { .. }
            | Self::ServerStalled { .. }
            | Self::ServerLagging { .. }
            | Self::DiskFull { .. }
            | Self::DeclarationIgnored { .. }
            | Self::ConflictingExports { .. }
            | Self::ClockDiffers { .. }
            | Self::CertificateExpiring { .. }
            | Self::DataLost { .. }
            | Self::RolledBack { .. }
            | Self::MixedVersions { .. } => Vec::new(),
        };

        if clusters.is_empty() {
            vec![String::new()]
        } else {
            clusters
        }
    }
}
