//! Concurrent writers, each with one write at a time.

use std::future::Future;
use std::time::{Duration, Instant};

use anyhow::Context;

use crate::samples::Samples;

/// Writes values one by one.
pub(super) trait Write: Send + 'static {
    /// Writes a new value and returns when it is acknowledged.
    fn write(&mut self) -> impl Future<Output = anyhow::Result<()>> + Send;
}

/// Result of a load.
#[derive(Debug)]
pub(super) struct Load {
    /// Durations of the writes.
    pub(super) samples: Samples,
    time: Duration,
}

impl Load {
    /// Writes per second.
    pub(super) fn rate(&self) -> f64 {
        self.samples.count() as f64 / self.time.as_secs_f64()
    }
}

/// Runs all writers for `time`, after a warm-up of a tenth of it.
pub(super) async fn measure<W: Write>(
    writers: &mut Vec<W>,
    time: Duration,
) -> anyhow::Result<Load> {
    run(writers, time / 10).await?;
    run(writers, time).await
}

/// Runs all writers for `time`.
pub(super) async fn run<W: Write>(writers: &mut Vec<W>, time: Duration) -> anyhow::Result<Load> {
    let start = Instant::now();
    let tasks: Vec<_> = writers
        .drain(..)
        .map(|mut writer| {
            tokio::spawn(async move {
                let mut durations = Vec::new();
                while start.elapsed() < time {
                    let write_start = Instant::now();
                    writer.write().await?;
                    durations.push(write_start.elapsed());
                }
                anyhow::Ok((writer, durations))
            })
        })
        .collect();

    let mut samples = Vec::new();
    for task in tasks {
        let (writer, durations) = task.await.context("a writer panicked")??;
        writers.push(writer);
        samples.extend(durations);
    }

    Ok(Load {
        samples: samples.into_iter().collect(),
        time: start.elapsed(),
    })
}
