//! Records in the catalog which commands all servers know. From then on, a server that is down does
//! not disable them.

use std::time::Duration;

use federation_model::Command;
use federation_model::command::{COMMAND_SET, OLDEST_COMMAND_SET};
use federation_raft::{Leadership, Node};

/// Pause between two queries of the members.
const INTERVAL: Duration = Duration::from_secs(1);

/// Whether this server may propose commands. A server before release 0.5 would drop the fields that
/// it does not know, and compute another catalog.
pub(crate) fn allows_writes(node: &Node) -> bool {
    node.read(|state, _| state.command_set()) >= OLDEST_COMMAND_SET
}

/// Waits until [`allows_writes`] holds, or the node stops.
pub(crate) async fn wait_for_writes(node: &Node) {
    let mut applied = node.applied();
    while !allows_writes(node) {
        if applied.changed().await.is_err() {
            return;
        }
    }
}

/// While this server leads, waits for the upgrade of the last server. Runs forever.
pub(crate) async fn raise(node: Node) {
    let mut leadership = node.leadership();
    while leadership.wait_for(Leadership::is_leader).await.is_ok()
        && node.read(|state, _| state.command_set()) < COMMAND_SET
    {
        if let Some(set) = newest_common_set(&node).await {
            match node
                .propose(vec![Command::RaiseCommandSet { to: set }])
                .await
            {
                Ok(_) => tracing::info!(set, "all servers know a newer set of commands"),
                Err(error) => tracing::debug!(%error, "cannot record the command set"),
            }
        }

        tokio::time::sleep(INTERVAL).await;
    }

    std::future::pending().await
}

/// The newest set that all servers know, if it is above the recorded set. A group of mixed releases
/// gets the features of the oldest.
async fn newest_common_set(node: &Node) -> Option<u32> {
    let recorded = node.read(|state, _| state.command_set());
    for set in (OLDEST_COMMAND_SET.max(recorded + 1)..=COMMAND_SET).rev() {
        if node.all_know_commands(set).await {
            return Some(set);
        }
    }

    None
}
