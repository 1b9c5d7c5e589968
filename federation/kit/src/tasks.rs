//! Owned tasks: each task has a name, a panic or error is reported, and shutdown stops all of them.

use std::fmt;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The tasks of a process or of a part of it. Clones share the set. When the last clone is dropped,
/// all tasks are cancelled at their next await. A task that runs forever must therefore not hold a
/// clone of its own set.
#[derive(Debug, Clone, Default)]
pub struct Tasks {
    inner: Arc<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    running: TaskTracker,
    signals: Arc<Signals>,
}

/// What tasks hold. A single pointer, so that a task needs 256 bytes instead of 384.
#[derive(Debug, Default)]
struct Signals {
    cancel: CancellationToken,
    failure: watch::Sender<Option<TaskFailed>>,
}

/// A task panicked or returned an error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("task {name} {outcome}")]
pub struct TaskFailed {
    name: &'static str,
    outcome: String,
}

impl Tasks {
    /// An empty set.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Runs `work` until it ends or the set is cancelled. [`Tasks::failed`] reports a panic.
    pub fn spawn<F>(&self, name: &'static str, work: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_fallible(name, work.map(Ok::<(), std::convert::Infallible>));
    }

    /// Like [`Tasks::spawn`], but an error also counts as a failure. For work that the process
    /// cannot run without.
    pub fn spawn_fallible<F, E>(&self, name: &'static str, work: F)
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: fmt::Display,
    {
        // A future that contains another one often needs twice its size.
        let work = Box::pin(work);

        let signals = Arc::clone(&self.inner.signals);
        self.inner.running.spawn(async move {
            // No state of a panicked task is used again, so a broken invariant cannot spread.
            let work = AssertUnwindSafe(work).catch_unwind();
            let Some(ended) = signals.cancel.run_until_cancelled(work).await else {
                return;
            };

            let outcome = match ended {
                Ok(Ok(())) => return,
                Ok(Err(error)) => format!("failed: {error}"),
                Err(panic) => format!("panicked: {}", panic_message(&*panic)),
            };

            tracing::error!(task = name, outcome, "task failed");
            signals.failure.send_if_modified(|first| {
                let unset = first.is_none();
                if unset {
                    *first = Some(TaskFailed { name, outcome });
                }
                unset
            });
        });
    }

    /// Waits for the first task that panics or fails; waits forever if none does.
    pub async fn failed(&self) -> TaskFailed {
        let mut failure = self.inner.signals.failure.subscribe();
        match failure
            .wait_for(Option::is_some)
            .await
            .map(|seen| seen.clone())
        {
            Ok(Some(failed)) => failed,
            // Cannot happen: the sender is in `self`, so the channel stays open until a value is
            // set.
            _ => std::future::pending().await,
        }
    }

    /// Number of running tasks.
    #[must_use]
    pub fn running(&self) -> usize {
        self.inner.running.len()
    }

    /// Waits up to `grace` for all tasks to end, cancels the remaining ones, and returns their
    /// number. Tasks that are spawned later are cancelled immediately.
    pub async fn stop(&self, grace: Duration) -> usize {
        self.inner.running.close();
        let in_time = tokio::time::timeout(grace, self.inner.running.wait())
            .await
            .is_ok();
        let left = if in_time { 0 } else { self.inner.running.len() };
        self.inner.signals.cancel.cancel();
        self.inner.running.wait().await;
        left
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.signals.cancel.cancel();
    }
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> &str {
    panic
        .downcast_ref::<&'static str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("no message")
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn panic_is_reported_with_task_name() {
        let tasks = Tasks::new();
        tasks.spawn("quiet", async {});
        tasks.spawn("crashing", async { panic!("boom {}", 7) });
        assert_eq!(
            tasks.failed().await.to_string(),
            "task crashing panicked: boom 7"
        );
    }

    #[tokio::test]
    async fn error_is_reported_with_task_name() {
        let tasks = Tasks::new();
        tasks.spawn_fallible("store", async { Err::<(), _>("disk full") });
        assert_eq!(
            tasks.failed().await.to_string(),
            "task store failed: disk full"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn stop_cancels_tasks_after_grace_period() {
        let tasks = Tasks::new();
        let (running_task, cancelled) = oneshot::channel::<()>();
        tasks.spawn("stubborn", async move {
            std::future::pending::<()>().await;
            drop(running_task);
        });

        tasks.spawn("ends", async {});
        assert_eq!(tasks.stop(Duration::from_secs(5)).await, 1);
        assert!(cancelled.await.is_err());
        assert_eq!(tasks.running(), 0);
    }

    #[tokio::test]
    async fn dropping_the_set_cancels_its_tasks() {
        let tasks = Tasks::new();
        let (running_task, cancelled) = oneshot::channel::<()>();
        tasks.spawn("kept", async move {
            let _alive = running_task;
            std::future::pending::<()>().await;
        });
        drop(tasks);
        assert!(cancelled.await.is_err());
    }
}
