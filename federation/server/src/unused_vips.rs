//! Takes VIPs back from services that no cluster exports any more.

use std::time::Duration;

use federation_model::Command;
use federation_raft::{Leadership, Node};
use tokio::time::{Instant, sleep};

/// Longest pause between two regular releases.
const MAX_INTERVAL: Duration = Duration::from_secs(3_600);
/// Pause between two checks whether VIPs are scarce.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// While this server leads, releases VIPs that were unused for `keep`, or for less time if VIPs are
/// scarce. Runs forever.
pub(crate) async fn release(node: Node, keep: Duration) {
    let interval = (keep / 24).min(MAX_INTERVAL);
    let keep_ms = u64::try_from(keep.as_millis()).unwrap_or(u64::MAX);
    let mut leadership = node.leadership();
    let mut last_regular = Instant::now();

    while leadership.wait_for(Leadership::is_leader).await.is_ok() {
        sleep(CHECK_INTERVAL).await;
        let now = node.now();
        let mut due = node.read(|state, _| state.early_vip_release(now, keep_ms));
        if due.is_none() && last_regular.elapsed() >= interval {
            last_regular = Instant::now();
            due = node
                .read(|state, _| state.has_unused_vips())
                .then_some(keep_ms);
        }

        if let Some(keep_ms) = due
            && crate::command_set::allows_writes(&node)
            && let Err(error) = node
                .propose(vec![Command::ReleaseUnusedVips { keep_ms }])
                .await
        {
            tracing::warn!(%error, "unused VIPs could not be released; trying again later");
        }
    }
}
