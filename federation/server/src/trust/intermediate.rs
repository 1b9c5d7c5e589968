//! Follows the files of this server's intermediate CA, and lists it in the catalog.

use std::sync::Arc;
use std::time::Duration;

use federation_model::Command;
use federation_raft::Node;

use super::Trust;
use crate::command_set;
use crate::config::CaFiles;

const INTERVAL: Duration = Duration::from_secs(2);

/// Runs forever. Invalid files leave the present intermediate CA in use.
pub(crate) async fn follow(trust: Arc<Trust>, files: CaFiles, node: Node) {
    let mut last_problem = None;

    loop {
        let problem = trust
            .reload(&files)
            .err()
            .map(|failure| failure.to_string());
        if problem.is_some() && problem != last_problem {
            tracing::error!(
                error = problem,
                "cannot use the new intermediate CA, keeping the present one"
            );
        }
        last_problem = problem;

        list(&trust, &node).await;
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn list(trust: &Trust, node: &Node) {
    let Some(intermediate) = trust.intermediate() else {
        return;
    };

    let server = node.id();
    let is_missing =
        node.read(|state, _| state.intermediates().get(&server) != Some(&intermediate));
    if !is_missing || !command_set::allows_writes(node) {
        return;
    }

    let command = Command::PutIntermediate {
        server,
        intermediate,
    };
    if let Err(error) = node.propose(vec![command]).await {
        tracing::debug!(%error, "cannot list the intermediate CA, retrying");
    }
}
