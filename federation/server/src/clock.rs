//! Steps the clusterset's clock to the wall clock of the leader. [`WallClocks`] has the rule.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use federation_model::clock_step::WallClocks;
use federation_model::{Command, UnixMillis};
use federation_raft::{Leadership, Node};

use crate::command_set;
use crate::services::Context;

/// Pause between two comparisons.
const INTERVAL: Duration = Duration::from_secs(1);
/// Agents report their clocks within this time.
const REPORT_WAIT: Duration = Duration::from_secs(7);

/// The milliseconds by which this server's wall clock is ahead of the clusterset's clock.
pub(crate) fn own_offset_ms(node: &Node) -> i64 {
    let clusterset_time = node.now();
    UnixMillis::of(SystemTime::now()).offset_from(clusterset_time)
}

/// Runs forever.
pub(crate) async fn correct(context: Arc<Context>) {
    let node = &context.node;
    let mut leadership = node.leadership();
    let mut last_step_ms = None;

    while leadership.wait_for(Leadership::is_leader).await.is_ok() {
        // Read first, so that the command has no effect if another step comes in between.
        let from_offset_ms = node.read(|state, _| state.clock_offset_ms());
        let agents_ms: Vec<i64> = context.health.live.clock_offsets().into_values().collect();
        let clocks = WallClocks {
            leader_ms: own_offset_ms(node),
            agents_ms: &agents_ms,
            last_step_ms,
        };

        if clocks.should_step() && may_step(&context) {
            let by_ms = clocks.leader_ms;
            match node
                .propose(vec![Command::StepClock {
                    from_offset_ms,
                    by_ms,
                }])
                .await
            {
                Ok(_) => {
                    tracing::warn!(
                        by_ms,
                        "set the clusterset's clock to this server's wall clock"
                    );
                    // Only the way back is free. Otherwise, a clock could jump to and fro for ever.
                    last_step_ms = if clocks.undoes_last_step() {
                        None
                    } else {
                        Some(by_ms)
                    };
                }
                Err(error) => tracing::debug!(%error, "cannot step the clusterset's clock"),
            }
        }

        tokio::time::sleep(INTERVAL).await;
    }
}

/// A server that has just started knows no agent's clock. It waits for them, unless its clock is
/// the only one that the servers have.
fn may_step(context: &Context) -> bool {
    let is_alone = context.node.status().members.len() == 1;
    command_set::allows_writes(&context.node) && (is_alone || context.uptime() >= REPORT_WAIT)
}
