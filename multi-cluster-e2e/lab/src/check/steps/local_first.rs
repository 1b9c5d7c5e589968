//! A service that two clusters export is answered by the caller's own cluster while that has a
//! ready endpoint, and otherwise by the other one.

use std::time::Instant;

use anyhow::ensure;

use crate::check::context::{CheckContext, EAST, WEST};

/// Requests that must all be answered locally.
const REQUESTS: u32 = 20;

pub(in crate::check) async fn run(context: &CheckContext) -> anyhow::Result<String> {
    for request in 1..=REQUESTS {
        let cluster = context.answered_by("whoami").await?;
        ensure!(
            cluster == EAST,
            "request {request} of {REQUESTS} was answered by {cluster}, although {EAST} has a ready endpoint"
        );
    }

    let ready = context.lab.sample_manifest(EAST, "whoami")?;
    let started = Instant::now();
    context
        .lab
        .save_manifest(EAST, &ready.clone().not_ready())?;

    let (during_failover, failover) = context
        .wait_until_answered_by("whoami", WEST, started)
        .await?;
    let started = Instant::now();
    context.lab.save_manifest(EAST, &ready)?;

    let (during_return, back) = context
        .wait_until_answered_by("whoami", EAST, started)
        .await?;

    Ok(format!(
        "{REQUESTS} of {REQUESTS} requests stayed in {EAST}; {WEST} took over {} ms after the endpoint in {EAST} became \
         unready, and {EAST} answered again {} ms after it was ready; 0 of {} requests in between failed",
        failover.as_millis(),
        back.as_millis(),
        during_failover + during_return
    ))
}
