//! `status`: the health of the federation, problems first.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use federation_api::federation::{DisconnectedAgent, StatusResponse};
use federation_health::{
    DeclarationHealth, ExpiredCluster, FederationHealth, Finding, HistoryHealth, RefusedAgent,
    ServerAnswer, ServerHealth, TimeHealth,
};
use federation_model::UnixMillis;
use futures::future::join_all;
use serde::Serialize;

use super::drains::{self, DrainNote};
use super::members::MemberList;
use crate::client::{Client, client_failure};
use crate::failure::Failure;
use crate::output::{Report, Table, format_age};

/// Health of the federation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Status {
    /// Name of the clusterset.
    pub clusterset: String,
    /// Problems, worst first.
    pub problems: Vec<Finding>,
    /// Id of the server that responded first. The next fields are its values.
    pub server: u64,
    /// Version of that server.
    pub version: String,
    /// Id of the Raft leader; absent if there is none.
    pub leader: Option<u64>,
    /// Raft term.
    pub term: u64,
    /// Last applied log entry.
    pub revision: u64,
    /// Last log entry.
    pub last_log_index: u64,
    /// Number of clusters.
    pub clusters: u32,
    /// Number of clusters with a valid lease.
    pub clusters_alive: u32,
    /// Number of exports.
    pub exports: u32,
    /// Number of watch streams on all servers that responded.
    pub watchers: u32,
    /// All servers.
    pub servers: Vec<ServerRow>,
    /// The drains of clusters, services and zones. They are no problems, but are easily forgotten.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub drains: Vec<DrainNote>,
    /// The generation of the applied declaration of members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declared_generation: Option<u64>,
}

/// One federation server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ServerRow {
    /// Id of the server.
    pub id: u64,
    /// `leader`, `follower`, `learner` or `unknown`, according to the server that responded first.
    pub role: &'static str,
    /// Address for agents and operators.
    pub api: String,
    /// The server's own status.
    #[serde(flatten)]
    pub state: ServerState,
}

/// Status of one server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerState {
    /// The server responded.
    Up(ServerStats),
    /// The server did not respond, for this reason.
    #[serde(rename = "silent")]
    Unreachable(String),
}

/// Statistics of a server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ServerStats {
    /// Version of the server.
    pub version: String,
    /// Last applied log entry.
    pub revision: u64,
    /// Number of log entries that are not applied yet.
    pub not_applied: u64,
    /// Size of log and snapshots in bytes.
    pub disk_bytes: u64,
    /// Number of log entries since the last snapshot.
    pub since_snapshot: u64,
    /// Time since the server started, in seconds.
    pub uptime_seconds: u64,
    /// Number of watch streams.
    pub watchers: u32,
    /// Whether the server's disk is full, so that it refuses changes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub disk_full: bool,
    /// Number of rejected requests since the server started, by reason.
    pub refused: BTreeMap<String, u64>,
    /// Agents that the server refused recently, because their cluster belongs to another agent.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub refused_agents: BTreeSet<RefusedAgent>,
    /// The members that do not acknowledge log entries, according to the leader.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stalled_servers: Vec<u64>,
    /// What it knows about lost or old data. It becomes a part of the problems.
    #[serde(skip)]
    pub history: Box<HistoryHealth>,
    /// The same for clocks and rotations.
    #[serde(skip)]
    pub time: Box<TimeHealth>,
    /// Why the server ignores its declaration of members. It becomes a problem.
    #[serde(skip)]
    pub ignored_declaration: Option<String>,
}

/// Reads the status from one server, and then each server's own.
pub async fn fetch(client: &Client) -> Result<Status, Failure> {
    let mut first = client.status().await?;
    add_own_clock(&mut first);
    let members = client.call(client.admin.members()).await?;

    // All at once, because servers that do not respond take seconds.
    let servers = MemberList::from(members)
        .members
        .into_iter()
        .map(async |member| {
            let state = match client.admin.status_of(&member.api).await {
                Ok(status) if status.server_id == member.id => ServerState::Up(status.into()),
                Ok(status) => ServerState::Unreachable(format!(
                    "server {} responds at the address of server {}",
                    status.server_id, member.id
                )),
                Err(error) => ServerState::Unreachable(client_failure(&error).cause().to_owned()),
            };

            ServerRow {
                id: member.id,
                role: member.role,
                api: member.api,
                state,
            }
        });

    let mut status = Status::new(first, join_all(servers).await);
    // Without a leader, the call would only wait.
    if status.leader.is_some() {
        status.drains = drains::fetch_notes(client).await;
    }
    Ok(status)
}

/// Compares the clock of this machine with a status that has just arrived.
fn add_own_clock(status: &mut StatusResponse) {
    if let Some(reported) = status.time.take() {
        let offset_ms =
            UnixMillis::of(SystemTime::now()).offset_from(UnixMillis(status.now_unix_millis));
        let mut time = TimeHealth::from(reported);
        time.add_clock("this machine".to_owned(), offset_ms);
        status.time = Some(time.into());
    }
}

impl Status {
    /// Combines the status of the first server with the state of all.
    pub fn new(first: StatusResponse, servers: Vec<ServerRow>) -> Self {
        let watchers = servers.iter().filter_map(|server| match &server.state {
            ServerState::Up(stats) => Some(stats.watchers),
            ServerState::Unreachable(_) => None,
        });

        let generation = first.declaration.as_ref().map(|it| it.generation);

        Self {
            problems: problems(&first, &servers),
            server: first.server_id,
            version: first.version,
            leader: first.leader_id,
            term: first.term,
            revision: first.revision,
            last_log_index: first.last_log_index,
            clusters: first.clusters,
            clusters_alive: first.clusters_alive,
            exports: first.exports,
            watchers: watchers.sum(),
            clusterset: first.clusterset,
            servers,
            drains: Vec::new(),
            declared_generation: generation.filter(|generation| *generation > 0),
        }
    }
}

fn problems(first: &StatusResponse, servers: &[ServerRow]) -> Vec<Finding> {
    let server = |server: &ServerRow| ServerHealth {
        id: server.id,
        votes: server.role != "learner",
        answer: match &server.state {
            ServerState::Up(stats) => {
                let revision = stats.revision;
                let version = stats.version.clone();
                ServerAnswer::Up {
                    revision,
                    version,
                    disk_full: stats.disk_full,
                }
            }
            ServerState::Unreachable(cause) => ServerAnswer::Unreachable(cause.clone()),
        },
    };

    let expired = first.expired.iter().map(|cluster| ExpiredCluster {
        cluster: cluster.id.clone(),
        millis: first
            .leader_unix_millis
            .saturating_sub(cluster.since_unix_millis),
        exports: cluster.exports,
    });

    let stats = servers.iter().filter_map(|server| match &server.state {
        ServerState::Up(stats) => Some(stats),
        ServerState::Unreachable(_) => None,
    });
    let disconnected =
        |agent: &DisconnectedAgent| (agent.cluster.clone(), agent.disconnected_millis);

    let stalled = servers.iter().flat_map(|server| match &server.state {
        // A former leader that is cut off takes all others for stalled.
        ServerState::Up(stats) if first.leader_id == Some(server.id) => {
            stats.stalled_servers.as_slice()
        }
        _ => &[],
    });

    let mut history = HistoryHealth::default();
    stats
        .clone()
        .for_each(|stats| history.merge(&stats.history));

    let mut time = TimeHealth::from(first.time.clone().unwrap_or_default());
    stats.clone().for_each(|stats| time.merge(&stats.time));

    let health = FederationHealth {
        history,
        time,
        declaration: declaration_health(first, servers),
        has_leader: first.leader_id.is_some(),
        quorum_millis: first.quorum_millis,
        servers: servers.iter().map(server).collect(),
        stalled_servers: stalled.copied().collect(),
        expired: expired.collect(),
        expiring_certificates: first
            .ending
            .iter()
            .map(|ending| (ending.what.clone(), ending.remaining_seconds))
            .collect(),
        shared_cas: first
            .shared_cas
            .iter()
            .map(|shared| shared.clusters.clone())
            .collect(),
        refused_agents: stats
            .flat_map(|stats| stats.refused_agents.clone())
            .collect(),
        disconnected_agents: first.disconnected_agents.iter().map(disconnected).collect(),
        // A server of a later release may send other problems.
        calls: first
            .calls
            .iter()
            .filter_map(|calls| calls.clone().try_into().ok())
            .collect(),
        slow_links: first
            .slow_links
            .iter()
            .filter_map(|link| link.clone().try_into().ok())
            .collect(),
        conflicts: first.conflicting_services,
        proxies: first
            .proxy_problems
            .iter()
            .cloned()
            .map(Into::into)
            .collect(),
    };

    health.problems().into_iter().map(Finding::from).collect()
}

fn declaration_health(first: &StatusResponse, servers: &[ServerRow]) -> DeclarationHealth {
    let mut health = DeclarationHealth::default();
    if let Some(declaration) = &first.declaration {
        health.differences.extend(declaration.differences.clone());
    }

    for server in servers {
        if let ServerState::Up(stats) = &server.state
            && let Some(cause) = &stats.ignored_declaration
        {
            health.ignored.insert(server.id, cause.clone());
        }
    }
    health
}

/// The problems with the command for the next step, one paragraph each.
pub(super) fn describe(problems: &[Finding]) -> String {
    let line = |finding: &Finding| {
        let details = finding.problem.details().into_iter();
        let details: String = details
            .map(|detail| format!("    also: {detail}\n"))
            .collect();
        let Finding {
            text,
            next_command,
            problem,
            ..
        } = finding;
        crate::manual::with_links(format!(
            "  {text} [{}]\n{details}    next: {next_command}\n",
            problem.code()
        ))
    };
    problems.iter().map(line).collect()
}

impl From<StatusResponse> for ServerStats {
    fn from(status: StatusResponse) -> Self {
        let history = HistoryHealth {
            foreign_agents: status.foreign_agents.into_iter().collect(),
            outdated_agents: status
                .outdated_agents
                .into_iter()
                .map(|it| (it.cluster, it.outdated_millis))
                .collect(),
            rollback: status.rollback.map(|it| (it.reporter, it.age_millis)),
            lost_drains: status
                .lost_drains
                .into_iter()
                .map(|it| (it.cluster, it.scope))
                .collect(),
        };

        Self {
            history: history.into(),
            ignored_declaration: status.declaration.and_then(|it| it.ignored),
            time: Box::new(status.time.unwrap_or_default().into()),
            version: status.version,
            revision: status.revision,
            not_applied: status.last_log_index.saturating_sub(status.revision),
            disk_bytes: status.disk_bytes,
            since_snapshot: status.revision.saturating_sub(status.snapshot_index),
            uptime_seconds: status.uptime_seconds,
            watchers: status.watchers,
            disk_full: status.disk_full,
            stalled_servers: status.stalled_servers,
            refused: status.refused,
            refused_agents: status
                .refused_agents
                .into_iter()
                .chain(status.refused_trust_domains)
                .map(|agent| RefusedAgent {
                    cluster: agent.cluster,
                    instance: agent.instance,
                    copied: agent.copied,
                    trust_domain: agent.trust_domain,
                })
                .collect(),
        }
    }
}

impl Report for Status {
    fn to_text(&self) -> String {
        let mut text = match self.problems.as_slice() {
            [] => "All healthy\n\n".to_owned(),
            problems => format!("Needs attention:\n{}\n", describe(problems)),
        };
        let leader = self
            .leader
            .map_or_else(|| "none".to_owned(), |leader| format!("server {leader}"));

        text.push_str(&format!(
            "Clusterset:  {}\nLeader:      {leader} (term {})\nRevision:    {}\nClusters:    {} ({} connected)\n\
             Exports:     {}\nWatchers:    {}\n",
            self.clusterset,
            self.term,
            self.revision,
            self.clusters,
            self.clusters_alive,
            self.exports,
            self.watchers,
        ));
        if let Some(generation) = self.declared_generation {
            text.push_str(&format!("Declared:    generation {generation}\n"));
        }
        text.push('\n');

        let headings = [
            "SERVER", "ROLE", "API", "VERSION", "REVISION", "DISK", "UPTIME", "WATCHERS",
            "REJECTED",
        ];

        let mut table = Table::new(&headings);
        for server in &self.servers {
            let mut cells = vec![
                server.id.to_string(),
                server.role.to_owned(),
                server.api.clone(),
            ];

            match &server.state {
                ServerState::Unreachable(_) => {
                    cells.push("unreachable".to_owned());
                    cells.resize(headings.len(), String::new());
                }
                ServerState::Up(stats) => cells.extend([
                    stats.version.clone(),
                    stats.revision.to_string(),
                    format_bytes(stats.disk_bytes),
                    format_age(stats.uptime_seconds.saturating_mul(1_000)),
                    stats.watchers.to_string(),
                    stats.refused.values().sum::<u64>().to_string(),
                ]),
            }

            table.row(cells);
        }

        text.push_str(&table.to_text());
        text + &drains::describe_notes(&self.drains)
    }
}

fn format_bytes(bytes: u64) -> String {
    match bytes {
        0..10_000 => format!("{bytes} B"),
        10_000..10_000_000 => format!("{} kB", bytes / 1_000),
        _ => format!("{} MB", bytes / 1_000_000),
    }
}
