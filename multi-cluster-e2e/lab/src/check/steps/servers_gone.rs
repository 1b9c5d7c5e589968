//! Requests succeed while all federation servers are down, and the agents reconnect when the
//! servers are back.

use anyhow::ensure;

use crate::check::context::{CheckContext, EAST, ELECTION_TIMEOUT, WEST};
use crate::wait::{Condition, wait_until};

/// Requests that must all succeed without any server.
const REQUESTS: u32 = 20;

pub(in crate::check) async fn run(context: &CheckContext) -> anyhow::Result<String> {
    let lab = &context.lab;
    let servers = &lab.topology().servers;
    for server in servers {
        lab.stop(&server.name(), true).await?;
    }

    for cluster in [EAST, WEST] {
        wait_connected(context, cluster, false).await?;
    }

    for request in 1..=REQUESTS {
        let cluster = context.answered_by("echo").await?;
        ensure!(
            cluster == WEST,
            "request {request} of {REQUESTS} was answered by {cluster} instead of {WEST}"
        );
    }

    for server in servers {
        lab.start(&server.name()).await?;
    }

    for server in servers {
        lab.wait_ready(&server.name(), server.http).await?;
    }

    let mut reconnected_after = 0;
    for cluster in lab.cluster_ids() {
        reconnected_after += wait_connected(context, cluster.as_str(), true).await?;
    }

    Ok(format!(
        "all {} federation servers were killed; {REQUESTS} of {REQUESTS} requests from {EAST} were still answered by {WEST}; \
         the agents reconnected {reconnected_after} ms after the servers were ready again",
        servers.len()
    ))
}

/// Waits until an agent is connected to a server, or is not. Returns how long that took, in
/// milliseconds.
async fn wait_connected(
    context: &CheckContext,
    cluster: &str,
    connected: bool,
) -> anyhow::Result<u128> {
    let agent = context.lab.cluster(cluster)?.agent_http;
    let poll = || async {
        let status = context.lab.observer().status(agent).await?;
        let found = status
            .pointer("/upstream/connected")
            .and_then(serde_json::Value::as_bool);
        let met = found == Some(connected);

        Ok(if met {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("upstream.connected is {found:?}"))
        })
    };

    let change = if connected {
        "connect to a server"
    } else {
        "lose its connection to the servers"
    };

    let what = format!("the agent of {cluster} to {change}");
    Ok(wait_until(&what, ELECTION_TIMEOUT, poll)
        .await?
        .1
        .as_millis())
}
