//! Health of the servers, agents and certificates.

use std::collections::BTreeSet;

use serde::Serialize;

use super::call_problem::CallProblem;
use super::local_failure::{LocalFailure, LocalFailures};
use super::problem::Problem;

/// A server that lags by more entries than this has a problem.
const MAX_LAG: u64 = 1_000;
/// Milliseconds without an answer from a majority after which a leader counts as lost. Heartbeats
/// are sent five times a second.
const QUORUM_MILLIS: u64 = 2_000;

/// The status from which problems are found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FederationHealth {
    /// Whether the queried server knows a leader.
    pub has_leader: bool,
    /// On the leader: milliseconds since the last answer from a majority.
    pub quorum_millis: Option<u64>,
    /// All members.
    pub servers: Vec<ServerHealth>,
    /// The members that do not acknowledge log entries, according to the leader.
    pub stalled_servers: BTreeSet<u64>,
    /// Clusters with an expired lease.
    pub expired: Vec<ExpiredCluster>,
    /// Certificates that expire soon or have expired: description and remaining seconds.
    pub expiring_certificates: Vec<(String, i64)>,
    /// Groups of clusters that use the same CA key.
    pub shared_cas: Vec<Vec<String>>,
    /// Agents that a server refused, because of their identity or their trust domain.
    pub refused_agents: BTreeSet<RefusedAgent>,
    /// Clusters with a valid lease whose agent is connected to no server, and for how many
    /// milliseconds.
    pub disconnected_agents: Vec<(String, u64)>,
    /// Unhealthy calls between clusters.
    pub calls: Vec<CallProblem>,
    /// Number of services with conflicting exports.
    pub conflicts: u32,
    /// Clusters whose Envoys or sidecars need attention.
    pub proxies: Vec<ProxyProblems>,
}

/// What needs attention in a cluster: its proxies, and the failures that its agent reports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProxyProblems {
    pub cluster: String,
    /// Running pods (`namespace/name`) that should have a sidecar but have none.
    pub pods_without_sidecar: Vec<String>,
    /// Security policies that are not enforced as written, each with the cause.
    pub policies: Vec<String>,
    /// Envoys that reject their configuration.
    pub rejecting: Vec<String>,
    /// The error of the first one.
    pub error: String,
    /// The failures that the agent reports.
    pub failures: LocalFailures,
}

/// An agent that is not the one that its cluster belongs to, or that has another trust domain than
/// its cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct RefusedAgent {
    /// The cluster in its certificate.
    pub cluster: String,
    /// Its instance id, as in the agent's `/status`.
    pub instance: String,
    /// Whether two running agents have this id, because a data directory or Secret was copied.
    /// Neither is refused.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub copied: bool,
    /// The trust domain of the agent, if the cause is that no operator has assigned it to the
    /// cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trust_domain: Option<String>,
}

/// The status of one server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerHealth {
    pub id: u64,
    /// Whether it is a voter.
    pub votes: bool,
    /// Its answer to a status request.
    pub answer: ServerAnswer,
}

/// The answer of a server to a status request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServerAnswer {
    /// The server responded.
    Up {
        /// The last applied log entry.
        revision: u64,
        /// The version of the server.
        version: String,
        /// Whether its disk is full, so that it refuses changes.
        disk_full: bool,
    },
    /// The request failed with this error.
    Unreachable(String),
    /// No request was sent yet.
    NotQueried,
}

/// A cluster with an expired lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpiredCluster {
    pub cluster: String,
    /// Milliseconds since the lease expired.
    pub millis: u64,
    /// Number of services that it exports.
    pub exports: u32,
}

impl FederationHealth {
    /// All problems, worst first.
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let is_unreachable =
            |server: &&ServerHealth| matches!(server.answer, ServerAnswer::Unreachable(_));
        let unreachable = self.servers.iter().filter(is_unreachable).count();
        let voters = self.servers.iter().filter(|server| server.votes).count();
        let is_stalled = |server: &ServerHealth| self.stalled_servers.contains(&server.id);
        let is_available = |server: &&ServerHealth| !is_unreachable(server) && !is_stalled(server);

        let reachable = self
            .servers
            .iter()
            .filter(|server| server.votes)
            .filter(is_available)
            .count();

        match self.quorum_millis {
            // The server has just started, and knows no members yet.
            _ if voters == 0 => {}
            _ if !self.has_leader => problems.push(Problem::NoLeader {
                voters,
                unreachable,
            }),
            Some(millis) if millis > QUORUM_MILLIS => problems.push(Problem::NoQuorum { millis }),
            // A single server has no fault tolerance by design.
            _ if voters > 1 && reachable <= voters / 2 + 1 && reachable < voters => {
                problems.push(Problem::NoFaultTolerance { voters, reachable });
            }
            _ => {}
        }

        let up = |server: &ServerHealth| match &server.answer {
            ServerAnswer::Up {
                revision, version, ..
            } => Some((*revision, version.clone())),
            ServerAnswer::Unreachable(_) | ServerAnswer::NotQueried => None,
        };

        let newest = self
            .servers
            .iter()
            .filter_map(up)
            .map(|(revision, _)| revision)
            .max()
            .unwrap_or(0);

        for server in &self.servers {
            if matches!(
                server.answer,
                ServerAnswer::Up {
                    disk_full: true,
                    ..
                }
            ) {
                problems.push(Problem::DiskFull { server: server.id });
            }

            match &server.answer {
                ServerAnswer::Unreachable(reason) => {
                    problems.push(Problem::ServerUnreachable {
                        server: server.id,
                        reason: reason.clone(),
                    });
                }
                // A full disk is the more exact cause.
                ServerAnswer::Up {
                    disk_full: false, ..
                } if is_stalled(server) => {
                    problems.push(Problem::ServerStalled { server: server.id });
                }
                ServerAnswer::Up { revision, .. } if newest.saturating_sub(*revision) > MAX_LAG => {
                    let entries = newest.saturating_sub(*revision);
                    problems.push(Problem::ServerLagging {
                        server: server.id,
                        entries,
                    });
                }
                ServerAnswer::Up { .. } | ServerAnswer::NotQueried => {}
            }
        }

        problems.extend(
            self.expired
                .iter()
                .cloned()
                .map(|expired| Problem::ClusterExpired {
                    cluster: expired.cluster,
                    millis: expired.millis,
                    exports: expired.exports,
                }),
        );

        // Servers without a quorum refuse the agents.
        let is_consequence = problems
            .iter()
            .any(|problem| matches!(problem, Problem::NoLeader { .. } | Problem::NoQuorum { .. }));

        if !is_consequence {
            for (cluster, millis) in self.disconnected_agents.iter().cloned() {
                problems.push(Problem::AgentDisconnected { cluster, millis });
            }
        }

        problems.extend(self.calls.iter().cloned().map(Problem::Calls));

        for proxies in self.proxies.iter().cloned() {
            let ProxyProblems {
                cluster,
                pods_without_sidecar,
                policies,
                rejecting,
                error,
                failures,
            } = proxies;

            for (kind, causes) in failures {
                problems.push(Problem::Local(LocalFailure {
                    kind,
                    cluster: cluster.clone(),
                    causes,
                }));
            }

            if !policies.is_empty() {
                problems.push(Problem::PolicyNotEnforced {
                    cluster: cluster.clone(),
                    policies,
                });
            }

            if !pods_without_sidecar.is_empty() {
                let cluster = cluster.clone();
                problems.push(Problem::PodsWithoutSidecar {
                    cluster,
                    pods: pods_without_sidecar,
                });
            }

            if !rejecting.is_empty() {
                problems.push(Problem::ConfigurationRejected {
                    cluster,
                    proxies: rejecting,
                    error,
                });
            }
        }

        if self.conflicts > 0 {
            problems.push(Problem::ConflictingExports {
                services: self.conflicts,
            });
        }

        problems.extend(
            self.shared_cas
                .iter()
                .cloned()
                .map(|clusters| Problem::SharedCa { clusters }),
        );

        problems.extend(
            self.refused_agents
                .iter()
                .cloned()
                .map(Problem::AgentRefused),
        );

        let certificates = self.expiring_certificates.iter().cloned();
        problems.extend(
            certificates.map(|(what, seconds)| Problem::CertificateExpiring { what, seconds }),
        );

        let mut versions: Vec<String> = self
            .servers
            .iter()
            .filter_map(up)
            .map(|(_, version)| version)
            .collect();

        versions.sort();
        versions.dedup();
        if versions.len() > 1 {
            problems.push(Problem::MixedVersions { versions });
        }

        problems.sort_by(|a, b| (a.severity(), a).cmp(&(b.severity(), b)));
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxies_that_need_attention_are_problems() {
        let proxies = ProxyProblems {
            cluster: "east".to_owned(),
            policies: Vec::new(),
            failures: LocalFailures::new(),
            pods_without_sidecar: ["a", "b", "c", "d", "e"]
                .map(|name| format!("shop/{name}"))
                .into(),
            rejecting: vec!["shop/f".to_owned()],
            error: "lds: invalid".to_owned(),
        };

        let health = FederationHealth {
            has_leader: true,
            proxies: vec![proxies],
            ..FederationHealth::default()
        };

        let texts: Vec<String> = health.problems().iter().map(ToString::to_string).collect();
        assert_eq!(
            texts,
            [
                "pods of east have no sidecar, but new ones would get one: restart shop/a, shop/b, shop/c and 2 others",
                "proxies of east report errors: shop/f: lds: invalid",
            ]
        );
    }

    #[test]
    fn server_that_acknowledges_no_entries_adds_no_fault_tolerance() {
        let up = ServerAnswer::Up {
            revision: 9,
            version: "1".to_owned(),
            disk_full: false,
        };

        let servers = (1..=3)
            .map(|id| ServerHealth {
                id,
                votes: true,
                answer: up.clone(),
            })
            .collect();

        let health = FederationHealth {
            has_leader: true,
            servers,
            stalled_servers: [3].into(),
            ..FederationHealth::default()
        };

        assert_eq!(
            health.problems(),
            [
                Problem::NoFaultTolerance {
                    voters: 3,
                    reachable: 2
                },
                Problem::ServerStalled { server: 3 }
            ]
        );
    }

    #[test]
    fn unreachable_servers_are_problems_and_unqueried_ones_are_not() {
        let up = ServerAnswer::Up {
            revision: 9,
            version: "1".to_owned(),
            disk_full: false,
        };

        let unreachable = ServerAnswer::Unreachable("refused".to_owned());

        let problems = |answers: [&ServerAnswer; 3]| {
            let server = |(id, answer): (u64, &ServerAnswer)| ServerHealth {
                id,
                votes: true,
                answer: answer.clone(),
            };

            let servers = (1..).zip(answers).map(server).collect();
            FederationHealth {
                has_leader: true,
                servers,
                ..FederationHealth::default()
            }
            .problems()
        };

        assert_eq!(
            problems([&up, &ServerAnswer::NotQueried, &ServerAnswer::NotQueried]),
            []
        );

        assert_eq!(
            problems([&up, &up, &unreachable]),
            [
                Problem::NoFaultTolerance {
                    voters: 3,
                    reachable: 2
                },
                Problem::ServerUnreachable {
                    server: 3,
                    reason: "refused".to_owned()
                }
            ]
        );
    }
}
