//! The `replica` object of `/status`.

use agent_kubernetes::lease::Role;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::replicas::LeaderLink;

/// The sources of the status.
#[derive(Debug, Clone)]
pub struct ReplicaStatus {
    /// The name of this replica.
    pub name: String,
    pub role: watch::Receiver<Role>,
    /// Its connection to the leader.
    pub link: LeaderLink,
    /// Why it cannot store the last valid state.
    pub backup_problem: watch::Receiver<Option<String>>,
}

impl ReplicaStatus {
    /// The present status.
    pub fn render(&self) -> Value {
        let role = self.role.borrow().clone();
        let leader = match &role {
            Role::Follower(leader) => leader.as_ref().map(|leader| &leader.name),
            Role::Leader | Role::UnconfirmedLeader => Some(&self.name),
        };

        json!({
            "name": self.name,
            "role": role.name(),
            "leader": leader,
            "reaches_leader": role.publishes() || self.link.borrow().is_some(),
            "backup": {"problem": *self.backup_problem.borrow()},
        })
    }
}
