//! Takes VIPs back from services that no cluster exports any more.

use std::time::Duration;

use federation_model::Command;
use federation_raft::{Leadership, Node};

/// Longest pause between two checks.
const MAX_INTERVAL: Duration = Duration::from_secs(3_600);
/// Shortest pause between two checks.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// While this server leads, releases VIPs that were unused for `keep`. Runs forever.
pub(crate) async fn release(node: Node, keep: Duration) {
    let interval = (keep / 24).clamp(MIN_INTERVAL, MAX_INTERVAL);
    let keep_ms = u64::try_from(keep.as_millis()).unwrap_or(u64::MAX);
    let mut leadership = node.leadership();
    while leadership.wait_for(Leadership::is_leader).await.is_ok() {
        tokio::time::sleep(interval).await;
        if !node.read(|state, _| state.has_unused_vips()) || !node.all_know_commands(1).await {
            continue;
        }
        if let Err(error) = node.propose(vec![Command::ReleaseUnusedVips { keep_ms }]).await {
            tracing::warn!(%error, "unused VIPs could not be released; trying again later");
        }
    }
}
