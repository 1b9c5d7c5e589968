//! Requests keep succeeding while components fail, in every combination that leaves one gateway running in each
//! cluster.
//!
//! Killing a gateway closes its connections, and kube-proxy may send new ones to it until the kubelet has noticed.
//! These requests are retried, as clients would, and the retries are reported.

use std::time::{Duration, Instant};

use anyhow::ensure;

use crate::kind::caller::PodAccess;
use crate::kind::context::{EAST, KindContext, SYSTEM, WEST, answered_by, host, url};
use crate::wait::{Condition, wait_until};

/// Requests in each situation.
const REQUESTS: u32 = 10;
/// Maximum number of attempts of a request. Until the node knows that one of two gateways is gone, kube-proxy sends each attempt to it
/// with a probability of 1/2. So one in 4,096 such requests fails all attempts.
const MAX_ATTEMPTS: u32 = 12;
/// How long a restarted process may take to serve again.
const RESTART_TIMEOUT: Duration = Duration::from_secs(60);

/// Kills the agents of both clusters, first with and then without federation servers. In between, it replaces their pods, which
/// lose their data directories.
pub(in crate::kind) async fn agent_restarted(context: &KindContext) -> anyhow::Result<String> {
    let mut slowest = 0;
    for cluster in [EAST, WEST] {
        let (killed, calls) = tokio::join!(
            context.lab.kill(cluster, "isthmus-agent"),
            context.all_answered_by("echo", WEST, PodAccess::Exec, REQUESTS)
        );
        killed?;
        slowest = slowest.max(calls?);
    }
    for cluster in [EAST, WEST] {
        context
            .lab
            .kubectl(cluster, &["-n", SYSTEM, "delete", "pod", "-l", "app.kubernetes.io/name=isthmus-agent"])
            .await?;
        context
            .lab
            .kubectl(
                cluster,
                &["-n", SYSTEM, "rollout", "status", "deployment/isthmus-agent", "--timeout=120s"],
            )
            .await?;
    }
    let replaced = wait_without_retries(context, PodAccess::Exec).await?;
    context.scale_servers(0).await?;
    let without_servers = async {
        for cluster in [EAST, WEST] {
            context.lab.kill(cluster, "isthmus-agent").await?;
        }
        require_echo_resolves(context, PodAccess::Exec).await?;
        context.all_answered_by("echo", WEST, PodAccess::Exec, REQUESTS).await
    }
    .await;
    context.scale_servers(1).await?;
    slowest = slowest.max(without_servers?);
    Ok(format!(
        "{0} of {0} requests succeeded while the agents of {EAST} and {WEST} were killed and restarted, and {REQUESTS} of \
         {REQUESTS} after both restarted without any federation server (slowest {slowest} ms); all succeeded {replaced} ms \
         after new pods of both were ready",
        2 * REQUESTS
    ))
}

/// Kills one gateway of each cluster, first with and then without federation servers.
pub(in crate::kind) async fn gateway_restarted(context: &KindContext) -> anyhow::Result<String> {
    let with_servers = kill_gateways(context).await?;
    context.scale_servers(0).await?;
    let without_servers = kill_gateways(context).await;
    context.scale_servers(1).await?;
    Ok(format!(
        "one gateway of {EAST} and one of {WEST} were killed: {with_servers}; the same without federation servers: {}",
        without_servers?
    ))
}

async fn kill_gateways(context: &KindContext) -> anyhow::Result<String> {
    let mut retried = 0;
    for cluster in [EAST, WEST] {
        let (killed, calls) = tokio::join!(
            context.lab.kill(cluster, "isthmus-gateway"),
            call_with_retries(context, PodAccess::Exec)
        );
        killed?;
        retried += calls?;
    }
    let settled_after = wait_without_retries(context, PodAccess::Exec).await?;
    Ok(format!(
        "{0} of {0} requests succeeded, {retried} of them after a retry, and none needed one after {settled_after} ms",
        2 * REQUESTS
    ))
}

/// Stops all federation servers and the API servers of two clusters, and then kills their agents and one gateway each.
pub(in crate::kind) async fn nothing_left(context: &KindContext) -> anyhow::Result<String> {
    context.scale_servers(0).await?;
    let observed = without_api_servers(context).await;
    for cluster in [EAST, WEST] {
        context.lab.start_api_server(cluster).await?;
    }
    context.scale_servers(1).await?;
    let observed = observed?;
    // New exports must arrive again.
    context.export("private").await?;
    let callable = context.wait_callable("private").await;
    context.unexport("private").await?;
    callable?;
    Ok(observed)
}

async fn without_api_servers(context: &KindContext) -> anyhow::Result<String> {
    let lab = &context.lab;
    tokio::try_join!(lab.stop_api_server(EAST), lab.stop_api_server(WEST))?;
    require_echo_resolves(context, PodAccess::Node).await?;
    let first = context.all_answered_by("echo", WEST, PodAccess::Node, REQUESTS).await?;
    for cluster in [EAST, WEST] {
        lab.kill(cluster, "isthmus-agent").await?;
    }
    require_echo_resolves(context, PodAccess::Node).await?;
    let second = context.all_answered_by("echo", WEST, PodAccess::Node, REQUESTS).await?;
    let mut retried = 0;
    for cluster in [EAST, WEST] {
        lab.kill(cluster, "isthmus-gateway").await?;
        retried += call_with_retries(context, PodAccess::Node).await?;
    }
    let settled_after = wait_without_retries(context, PodAccess::Node).await?;
    Ok(format!(
        "without federation servers and without the API servers of {EAST} and {WEST}, {REQUESTS} of {REQUESTS} requests \
         succeeded (slowest {first} ms); after both agents were killed too, {REQUESTS} of {REQUESTS} (slowest {second} ms); \
         after one gateway of each was killed too, {0} of {0}, {retried} of them after a retry, and none needed one after \
         {settled_after} ms",
        2 * REQUESTS
    ))
}

async fn require_echo_resolves(context: &KindContext, access: PodAccess) -> anyhow::Result<()> {
    let answer = context.lab.dig(EAST, access, &host("echo"), "A").await?;
    ensure!(!answer.addresses().is_empty(), "echo does not resolve in {EAST}: {}", answer.brief());
    Ok(())
}

/// Sends requests and retries failed ones. Returns how many needed a retry.
async fn call_with_retries(context: &KindContext, access: PodAccess) -> anyhow::Result<u32> {
    let mut retried = 0;
    for request in 1..=REQUESTS {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let calls = context.lab.curl(EAST, access, &url("echo"), 1).await?;
            match calls.first().map(answered_by) {
                Some(Ok(_)) => break,
                other => {
                    ensure!(attempts < MAX_ATTEMPTS, "request {request} failed {attempts} times: {other:?}");
                }
            }
        }
        retried += u32::from(attempts > 1);
    }
    Ok(retried)
}

/// Waits until [`REQUESTS`] requests in a row succeed without a retry. Returns how long that took, in milliseconds.
async fn wait_without_retries(context: &KindContext, access: PodAccess) -> anyhow::Result<u128> {
    let started = Instant::now();
    let poll = || async {
        Ok(Condition::from_result(context.all_answered_by("echo", WEST, access, REQUESTS).await))
    };
    wait_until("all requests to succeed without a retry", RESTART_TIMEOUT, poll).await?;
    Ok(started.elapsed().as_millis())
}
