//! Waits for the pods of a workload, and says why they do not become ready.

mod state;

use std::time::Duration;

use tokio::time::{Instant, sleep};

pub(crate) use self::state::Until;
use self::state::{Obstacle, State, state};
use super::{POLL_INTERVAL, Progress, problem};
use crate::failure::Failure;
use crate::kubectl::Cluster;
use crate::kubernetes::Event;
use crate::values::Values;

/// After this time, the command says what it waits for.
const QUIET: Duration = Duration::from_secs(20);
/// Characters of a log line or an Event that a failure shows.
const MAX_DETAIL: usize = 400;

async fn observe(cluster: &Cluster, name: &str, until: Until) -> Result<State, Failure> {
    let selector = format!("--selector=app.kubernetes.io/name={name}");
    let kinds = "deployments,statefulsets,daemonsets,jobs,pods";
    state(&cluster.get(&[kinds, &selector]).await?, until)
}

pub(crate) async fn is_ready(cluster: &Cluster, name: &str) -> Result<bool, Failure> {
    Ok(observe(cluster, name, Until::Ready).await? == State::Done)
}

/// Waits for the workload with this name.
pub(crate) async fn wait(
    cluster: &Cluster,
    name: &str,
    until: Until,
    progress: &Progress,
) -> Result<(), Failure> {
    let started = Instant::now();
    let mut reported = String::new();

    // Since when an obstacle with limited patience exists.
    let mut blocked_since = None;

    loop {
        let obstacle = match observe(cluster, name, until).await? {
            State::Done => return Ok(()),
            State::Outdated(pod) => {
                cluster.delete(&["pod", &pod]).await?;
                continue;
            }
            State::Waiting(obstacle) => obstacle,
        };

        blocked_since = obstacle
            .patience
            .map(|_| blocked_since.unwrap_or_else(Instant::now));

        let is_hopeless = obstacle
            .patience
            .zip(blocked_since)
            .is_some_and(|(patience, since)| since.elapsed() >= patience);
        if is_hopeless || started.elapsed() >= progress.timeout.saturating_add(obstacle.pauses) {
            return Err(explain(cluster, name, obstacle).await);
        }

        if started.elapsed() >= QUIET && reported != obstacle.cause {
            progress.step(format_args!(
                "waiting for {name} in {}: {}",
                cluster.context, obstacle.cause
            ));
            reported = obstacle.cause;
        }

        sleep(POLL_INTERVAL).await;
    }
}

/// Waits for the node proxies, if the chart `values` enable them.
pub(crate) async fn wait_for_node_proxies(
    cluster: &Cluster,
    values: &Values,
    progress: &Progress,
) -> Result<(), Failure> {
    if !values.has_node_proxies() {
        return Ok(());
    }
    let cluster = cluster.in_namespace(&values.node_namespace);
    wait(&cluster, "isthmus-node-setup", Until::Ready, progress).await?;
    wait(&cluster, "isthmus-node", Until::Ready, progress).await
}

/// Adds the last error of the pod's log, or else the last warning of Kubernetes.
async fn explain(cluster: &Cluster, name: &str, obstacle: Obstacle) -> Failure {
    let kubectl = cluster.kubectl_text();
    let mut next = format!("{kubectl} get events --field-selector type=Warning");
    let mut detail = None;

    if let Some(pod) = &obstacle.pod_with_log {
        let log = cluster
            .run(&["logs", pod, "--tail=100"])
            .await
            .unwrap_or_default();

        let is_problem = |line: &&str| {
            ["ERROR", "WARN", "error"]
                .iter()
                .any(|level| line.contains(level))
        };

        detail = log
            .lines()
            .rev()
            .find(is_problem)
            .or_else(|| log.lines().last())
            .map(str::to_owned);
        next = format!("{kubectl} logs {pod}");
    } else if obstacle.next.is_none() {
        let events: Vec<Event> = cluster
            .list(&[
                "events",
                "--field-selector=type=Warning",
                "--sort-by=.lastTimestamp",
            ])
            .await
            .unwrap_or_default();

        let is_own = |event: &&Event| event.involved_object.name.contains(name);
        detail = events
            .iter()
            .rfind(is_own)
            .map(|event| event.message.clone());
    }

    let detail = detail
        .map(|text| format!(": {}", text.chars().take(MAX_DETAIL).collect::<String>()))
        .unwrap_or_default();

    problem(
        format!(
            "{name} in {} is not ready: {}{detail}",
            cluster.context, obstacle.cause
        ),
        obstacle.next.map_or(next, str::to_owned),
    )
}
