//! Refuses agents before release 0.5, and all writes while a server can have such a release.

use std::time::Duration;

use federation_model::ClusterId;
use federation_model::release::{UPGRADE_FIRST, is_too_old};
use federation_raft::ProposeError;
use tonic::{Code, Status};

use super::Context;
use crate::command_set;

/// How long a write waits for the election and the first entry of a new or restored group.
const START_TIMEOUT: Duration = Duration::from_secs(5);

impl Context {
    /// Waits until the catalog has recorded that all servers have at least release 0.5.
    pub(super) async fn check_servers_are_upgraded(&self) -> Result<(), Status> {
        let waiting = command_set::wait_for_writes(&self.node);
        let _ = tokio::time::timeout(START_TIMEOUT, waiting).await;
        if command_set::allows_writes(&self.node) {
            return Ok(());
        }

        if !self.node.status().has_quorum() {
            return Err(self.refuse_uncommitted(&ProposeError::NotLeader));
        }

        let message = format!(
            "the catalog accepts changes only after each server has reported its release; \
             start the server that is down, or remove it; if it has an earlier release, {UPGRADE_FIRST}"
        );
        Err(self.refuse(Code::Unavailable, "not_upgraded", message))
    }

    pub(super) fn check_agent_version(
        &self,
        cluster: &ClusterId,
        version: &str,
    ) -> Result<(), Status> {
        if is_too_old(version) {
            return Err(self.refuse_old_agent(cluster));
        }
        Ok(())
    }

    pub(super) fn refuse_old_agent(&self, cluster: &ClusterId) -> Status {
        let message = format!("the agent of {cluster} has an earlier release; {UPGRADE_FIRST}");
        self.refuse(Code::FailedPrecondition, "agent_too_old", message)
    }
}
