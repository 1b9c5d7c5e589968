//! One writer with many watchers.

use std::future::Future;
use std::time::{Duration, Instant};

use anyhow::Context;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::load::Write;
use crate::samples::Samples;

/// Receives values one by one.
pub(super) trait Watch: Send + 'static {
    /// Waits for the next value.
    fn next(&mut self) -> impl Future<Output = anyhow::Result<()>> + Send;
}

/// Result of a fan-out.
#[derive(Debug)]
pub(super) struct FanOut {
    /// Time from the start of a write until a watcher has received it, for each watcher and write.
    pub(super) each: Samples,
    /// Time until the last watcher has received it, for each write.
    pub(super) last: Samples,
}

/// Writes values for `time`. Each write waits until all watchers have received the last one.
///
/// # Errors
/// If a write fails, or a watch ends.
pub(super) async fn measure<S: Watch>(
    writer: &mut impl Write,
    watchers: Vec<S>,
    time: Duration,
) -> anyhow::Result<FanOut> {
    let count = watchers.len();
    let (sender, mut received) = mpsc::channel(count.max(1));
    let mut watching = JoinSet::new();

    for mut watcher in watchers {
        let sender = sender.clone();
        watching.spawn(async move {
            loop {
                watcher.next().await?;
                // The receiver is dropped when the measurement ends.
                if sender.send(Instant::now()).await.is_err() {
                    return anyhow::Ok(());
                }
            }
        });
    }

    drop(sender);
    let mut each = Vec::new();
    let mut last = Vec::new();
    let start = Instant::now();

    while start.elapsed() < time {
        let write_start = Instant::now();
        writer.write().await?;

        let mut latest = Duration::ZERO;
        for _ in 0..count {
            let at: Instant = tokio::select! {
                at = received.recv() => at.context("all watches ended")?,
                Some(ended) = watching.join_next() => {
                    ended.context("a watcher panicked")??;
                    anyhow::bail!("a watch ended");
                }
            };

            let duration = at.saturating_duration_since(write_start);
            each.push(duration);
            latest = latest.max(duration);
        }

        last.push(latest);
    }

    Ok(FanOut {
        each: each.into_iter().collect(),
        last: last.into_iter().collect(),
    })
}
