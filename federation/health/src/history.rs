//! Disagreements between the history of the catalog and the views of the agents.

use std::collections::{BTreeMap, BTreeSet};

use crate::problem::Problem;

/// The evidence of all servers that have answered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HistoryHealth {
    /// The clusters whose agents belong to a catalog that the servers have lost.
    pub foreign_agents: BTreeSet<String>,
    /// The clusters whose agents are connected but apply no recent revision, and for how many
    /// milliseconds.
    pub outdated_agents: BTreeMap<String, u64>,
    /// A recent rollback: the cluster whose agent has revealed it, and the milliseconds since.
    pub rollback: Option<(String, u64)>,
    /// The drains that a restore or rollback has ended: cluster and scope.
    pub lost_drains: BTreeSet<(String, String)>,
}

impl HistoryHealth {
    /// Adds the evidence of another server.
    pub fn merge(&mut self, other: &Self) {
        self.foreign_agents
            .extend(other.foreign_agents.iter().cloned());
        self.outdated_agents.extend(other.outdated_agents.clone());
        self.lost_drains.extend(other.lost_drains.iter().cloned());
        if self.rollback.is_none() {
            self.rollback.clone_from(&other.rollback);
        }
    }

    pub(crate) fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        if !self.foreign_agents.is_empty() {
            let clusters = self.foreign_agents.iter().cloned().collect();
            problems.push(Problem::DataLost { clusters });
        }
        if let Some((reporter, millis)) = self.rollback.clone() {
            problems.push(Problem::RolledBack { reporter, millis });
        }
        for (cluster, scope) in self.lost_drains.iter().cloned() {
            problems.push(Problem::DrainLost { cluster, scope });
        }
        for (cluster, millis) in self.outdated_agents.clone() {
            problems.push(Problem::AgentOutdated { cluster, millis });
        }
        problems
    }
}
