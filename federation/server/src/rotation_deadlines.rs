//! Lets CA rotations continue without the clusters that stay disconnected. Such a cluster gets the
//! new bundle when it returns.

use std::collections::BTreeSet;
use std::time::Duration;

use federation_model::{ClusterId, Command, State, UnixMillis};
use federation_raft::{Leadership, Node};

use crate::expiry::ca_lifetimes;

/// Pause between two checks.
const INTERVAL: Duration = Duration::from_secs(5);

/// Runs forever.
pub(crate) async fn enforce(node: Node) {
    crate::command_set::wait_for_writes(&node).await;
    let mut leadership = node.leadership();

    while leadership.wait_for(Leadership::is_leader).await.is_ok() {
        let now = node.now();
        for command in node.read(|state, _| due_commands(state, now)) {
            tracing::warn!(
                ?command,
                "a CA rotation continues without disconnected clusters"
            );
            if let Err(error) = node.propose(vec![command]).await {
                tracing::debug!(%error, "cannot skip the clusters");
            }
        }

        tokio::time::sleep(INTERVAL).await;
    }
}

fn due_commands(state: &State, now: UnixMillis) -> Vec<Command> {
    let mut commands = Vec::new();
    for owner in state.clusters() {
        let Some(rotation) = state.rotations().get(&owner.trust_domain) else {
            continue;
        };
        let Some(&signing_ca) = ca_lifetimes(state, &owner.trust_domain).first() else {
            continue;
        };

        // Without its owner, a step would be confirmed that no gateway of that cluster has taken.
        let without: BTreeSet<ClusterId> = state
            .pending_clusters(rotation)
            .filter(|it| it.id != owner.id && rotation.has_waited_enough(it, signing_ca, now))
            .map(|it| it.id.clone())
            .collect();
        if !without.is_empty() {
            let cluster = owner.id.clone();
            commands.push(Command::SkipInRotation { cluster, without });
        }
    }

    commands
}
