//! Requests from a pod without a sidecar to a VIP are answered by pods of another cluster.

use anyhow::ensure;

use crate::kind::caller::PodAccess;
use crate::kind::context::{EAST, KindContext, WEST, answered_by};

/// Enough requests to use all gateways of both clusters.
const REQUESTS: u32 = 20;

pub(in crate::kind) async fn run(context: &KindContext) -> anyhow::Result<String> {
    context.wait_callable("echo").await?;
    let calls = context.answers("echo", PodAccess::Exec, REQUESTS).await?;
    let vip = context.vip("echo").await?;
    for call in &calls {
        let cluster = answered_by(call)?;
        ensure!(cluster == WEST, "echo was answered by {cluster} instead of {WEST}");
        ensure!(call.dialed == vip, "curl connected to {} instead of the VIP {vip}", call.dialed);
    }
    let mut millis: Vec<u64> = calls.iter().map(|call| call.millis).collect();
    millis.sort_unstable();
    let median = millis.get(millis.len() / 2).copied().unwrap_or_default();
    Ok(format!(
        "{REQUESTS} of {REQUESTS} requests from a pod of {EAST} to the VIP {vip} were answered by {WEST}; median {median} \
         ms, slowest {} ms",
        millis.last().copied().unwrap_or_default()
    ))
}
