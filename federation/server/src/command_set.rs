//! Records in the catalog when all servers know the commands of this release. From then on, a server that is down does not disable them.

use std::time::Duration;

use federation_model::Command;
use federation_model::command::COMMAND_SET;
use federation_raft::{Leadership, Node};

/// Pause between two queries of the members.
const INTERVAL: Duration = Duration::from_secs(1);

/// While this server leads, waits for the upgrade of the last server. Runs forever.
pub(crate) async fn raise(node: Node) {
    let mut leadership = node.leadership();
    while leadership.wait_for(Leadership::is_leader).await.is_ok()
        && node.read(|state, _| state.command_set()) < COMMAND_SET
    {
        if node.all_know_commands(COMMAND_SET).await {
            match node.propose(vec![Command::RaiseCommandSet { to: COMMAND_SET }]).await {
                Ok(_) => tracing::info!(set = COMMAND_SET, "all servers know the commands of this release"),
                Err(error) => tracing::debug!(%error, "cannot record the command set"),
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
    std::future::pending().await
}
