//! Finds the services on which the policies of the cluster have an effect that their users may not
//! expect.

use std::sync::Arc;

use agent_exports::local::ExportRole;

use super::StatusPage;
use crate::planner::is_direct;

impl StatusPage {
    /// A cause for each policy that would keep clients from another exporter, although the local
    /// pods may admit them.
    pub(super) fn restricted_failovers(&self) -> Vec<String> {
        let Some(kubernetes) = &self.kubernetes else {
            return Vec::new();
        };
        let guards = kubernetes.policy_paths.borrow().guards.clone();
        let view = Arc::clone(&self.view.borrow());

        let mut causes = Vec::new();
        for (id, guard) in &guards {
            let mut exporters = view.exports.get(id).into_iter().flat_map(|it| it.keys());
            if exporters.all(|cluster| *cluster == self.plan.cluster) {
                continue;
            }

            match &guard.blocked_by {
                Some(cause) => causes.push(format!("{id} does not fail over: {cause}")),
                None => causes.extend(guard.restrictions.iter().map(|it| format!("{id}: {it}"))),
            }
        }
        causes
    }

    /// A cause for each active export whose clients without a proxy pass no east-west gateway.
    pub(super) fn direct_active_exports(&self) -> Vec<String> {
        let Some(kubernetes) = &self.kubernetes else {
            return Vec::new();
        };
        let obstacles = kubernetes.policy_paths.borrow().obstacles.clone();
        let source = Arc::clone(&self.source.borrow());
        let local = Arc::clone(&self.local.borrow());

        let mut causes = Vec::new();
        for (id, own) in &local.exports {
            if own.role == ExportRole::Active && own.source == *id && is_direct(&source.objects, id)
            {
                let cause = obstacles.get(id).map_or(
                    "the chart value imports.direct is set, or no east-west gateway is ready",
                    String::as_str,
                );
                causes.push(format!(
                    "clients without a proxy connect directly to the pods of {id}: {cause}"
                ));
            }
        }
        causes
    }
}
