//! The texts of problems, and the next step for each.

use std::fmt;

use federation_model::DrainScope;
use federation_model::reported_status::format_age;

use super::Problem;
use crate::{FailureKind, IgnoredResource, LocalFailure, RefusedAgent};

impl Problem {
    /// The command that shows details or solves the problem.
    pub fn next_command(&self) -> String {
        match self {
            Self::NoLeader { .. }
            | Self::NoQuorum { .. }
            | Self::NoFaultTolerance { .. }
            | Self::ServerUnreachable { .. }
            | Self::ServerStalled { .. }
            | Self::ServerLagging { .. }
            | Self::DiskFull { .. }
            | Self::MixedVersions { .. } => "isthmus members".to_owned(),
            Self::DataLost { .. } => "isthmus recover --context CONTEXT".to_owned(),
            Self::RolledBack { .. }
            | Self::DeclarationIgnored { .. }
            | Self::DeclarationDiffers { .. } => "isthmus audit".to_owned(),
            Self::LinkSlow(_)
            | Self::Local(LocalFailure {
                kind: FailureKind::LinkLossy,
                ..
            }) => "isthmus latency".to_owned(),
            Self::DrainLost { cluster, scope } => {
                let option = match scope.parse() {
                    Ok(DrainScope::Service(service)) => format!(" --service {service}"),
                    Ok(DrainScope::Zone(zone)) => format!(" --zone {zone}"),
                    Ok(DrainScope::Cluster) | Err(_) => String::new(),
                };
                format!("isthmus drain {cluster}{option}")
            }
            Self::Local(LocalFailure {
                kind: FailureKind::TrafficOverridden,
                ..
            }) => "kubectl -n isthmus-system get trafficoverrides".to_owned(),
            Self::Calls(calls) => match (calls.services.first(), calls.worst_caller()) {
                (Some(service), Some(caller)) => {
                    format!("isthmus explain {service} --from {caller}")
                }
                _ => "isthmus services".to_owned(),
            },
            Self::ClusterExpired { .. }
            | Self::AgentDisconnected { .. }
            | Self::AgentRefused(_)
            | Self::Local(LocalFailure {
                kind: FailureKind::RelayUnusable,
                ..
            }) => "isthmus clusters".to_owned(),
            Self::ConflictingExports { .. } => "isthmus services".to_owned(),
            Self::ResourcesIgnored { resources, .. } => resources
                .first()
                .map(IgnoredResource::command)
                .unwrap_or_default(),
            Self::PolicyNotEnforced { .. } => "kubectl events -A --types=Warning".to_owned(),
            Self::PodsWithoutSidecar { .. }
            | Self::ConfigurationRejected { .. }
            | Self::Local(LocalFailure {
                kind: FailureKind::EnvoyUntested,
                ..
            }) => "isthmus proxy status".to_owned(),
            Self::Local(LocalFailure {
                kind: FailureKind::TermConflict,
                ..
            }) => "isthmus promote SERVICE CLUSTER".to_owned(),
            Self::Local(LocalFailure {
                kind: FailureKind::FailoverRestricted | FailureKind::ConnectionsDirect,
                ..
            }) => "kubectl get networkpolicies,authorizationpolicies -A".to_owned(),
            Self::Local(LocalFailure {
                kind: FailureKind::SidecarKilled,
                ..
            }) => "kubectl -n NAMESPACE describe pod POD".to_owned(),
            Self::TokenNeeded { cluster } => format!("isthmus token create --cluster {cluster}"),
            Self::ClockDiffers { .. } => "timedatectl status".to_owned(),
            Self::SharedCa { .. }
            | Self::CertificateExpiring { .. }
            | Self::RotationStalled(_)
            | Self::Local(LocalFailure {
                kind: FailureKind::TrustIncomplete | FailureKind::NameConstraintsMissing,
                ..
            }) => "isthmus trust status".to_owned(),
            Self::Local(LocalFailure {
                kind:
                    FailureKind::NodeUnreachable
                    | FailureKind::ReplicasShareNode
                    | FailureKind::ZoneWithoutGateway
                    | FailureKind::GatewayLimitReached,
                ..
            }) => "kubectl -n isthmus-system get pods -o wide".to_owned(),
            Self::Local(_) | Self::AgentOutdated { .. } => {
                "kubectl -n isthmus-system logs -l app.kubernetes.io/name=isthmus-agent".to_owned()
            }
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader {
                voters,
                unreachable,
            } => write!(
                f,
                "no leader: changes fail until a majority of the {voters} voters can reach each other \
                 ({unreachable} servers are unreachable from here)"
            ),
            Self::NoQuorum { millis } => write!(
                f,
                "the leader has had no answer from a majority for {}: changes fail",
                format_age(*millis)
            ),
            Self::DataLost { clusters } => write!(
                f,
                "the servers have lost their data: the agents of {} belong to an earlier catalog, keep \
                 their last state and receive no changes",
                some_of(clusters)
            ),
            Self::RolledBack { reporter, millis } => write!(
                f,
                "the servers have started from an old copy of their data: {} ago, the agent of {reporter} \
                 had a later revision; the agents have returned what they had stored",
                format_age(*millis)
            ),
            Self::DrainLost { cluster, scope } => write!(
                f,
                "a restore has ended the drain of {cluster} (scope {scope}), which now gets traffic; \
                 repeat the drain, or confirm its end with isthmus undrain"
            ),
            Self::DeclarationIgnored { server, cause } => {
                write!(
                    f,
                    "server {server} ignores its declaration of members: {cause}"
                )
            }
            Self::DeclarationDiffers { cluster, cause } => {
                write!(f, "{cluster} differs from its declaration: {cause}")
            }
            Self::AgentOutdated { cluster, millis } => write!(
                f,
                "the agent of {cluster} has applied no recent revision for {}: changes do not reach {cluster}",
                format_age(*millis)
            ),
            Self::NoFaultTolerance { voters, reachable } => {
                write!(
                    f,
                    "{reachable} of {voters} voters are reachable: if one more fails, changes fail"
                )
            }
            Self::ServerUnreachable { server, reason } => {
                write!(f, "server {server} is unreachable from here: {reason}")
            }
            Self::ServerStalled { server } => write!(
                f,
                "server {server} does not acknowledge log entries: check its Raft port and its disk"
            ),
            Self::ServerLagging { server, entries } => {
                write!(f, "server {server} lags by {entries} entries")
            }
            Self::SharedCa { clusters } => write!(
                f,
                "clusters {} use the same CA key, so each can issue certificates for the others; give each its own CA",
                clusters.join(", ")
            ),
            Self::AgentRefused(RefusedAgent {
                cluster,
                trust_domain: Some(domain),
                ..
            }) => write!(
                f,
                "no operator has assigned the trust domain {domain} to cluster {cluster}, so the servers reject its \
                 changes; restore the agent's trust domain, or allow the new one: isthmus trust assign {cluster} {domain}"
            ),
            Self::AgentRefused(RefusedAgent {
                cluster,
                instance,
                copied: true,
                ..
            }) => write!(
                f,
                "two agents with the identity {instance} run for cluster {cluster}, and overwrite each other's exports; stop \
                 the copy, and remove its data directory and its Secret isthmus-agent"
            ),
            Self::AgentRefused(RefusedAgent {
                cluster,
                instance,
                copied: false,
                ..
            }) => write!(
                f,
                "agent {instance} was rejected: cluster {cluster} belongs to another agent; to replace that agent: isthmus \
                 token create --cluster {cluster} --replace"
            ),
            Self::ClusterExpired {
                cluster,
                millis,
                exports,
            } => {
                let age = format_age(*millis);
                let exports = if *exports == 1 {
                    "1 export is".into()
                } else {
                    format!("{exports} exports are")
                };

                write!(
                    f,
                    "cluster {cluster} is disconnected: last heartbeat {age} ago; its {exports} used as last resort"
                )
            }
            Self::Calls(calls) => calls.fmt(f),
            Self::LinkSlow(link) => link.fmt(f),
            Self::DiskFull { server } => {
                write!(f, "the disk of server {server} is full: it rejects changes")
            }
            Self::AgentDisconnected { cluster, millis } => write!(
                f,
                "the agent of {cluster} has been disconnected for {}: changes in {cluster} do not reach other clusters",
                format_age(*millis)
            ),
            Self::ConflictingExports { services } => {
                let services = if *services == 1 {
                    "1 service has".to_owned()
                } else {
                    format!("{services} services have")
                };

                write!(
                    f,
                    "{services} conflicting exports; the oldest takes precedence"
                )
            }
            Self::PolicyNotEnforced { cluster, policies } => {
                write!(
                    f,
                    "policies of {cluster} are not enforced as written: {}",
                    some_of(policies)
                )
            }
            Self::PodsWithoutSidecar { cluster, pods } => {
                write!(
                    f,
                    "pods of {cluster} have no sidecar, but new ones would get one: restart {}",
                    some_of(pods)
                )
            }
            Self::ConfigurationRejected {
                cluster,
                proxies,
                error,
            } => {
                write!(
                    f,
                    "proxies of {cluster} report errors: {}: {error}",
                    some_of(proxies)
                )
            }
            Self::TokenNeeded { cluster } => write!(
                f,
                "cluster {cluster} was off for longer than max_offline_days of the servers: its agent needs a new join token"
            ),
            Self::ClockDiffers {
                owner,
                offset_millis,
            } => {
                let span = format_age(offset_millis.unsigned_abs());
                let side = if *offset_millis < 0 {
                    "behind"
                } else {
                    "ahead of"
                };
                write!(
                    f,
                    "the clock of {owner} is {span} {side} the clusterset's clock, so certificates can be rejected; synchronize it"
                )
            }
            Self::RotationStalled(rotation) => write!(
                f,
                "the CA rotation of {} has waited for {} in the step {}: it needs {}",
                rotation.cluster,
                format_age(rotation.millis),
                rotation.step,
                some_of(&rotation.waits_for)
            ),
            Self::CertificateExpiring { what, seconds } => {
                let span = format_age(seconds.unsigned_abs().saturating_mul(1_000));
                if *seconds < 0 {
                    write!(f, "the {what} expired {span} ago")?;
                } else {
                    write!(f, "the {what} expires in {span}")?;
                }
                f.write_str("; see docs/runbooks/certificate-ending.md")
            }
            Self::Local(LocalFailure {
                kind,
                cluster,
                causes,
            }) => write!(f, "{}: {}", kind.describe(cluster), first_of(causes)),
            Self::ResourcesIgnored { cluster, resources } => {
                write!(
                    f,
                    "resources of {cluster} do not apply as written: {}",
                    first_of(resources)
                )
            }
            Self::MixedVersions { versions } => {
                write!(
                    f,
                    "the servers run versions {}: finish the upgrade",
                    versions.join(" and ")
                )
            }
        }
    }
}

/// The first cause, and the number of the others.
fn first_of(causes: &[impl fmt::Display]) -> String {
    match causes {
        [] => String::new(),
        [only] => only.to_string(),
        [first, others @ ..] => format!("{first} (and {} more)", others.len()),
    }
}

/// The first names, and the number of the others.
fn some_of(names: &[String]) -> String {
    let (named, others) = names.split_at(names.len().min(3));
    let others = if others.is_empty() {
        String::new()
    } else {
        format!(" and {} others", others.len())
    };
    named.join(", ") + &others
}
