//! Gives an owner to the clusters that joined with release 0.3 or earlier, and reports refused
//! agents.
//!
//! Until such a cluster has an owner, the instance id of its session identifies its agent. Servers
//! check the id before they propose a registration, because stored logs must replay to the same
//! state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use federation_health::{Problem, RefusedAgent};
use federation_model::token::{Join, KeyHash};
use federation_model::{ClusterId, Command, InstanceId, Owner, Rejection, TrustDomain};
use tonic::Status;

use super::Context;

/// How long a refused agent is reported after its last attempt. Agents try again at least every 5
/// seconds.
const REPORTED_FOR: Duration = Duration::from_secs(60);

/// The refusals of the last minute, with their times.
#[derive(Debug, Default)]
pub struct RefusedAgents {
    /// The last refused or copied agent of each cluster.
    agents: Mutex<BTreeMap<ClusterId, (RefusedAgent, Instant)>>,
    /// The clusters that were off for too long.
    locked_out: Mutex<BTreeMap<ClusterId, Instant>>,
}

impl RefusedAgents {
    pub(super) fn record_locked_out(&self, cluster: &ClusterId) {
        let mut clusters = self
            .locked_out
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        clusters.insert(cluster.clone(), Instant::now());
    }

    /// The clusters that were refused recently, because they were off for too long.
    pub(crate) fn locked_out(&self) -> Vec<ClusterId> {
        let mut clusters = self
            .locked_out
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        clusters.retain(|_, at| at.elapsed() < REPORTED_FOR);
        clusters.keys().cloned().collect()
    }

    /// The agents that were refused recently.
    fn recent(&self) -> BTreeSet<RefusedAgent> {
        let mut agents = self.agents.lock().unwrap_or_else(PoisonError::into_inner);
        agents.retain(|_, (_, at)| at.elapsed() < REPORTED_FOR);
        agents.values().map(|(agent, _)| agent.clone()).collect()
    }

    /// Records an agent that is refused, or that runs twice.
    pub(super) fn record(&self, cluster: &ClusterId, instance: &InstanceId, copied: bool) {
        let name = cluster.to_string();
        let instance = instance.to_string();
        self.insert(
            cluster,
            RefusedAgent {
                cluster: name,
                instance,
                copied,
                trust_domain: None,
            },
        );
    }

    /// Records an agent whose token was refused.
    pub(super) fn record_join(&self, join: &Join) {
        let instance = instance_of(join.key);
        let agent = RefusedAgent {
            cluster: join.cluster.to_string(),
            instance,
            copied: false,
            trust_domain: None,
        };
        self.insert(&join.cluster, agent);
    }

    pub(super) fn forget(&self, cluster: &ClusterId) {
        self.agents
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(cluster);
    }

    /// Records an agent whose trust domain is not assigned to its cluster.
    pub(super) fn record_trust_domain(
        &self,
        cluster: &ClusterId,
        instance: &InstanceId,
        domain: &TrustDomain,
    ) -> Problem {
        let instance = instance.to_string();
        let trust_domain = Some(domain.to_string());
        let agent = RefusedAgent {
            cluster: cluster.to_string(),
            instance,
            copied: false,
            trust_domain,
        };

        self.insert(cluster, agent.clone());
        Problem::AgentRefused(agent)
    }

    fn insert(&self, cluster: &ClusterId, agent: RefusedAgent) {
        let mut agents = self.agents.lock().unwrap_or_else(PoisonError::into_inner);
        agents.insert(cluster.clone(), (agent, Instant::now()));
    }
}

/// An agent that joins has not sent its instance id, so its key names it.
fn instance_of(key: KeyHash) -> String {
    format!("{key:?}")
}

impl Context {
    /// The agents that were refused recently, except for those that have joined through another server
    /// since, and for trust domains that an operator has assigned since.
    pub(crate) fn recently_refused_agents(&self) -> BTreeSet<RefusedAgent> {
        let is_allowed_now = |agent: &RefusedAgent| {
            let domain = agent
                .trust_domain
                .as_ref()
                .and_then(|domain| domain.parse().ok());
            let (Ok(cluster), Some(domain)) = (agent.cluster.parse(), domain) else {
                return false;
            };

            self.node.read(|state, _| {
                state.allows_trust_domain(&cluster, self.trust.clusterset(), &domain)
            })
        };

        self.refused_agents
            .recent()
            .into_iter()
            .filter(|agent| !is_allowed_now(agent) && !self.has_joined(agent))
            .collect()
    }

    fn has_joined(&self, agent: &RefusedAgent) -> bool {
        let Ok(cluster) = agent.cluster.parse::<ClusterId>() else {
            return false;
        };
        let owner = self
            .node
            .read(|state, _| state.owners().get(&cluster).copied());
        owner.is_some_and(|owner| instance_of(owner.key) == agent.instance)
    }

    /// Refuses an agent if the cluster has no owner yet, and another agent has registered it.
    pub(super) fn check_instance(
        &self,
        cluster: &ClusterId,
        instance: &InstanceId,
    ) -> Result<(), Status> {
        let may_register = self.node.read(|state, _| {
            state.owners().contains_key(cluster)
                || state
                    .session(cluster)
                    .is_none_or(|session| &session.instance == instance)
        });
        if may_register {
            return Ok(());
        }

        self.refused_agents.record(cluster, instance, false);
        Err(self.refuse_rejected(&Rejection::ClusterOwned {
            cluster: cluster.clone(),
        }))
    }

    /// Records `owner` for a cluster without one. All other
    /// certificates of the cluster then become invalid, so `owner` must come from a new connection:
    /// an older connection can use a certificate that the agent has discarded.
    pub(super) async fn adopt_if_unowned(
        &self,
        cluster: &ClusterId,
        owner: Owner,
    ) -> Result<(), Status> {
        let has_owner = self
            .node
            .read(|state, _| state.owners().contains_key(cluster));
        if !has_owner {
            self.commit(Command::AdoptCluster {
                cluster: cluster.clone(),
                owner,
            })
            .await?;
        }

        Ok(())
    }
}
