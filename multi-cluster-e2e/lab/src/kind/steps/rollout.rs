//! A rollout of the agents costs no request, no DNS lookup and no new pod.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context;

use crate::kind::caller::PodAccess;
use crate::kind::context::{EAST, KindContext, SYSTEM, WEST};

/// Requests in each round.
const REQUESTS: u32 = 5;

pub(in crate::kind) async fn run(context: &KindContext) -> anyhow::Result<String> {
    let kubectl =
        async |command: &str| context.lab.kubectl(EAST, &command.split(' ').collect::<Vec<_>>()).await;
    let is_done = AtomicBool::new(false);
    let rollout = async {
        let old =
            kubectl(&format!("-n {SYSTEM} get pods -l app.kubernetes.io/name=isthmus-agent -o name")).await?;
        kubectl(&format!("-n {SYSTEM} rollout restart deployment/isthmus-agent")).await?;
        kubectl(&format!("-n {SYSTEM} rollout status deployment/isthmus-agent --timeout=120s")).await?;
        kubectl(&format!("-n {SYSTEM} wait --for=delete --timeout=60s {}", old.trim().replace('\n', " ")))
            .await?;
        is_done.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    let load = async {
        let mut rounds = 0;
        while !is_done.load(Ordering::Relaxed) {
            context.all_answered_by("echo", WEST, PodAccess::Exec, REQUESTS).await?;
            let new_pod =
                "-n default run new --image=none --labels=isthmus.dev/inject=enabled --dry-run=server";
            kubectl(new_pod).await.context("a new pod was rejected")?;
            rounds += 1;
        }
        anyhow::Ok(rounds)
    };
    let ((), rounds) = tokio::try_join!(rollout, load)?;
    Ok(format!(
        "{} requests and {rounds} pod admissions succeeded while both agents of {EAST} were replaced",
        rounds * REQUESTS
    ))
}
