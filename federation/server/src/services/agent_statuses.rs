//! What this server knows about the agents that call it. Not replicated, because it only informs
//! operators.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_model::{ClusterId, Revision};
use tokio::time::Instant;

/// An agent that has not applied a revision after this time is outdated. It reports every 3 s.
const MAX_APPLY_DELAY: Duration = Duration::from_secs(20);

/// An agent that has not called for this time uses another server, or none.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);

/// How long a refused agent is reported. Agents with several servers call each one less often.
const FOREIGN_REPORTED_FOR: Duration = Duration::from_secs(60);

/// The report of a silent agent, whose cluster may be removed, makes room after this time.
const REMEMBERED_FOR: Duration = Duration::from_secs(24 * 3_600);

/// The last report of an agent.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct AgentStatus {
    /// The revision that its present plan is based on.
    pub applied_revision: u64,
    /// Version of the agent.
    pub version: String,
}

#[derive(Debug, Default)]
pub struct AgentStatuses(Mutex<Agents>);

#[derive(Debug, Default)]
struct Agents {
    reporting: BTreeMap<ClusterId, Reporting>,
    /// When each agent of a lost catalog was last refused.
    foreign: BTreeMap<ClusterId, Instant>,
}

#[derive(Debug)]
struct Reporting {
    status: AgentStatus,
    reported_at: Instant,
    /// The revision that the agent must reach next, and since when.
    awaited: Revision,
    awaited_since: Instant,
}

impl AgentStatuses {
    /// The last report of `cluster`.
    #[must_use]
    pub fn of(&self, cluster: &ClusterId) -> Option<AgentStatus> {
        Some(self.lock().reporting.get(cluster)?.status.clone())
    }

    /// Records a report that renewed its lease at `revision`.
    pub(super) fn record(&self, cluster: &ClusterId, status: AgentStatus, revision: Revision) {
        let now = Instant::now();
        let mut agents = self.lock();
        agents.foreign.remove(cluster);
        if !agents.reporting.contains_key(cluster) {
            agents
                .reporting
                .retain(|_, it| it.reported_at.elapsed() < REMEMBERED_FOR);
        }

        let (awaited, awaited_since) = match agents.reporting.get(cluster) {
            Some(last) if last.is_recent() && status.applied_revision < last.awaited.0 => {
                (last.awaited, last.awaited_since)
            }
            _ => (revision, now),
        };
        agents.reporting.insert(
            cluster.clone(),
            Reporting {
                status,
                reported_at: now,
                awaited,
                awaited_since,
            },
        );
    }

    /// The revision that each agent has applied, if it reports to this server.
    pub(super) fn applied_revisions(&self) -> BTreeMap<String, u64> {
        let agents = self.lock();
        let recent = agents.reporting.iter().filter(|(_, it)| it.is_recent());
        recent
            .map(|(cluster, it)| (cluster.to_string(), it.status.applied_revision))
            .collect()
    }

    pub(super) fn record_foreign(&self, cluster: &ClusterId) {
        if self
            .lock()
            .foreign
            .insert(cluster.clone(), Instant::now())
            .is_none()
        {
            tracing::error!(%cluster, "this server has lost the catalog to which an agent belongs");
        }
    }

    /// The clusters whose agents were refused recently, because their catalog is lost.
    pub(crate) fn foreign(&self) -> BTreeSet<String> {
        let mut agents = self.lock();
        agents
            .foreign
            .retain(|_, at| at.elapsed() < FOREIGN_REPORTED_FOR);
        agents.foreign.keys().map(ToString::to_string).collect()
    }

    /// The clusters whose agents report but apply no recent revision, and for how many
    /// milliseconds.
    pub(crate) fn outdated(&self) -> BTreeMap<String, u64> {
        let mut outdated = BTreeMap::new();
        for (cluster, agent) in &self.lock().reporting {
            let delay = agent
                .reported_at
                .saturating_duration_since(agent.awaited_since);
            if agent.is_recent() && delay > MAX_APPLY_DELAY {
                outdated.insert(
                    cluster.to_string(),
                    u64::try_from(delay.as_millis()).unwrap_or(u64::MAX),
                );
            }
        }
        outdated
    }

    fn lock(&self) -> MutexGuard<'_, Agents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reporting {
    fn is_recent(&self) -> bool {
        self.reported_at.elapsed() < FORGOTTEN_AFTER
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::parse;

    use super::*;

    /// Reports every 3 s for 30 s. Each report renews the lease at a later revision.
    async fn report(statuses: &AgentStatuses, first: u64, applied: impl Fn(u64) -> u64) {
        for revision in first..first + 10 {
            tokio::time::advance(Duration::from_secs(3)).await;
            let status = AgentStatus {
                applied_revision: applied(revision),
                version: String::new(),
            };
            statuses.record(&parse("east"), status, Revision(revision));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn agent_is_outdated_while_it_reports_the_same_revision() {
        let statuses = AgentStatuses::default();
        report(&statuses, 10, |revision| revision - 2).await;
        assert_eq!(statuses.outdated(), BTreeMap::new());

        report(&statuses, 20, |_| 17).await;
        assert_eq!(Vec::from_iter(statuses.outdated().into_keys()), ["east"]);

        report(&statuses, 30, |revision| revision - 1).await;
        assert_eq!(statuses.outdated(), BTreeMap::new());
    }
}
