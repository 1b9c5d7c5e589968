//! Health of the servers, agents and certificates.

use std::collections::BTreeSet;

use serde::Serialize;

use super::call_problem::CallProblem;
use super::declaration::DeclarationHealth;
use super::history::HistoryHealth;
use super::ignored::IgnoredResource;
use super::local_failure::{LocalFailure, LocalFailures};
use super::problem::Problem;
use super::slow_link::SlowLink;
use super::time::TimeHealth;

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
    pub slow_links: Vec<SlowLink>,
    /// Number of services with conflicting exports.
    pub conflicts: u32,
    /// Clusters whose Envoys or sidecars need attention.
    pub proxies: Vec<ProxyProblems>,
    /// Whether the agents follow this catalog.
    pub history: HistoryHealth,
    /// Clocks, rotations and returning clusters.
    pub time: TimeHealth,
    pub declaration: DeclarationHealth,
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
    /// The other resources that the agent ignores, in whole or in part.
    pub ignored: Vec<IgnoredResource>,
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
        let mut problems = self.server_problems();
        problems.extend(self.mixed_versions());
        problems.extend(self.cluster_problems());
        problems.extend(self.history.problems());
        problems.extend(self.declaration.problems());
        problems.extend(self.time.problems());

        let quorum = self.quorum_problem();
        // Servers without a quorum refuse the agents, which is no second problem.
        if !matches!(
            quorum,
            Some(Problem::NoLeader { .. } | Problem::NoQuorum { .. })
        ) {
            for (cluster, millis) in self.disconnected_agents.iter().cloned() {
                problems.push(Problem::AgentDisconnected { cluster, millis });
            }
        }
        problems.extend(quorum);

        problems.sort_by(|a, b| (a.severity(), a).cmp(&(b.severity(), b)));
        problems
    }

    fn quorum_problem(&self) -> Option<Problem> {
        let voters = self.count_servers(|server| server.votes);
        if voters == 0 {
            // The server has just started, and knows no members yet.
            return None;
        }

        if !self.has_leader {
            let unreachable = self.count_servers(ServerHealth::is_unreachable);
            return Some(Problem::NoLeader {
                voters,
                unreachable,
            });
        }

        if let Some(millis) = self.quorum_millis
            && millis > QUORUM_MILLIS
        {
            return Some(Problem::NoQuorum { millis });
        }

        let majority = voters / 2 + 1;
        let acknowledging =
            self.count_servers(|server| server.votes && !self.stalled_servers.contains(&server.id));
        // A follower does not know since when its leader lacks the majority.
        if acknowledging < majority {
            return Some(Problem::NoQuorum {
                millis: self.quorum_millis.unwrap_or(QUORUM_MILLIS),
            });
        }

        let reachable = self.count_servers(|server| {
            server.votes && !server.is_unreachable() && !self.stalled_servers.contains(&server.id)
        });
        // A single server has no fault tolerance by design.
        if voters > 1 && reachable <= majority && reachable < voters {
            return Some(Problem::NoFaultTolerance { voters, reachable });
        }
        None
    }

    fn count_servers(&self, condition: impl Fn(&ServerHealth) -> bool) -> usize {
        self.servers
            .iter()
            .filter(|server| condition(server))
            .count()
    }

    fn server_problems(&self) -> Vec<Problem> {
        let revisions = self.servers.iter().filter_map(ServerHealth::revision);
        let newest = revisions.max().unwrap_or(0);

        let mut problems = Vec::new();
        for health in &self.servers {
            let server = health.id;
            match health.answer.clone() {
                ServerAnswer::NotQueried => {}
                ServerAnswer::Unreachable(reason) => {
                    problems.push(Problem::ServerUnreachable { server, reason });
                }
                ServerAnswer::Up {
                    revision,
                    disk_full,
                    ..
                } => {
                    if disk_full {
                        problems.push(Problem::DiskFull { server });
                    }

                    let entries = newest.saturating_sub(revision);
                    // A full disk is the more exact cause of a stall.
                    if !disk_full && self.stalled_servers.contains(&server) {
                        problems.push(Problem::ServerStalled { server });
                    } else if entries > MAX_LAG {
                        problems.push(Problem::ServerLagging { server, entries });
                    }
                }
            }
        }
        problems
    }

    fn mixed_versions(&self) -> Option<Problem> {
        let mut versions = BTreeSet::new();
        for server in &self.servers {
            if let ServerAnswer::Up { version, .. } = &server.answer {
                versions.insert(version.clone());
            }
        }

        if versions.len() < 2 {
            return None;
        }
        Some(Problem::MixedVersions {
            versions: versions.into_iter().collect(),
        })
    }

    /// The problems of clusters, their traffic and certificates.
    fn cluster_problems(&self) -> Vec<Problem> {
        let mut problems: Vec<_> = self.calls.iter().cloned().map(Problem::Calls).collect();
        problems.extend(self.slow_links.iter().cloned().map(Problem::LinkSlow));
        problems.extend(self.proxies.iter().flat_map(ProxyProblems::problems));
        if self.conflicts > 0 {
            problems.push(Problem::ConflictingExports {
                services: self.conflicts,
            });
        }

        for expired in &self.expired {
            problems.push(Problem::ClusterExpired {
                cluster: expired.cluster.clone(),
                millis: expired.millis,
                exports: expired.exports,
            });
        }
        for agent in &self.refused_agents {
            problems.push(Problem::AgentRefused(agent.clone()));
        }

        for clusters in self.shared_cas.iter().cloned() {
            problems.push(Problem::SharedCa { clusters });
        }
        for (what, seconds) in self.expiring_certificates.iter().cloned() {
            problems.push(Problem::CertificateExpiring { what, seconds });
        }
        problems
    }
}

impl ServerHealth {
    fn is_unreachable(&self) -> bool {
        matches!(self.answer, ServerAnswer::Unreachable(_))
    }

    fn revision(&self) -> Option<u64> {
        match self.answer {
            ServerAnswer::Up { revision, .. } => Some(revision),
            ServerAnswer::Unreachable(_) | ServerAnswer::NotQueried => None,
        }
    }
}

impl ProxyProblems {
    fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (kind, causes) in &self.failures {
            problems.push(Problem::Local(LocalFailure {
                kind: *kind,
                cluster: self.cluster.clone(),
                causes: causes.clone(),
            }));
        }

        if !self.policies.is_empty() {
            problems.push(Problem::PolicyNotEnforced {
                cluster: self.cluster.clone(),
                policies: self.policies.clone(),
            });
        }
        if !self.ignored.is_empty() {
            problems.push(Problem::ResourcesIgnored {
                cluster: self.cluster.clone(),
                resources: self.ignored.clone(),
            });
        }

        if !self.pods_without_sidecar.is_empty() {
            problems.push(Problem::PodsWithoutSidecar {
                cluster: self.cluster.clone(),
                pods: self.pods_without_sidecar.clone(),
            });
        }
        if !self.rejecting.is_empty() {
            problems.push(Problem::ConfigurationRejected {
                cluster: self.cluster.clone(),
                proxies: self.rejecting.clone(),
                error: self.error.clone(),
            });
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxies_that_need_attention_are_problems() {
        let proxies = ProxyProblems {
            ignored: Vec::new(),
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
