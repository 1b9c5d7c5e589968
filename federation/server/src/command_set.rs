//! Records in the catalog when all servers know the commands of this release. From then on, a
//! server that is down does not disable them.

use std::time::Duration;

use federation_model::Command;
use federation_model::command::COMMAND_SET;
use federation_raft::{Leadership, Node};

/// Pause between two queries of the members.
const INTERVAL: Duration = Duration::from_secs(1);
/// The first set with [`Command::RaiseCommandSet`].
const FIRST_RECORDED_SET: u32 = 2;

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
    for set in (FIRST_RECORDED_SET..=COMMAND_SET)
        .rev()
        .take_while(|set| *set > recorded)
    {
        if node.all_know_commands(set).await {
            return Some(set);
        }
    }

    None
}
