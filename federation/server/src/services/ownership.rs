//! Which agent may publish for a cluster: the one that registered it, until an operator removes the cluster.
//!
//! Otherwise a second agent with the same cluster name would take the cluster over while the first one restarts.
//! Servers check this before they propose a registration, and not in `State::apply`, because servers of the previous
//! release apply the same log entries and must reach the same state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use federation_model::health::{Problem, RefusedAgent};
use federation_model::{ClusterId, InstanceId, TrustDomain};
use tonic::{Code, Status};

use super::Context;

/// How long a refused agent is reported after its last attempt. Agents try again at least every 5 seconds.
const REPORTED_FOR: Duration = Duration::from_secs(60);

/// The last refused or copied agent of each cluster, and when it was noticed.
#[derive(Debug, Default)]
pub struct RefusedAgents(Mutex<BTreeMap<ClusterId, (RefusedAgent, Instant)>>);

impl RefusedAgents {
    /// The agents that were refused recently.
    fn recent(&self) -> BTreeSet<RefusedAgent> {
        let mut agents = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        agents.retain(|_, (_, at)| at.elapsed() < REPORTED_FOR);
        agents.values().map(|(agent, _)| agent.clone()).collect()
    }

    /// Records an agent that is refused, or that runs twice.
    pub(super) fn record(&self, cluster: &ClusterId, instance: &InstanceId, copied: bool) {
        let (name, instance) = (cluster.to_string(), instance.to_string());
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

    /// Records an agent whose trust domain is not assigned to its cluster.
    pub(super) fn record_trust_domain(
        &self,
        cluster: &ClusterId,
        instance: &InstanceId,
        domain: &TrustDomain,
    ) -> Problem {
        let (instance, trust_domain) = (instance.to_string(), Some(domain.to_string()));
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
        let mut agents = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        agents.insert(cluster.clone(), (agent, Instant::now()));
    }
}

impl Context {
    /// The agents that were refused recently, except for trust domains that an operator has assigned since.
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
            .filter(|agent| !is_allowed_now(agent))
            .collect()
    }

    /// Refuses an agent if another one has registered the cluster.
    pub(super) fn check_owner(
        &self,
        cluster: &ClusterId,
        instance: &InstanceId,
    ) -> Result<(), Status> {
        let is_owner = |state: &federation_model::State| {
            state
                .session(cluster)
                .is_none_or(|session| &session.instance == instance)
        };
        if self.node.read(|state, _| is_owner(state)) {
            return Ok(());
        }
        self.refused_agents.record(cluster, instance, false);
        let message = format!(
            "cluster {cluster} is held by another agent; to replace that agent, run `isthmus clusters remove {cluster}` and \
             join with a new token"
        );
        Err(self.refuse(Code::FailedPrecondition, "held_by_another", message))
    }
}
