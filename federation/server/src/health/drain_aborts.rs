//! Aborts drains that cause errors. Every server watches them, so that a new leader knows the
//! errors from before each drain.

use std::sync::Arc;
use std::time::Duration;

use federation_model::drain::error_watch::{ErrorWatch, FailingService};
use federation_model::{ClusterId, Command, Drain, DrainScope, State, UnixMillis};
use tokio::time::{Instant, sleep};

use super::monitor::PAUSE_FACTOR;
use crate::history::History;
use crate::services::Context;

/// Minimum time between two checks.
const MIN_PAUSE: Duration = Duration::from_millis(250);

/// Runs forever.
pub(super) async fn run(context: &Arc<Context>) {
    let node = &context.node;
    let history = &context.health.history;

    loop {
        let start = Instant::now();

        let mut aborts = Vec::new();
        if node.read(|state, _| {
            state
                .all_drains()
                .any(|(.., drain)| drain.options.max_error_increase.is_some())
        }) {
            let state = node.read(|state, _| state.clone());
            let history = history.clone();
            let now = node.now();
            let uptime = context.uptime();
            let check = tokio::task::spawn_blocking(move || check(&state, &history, now, uptime));
            aborts = check.await.unwrap_or_default();
        } else {
            history.error_watches().clear();
        }

        let pause = MIN_PAUSE.max(start.elapsed() * PAUSE_FACTOR);
        if !aborts.is_empty() && node.leadership().borrow().is_leader() {
            propose(context, aborts).await;
        }

        sleep(pause).await;
    }
}

async fn propose(context: &Context, aborts: Vec<Command>) {
    context.metrics.commands.inc_by(aborts.len() as u64);
    let outcomes = match context.node.propose(aborts.clone()).await {
        Ok(committed) => committed.outcomes,
        Err(error) => {
            return tracing::warn!(%error, "cannot abort a drain that causes errors; retrying");
        }
    };

    for abort in aborts.into_iter().zip(outcomes) {
        if let (
            Command::AbortDrain {
                cluster,
                scope,
                service,
                failed_share,
                ..
            },
            Ok(()),
        ) = abort
        {
            let failed_percent = f64::from(failed_share) / 10.0;
            tracing::warn!(%cluster, %scope, %service, failed_percent, "drain aborted because of errors");
        }
    }
}

/// Keeps one watch for each drain with a limit. Returns the commands that abort the drains above
/// their limit.
fn check(state: &State, history: &History, now: UnixMillis, uptime: Duration) -> Vec<Command> {
    let limited = state
        .all_drains()
        .filter(|(.., drain)| drain.options.max_error_increase.is_some());
    let drains: Vec<_> = limited
        .map(|(cluster, scope, drain)| ((cluster.clone(), scope.clone()), drain))
        .collect();

    history.error_watches().retain(|key, watch| {
        drains
            .iter()
            .any(|(drained, drain)| drained == key && drain.at == watch.started_at())
    });

    for (key, drain) in drains {
        // The lock is released meanwhile, because each report needs it.
        let is_new = !history.error_watches().contains_key(&key);
        if is_new && let Some(mut watch) = start_watch(state, history, &key, drain, now) {
            if uptime < Duration::from_millis(now.since(drain.at)) {
                watch.learn_baseline(now);
            }
            history.error_watches().insert(key, watch);
        }
    }

    let abort = |((cluster, scope), watch): (&(ClusterId, DrainScope), &ErrorWatch)| {
        let FailingService {
            service,
            failed_share,
        } = watch.failing_service(now)?;
        let cluster = cluster.clone();
        let scope = scope.clone();
        let started_at = watch.started_at();

        Some(Command::AbortDrain {
            cluster,
            scope,
            started_at,
            service,
            failed_share,
        })
    };

    history.error_watches().iter().filter_map(abort).collect()
}

/// A watch with the last minute as its baseline.
fn start_watch(
    state: &State,
    history: &History,
    (cluster, scope): &(ClusterId, DrainScope),
    drain: &Drain,
    now: UnixMillis,
) -> Option<ErrorWatch> {
    let affected = state
        .exports()
        .filter(|export| export.cluster == *cluster && scope.affects(export));
    let view = state.view_of(affected.map(|export| &export.service));
    let mut watch = ErrorWatch::new(&view, cluster, scope, drain)?;

    for client in view.clusters.keys() {
        let calls = history.rates().imports(client, now, |(service, _)| {
            view.exports.contains_key(service)
        });
        watch.add_baseline(client, &calls.unwrap_or_default());
    }

    Some(watch)
}
