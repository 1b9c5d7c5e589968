//! Keeps the server unready while writes would only wait or fail.

use std::sync::Arc;
use std::time::Duration;

use federation_kit::readiness::Readiness;
use federation_raft::JoinState;

use crate::services::Context;

/// What `/readyz` names while no leader with a majority is known.
const LEADER_KNOWN: &str = "a leader";

/// A lost leader causes no event, so the server checks at this interval.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Makes the server unready at once, and returns the endless task that follows its state.
pub(super) fn track(context: Arc<Context>, readiness: Readiness) -> impl Future<Output = ()> {
    let mut gate = Some(readiness.register(LEADER_KNOWN));
    let mut join_state = context.node.join_state();
    let mut leadership = context.node.leadership();

    async move {
        loop {
            let next = obstacle(&context).map(|name| readiness.register(name));
            drop(std::mem::replace(&mut gate, next));

            tokio::select! {
                Ok(()) = join_state.changed() => {}
                Ok(()) = leadership.changed() => {}
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
            }
        }
    }
}

fn obstacle(context: &Context) -> Option<String> {
    if let Some(successors) = context.replacement.successors() {
        return Some(format!(
            "its removal: the servers at {successors} have replaced it"
        ));
    }

    let join_state = context.node.join_state().borrow().clone();
    if join_state != JoinState::Member {
        return Some(join_state.to_string());
    }
    if !context.node.status().has_quorum() {
        return Some(LEADER_KNOWN.to_owned());
    }
    None
}
