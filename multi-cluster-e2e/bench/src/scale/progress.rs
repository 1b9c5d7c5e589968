//! Waits for a result, with progress messages and a timeout.

use std::future::Future;
use std::time::Duration;

use anyhow::bail;
use tokio::time::{Instant, sleep};

/// Interval of progress messages.
const INTERVAL: Duration = Duration::from_secs(5);
/// Maximum time without progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum total time.
const TIMEOUT: Duration = Duration::from_secs(900);

/// Current progress.
#[derive(Debug)]
pub(super) struct Progress {
    /// Number of finished items.
    pub(super) count: usize,
    /// Description of an incomplete cluster.
    pub(super) slowest: String,
}

/// Waits for `done`, and prints how many of `total` items are finished.
///
/// # Errors
/// Those of `done`, and a timeout, with the last progress.
pub(super) async fn wait_with_progress(
    what: &str,
    total: usize,
    done: impl Future<Output = anyhow::Result<()>>,
    progress: impl Fn() -> Progress,
) -> anyhow::Result<()> {
    let report = async {
        let start = Instant::now();
        let mut last_change = start;
        let mut before = None;

        loop {
            sleep(INTERVAL).await;
            let Progress { count, slowest } = progress();
            eprintln!(
                "  {count} of {total} {what} after {} s",
                start.elapsed().as_secs()
            );

            if before != Some(count) {
                last_change = Instant::now();
                before = Some(count);
            }

            let stalled = last_change.elapsed();
            let duration = start.elapsed();
            if stalled > STALL_TIMEOUT || duration > TIMEOUT {
                let stalled = stalled.as_secs();
                let duration = duration.as_secs();
                bail!(
                    "{count} of {total} {what} after {duration} s, without progress for {stalled} s: {slowest}"
                );
            }
        }
    };

    tokio::select! {
        result = done => result,
        timeout = report => timeout,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stalled_wait_fails_with_the_last_progress() {
        let progress = || Progress {
            count: 3,
            slowest: "c0001 has nothing".to_owned(),
        };

        let error = wait_with_progress("items", 5, std::future::pending(), progress)
            .await
            .unwrap_err()
            .to_string();
        assert!(
            error.starts_with("3 of 5 items") && error.ends_with("c0001 has nothing"),
            "{error}"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn wait_continues_while_there_is_progress() {
        let done = async {
            sleep(STALL_TIMEOUT * 3).await;
            Ok(())
        };

        let start = Instant::now();
        let progress = || Progress {
            count: usize::try_from(start.elapsed().as_secs()).unwrap(),
            slowest: String::new(),
        };
        wait_with_progress("items", 5, done, progress)
            .await
            .unwrap();
    }
}
