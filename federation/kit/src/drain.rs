//! Graceful shutdown: a trigger starts the drain, and watchers delay its end until their work is
//! done or a deadline passes.

use std::future::Future;
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

#[cfg(test)]
mod tests;

/// The phase of a drain; it only moves forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Running,
    /// Work in progress continues, new work is rejected.
    Draining,
    /// The deadline has passed: remaining work stops immediately.
    Forced,
    /// The drain is over. The admin endpoint may close.
    Drained,
}

/// Result of a drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Drained {
    /// All watchers were dropped before the deadline.
    Complete,
    /// The deadline passed, and the remaining watchers were signaled to stop immediately.
    Forced {
        /// Number of watchers that remained at the deadline.
        held: usize,
    },
}

/// Starts the drain. Dropping the trigger counts as a forced drain, so that no watcher waits
/// forever.
#[derive(Debug)]
pub struct DrainTrigger {
    phase: watch::Sender<Phase>,
    holders: TaskTracker,
}

/// Signals the drain and delays its end until dropped. Each clone delays it separately.
#[derive(Debug, Clone)]
pub struct DrainWatcher {
    observer: DrainObserver,
    _held: TaskTrackerToken,
}

/// Signals the drain without delaying it, for components that outlive the work, such as the admin
/// endpoint.
#[derive(Debug, Clone)]
pub struct DrainObserver {
    phase: watch::Receiver<Phase>,
}

/// Creates a trigger and its first watcher.
#[must_use]
pub fn channel() -> (DrainTrigger, DrainWatcher) {
    let phase = watch::Sender::new(Phase::Running);
    let holders = TaskTracker::new();
    let watcher = DrainWatcher {
        observer: DrainObserver {
            phase: phase.subscribe(),
        },
        _held: holders.token(),
    };
    (DrainTrigger { phase, holders }, watcher)
}

impl DrainTrigger {
    /// Signals all watchers, and waits until they are dropped or `deadline` has passed. The caller
    /// must not hold a watcher, or the drain always takes until the deadline.
    pub async fn drain(self, deadline: Duration) -> Drained {
        self.phase.send_replace(Phase::Draining);
        self.holders.close();

        let outcome = match tokio::time::timeout(deadline, self.holders.wait()).await {
            Ok(()) => Drained::Complete,
            Err(_) => {
                let held = self.holders.len();
                self.phase.send_replace(Phase::Forced);
                Drained::Forced { held }
            }
        };

        self.phase.send_replace(Phase::Drained);
        outcome
    }
}

impl DrainWatcher {
    /// Waits until the drain begins.
    pub async fn wait(&self) {
        self.observer.reached(Phase::Draining).await;
    }

    /// Waits until the deadline of the drain has passed.
    pub async fn forced(&self) {
        self.observer.reached(Phase::Forced).await;
    }

    /// Whether the drain has begun.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.observer.is_draining()
    }

    /// Returns a future that ends when the drain begins. It delays the drain until then only. Where
    /// work continues after the signal, as with `serve_with_incoming_shutdown`, keep the watcher as
    /// well.
    pub fn signaled(&self) -> impl Future<Output = ()> + Send + 'static {
        let watcher = self.clone();
        async move { watcher.wait().await }
    }

    /// Converts this into an observer, which does not delay the drain.
    #[must_use]
    pub fn into_observer(self) -> DrainObserver {
        self.observer
    }
}

impl DrainObserver {
    /// Whether the drain has begun.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        *self.phase.borrow() >= Phase::Draining || self.phase.has_changed().is_err()
    }

    /// Waits until the drain begins.
    pub async fn wait(&self) {
        self.reached(Phase::Draining).await;
    }

    /// Waits until the drain is complete or was forced.
    pub async fn finished(&self) {
        self.reached(Phase::Drained).await;
    }

    async fn reached(&self, phase: Phase) {
        // An error means that the trigger was dropped, so every phase counts as reached.
        let _ = self.phase.clone().wait_for(|now| *now >= phase).await;
    }
}
