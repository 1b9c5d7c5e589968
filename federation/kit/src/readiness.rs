//! Readiness of a process: it is ready when all of its readiness gates are released.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;

/// The conditions that the process waits for. Clones share them.
#[derive(Debug, Clone)]
pub struct Readiness {
    pending: Arc<watch::Sender<Pending>>,
}

#[derive(Debug, Default)]
struct Pending {
    next: u64,
    waiting: BTreeMap<u64, String>,
}

/// Keeps the process not ready until it is dropped. Register it before the work starts, so that the
/// process is not reported ready too early.
#[derive(Debug)]
#[must_use = "the process becomes ready when the gate is dropped"]
pub struct ReadinessGate {
    key: u64,
    pending: Arc<watch::Sender<Pending>>,
}

impl Readiness {
    /// Ready until a gate is registered.
    #[must_use]
    pub fn new() -> Self {
        Self {
            pending: Arc::new(watch::Sender::new(Pending::default())),
        }
    }

    /// Adds a condition. `/readyz` shows `condition`, for example "snapshot of the federation".
    pub fn register(&self, condition: impl Into<String>) -> ReadinessGate {
        let mut key = 0;
        self.pending.send_modify(|pending| {
            key = pending.next;
            pending.next += 1;
            pending.waiting.insert(key, condition.into());
        });

        ReadinessGate {
            key,
            pending: Arc::clone(&self.pending),
        }
    }

    /// The conditions that are not met yet, in the order of registration.
    #[must_use]
    pub fn pending(&self) -> Vec<String> {
        self.pending.borrow().waiting.values().cloned().collect()
    }

    /// Whether all conditions are met.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.pending.borrow().waiting.is_empty()
    }

    /// Waits until all conditions are met.
    pub async fn ready(&self) {
        let mut changes = self.pending.subscribe();
        // Cannot fail: the sender is in `self`, so the channel stays open.
        let _ = changes.wait_for(|pending| pending.waiting.is_empty()).await;
    }
}

impl Default for Readiness {
    fn default() -> Self {
        Self::new()
    }
}

impl Drop for ReadinessGate {
    fn drop(&mut self) {
        self.pending.send_modify(|pending| {
            pending.waiting.remove(&self.key);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ready_when_all_gates_are_dropped() {
        let readiness = Readiness::new();
        let first = readiness.register("a certificate");
        let second = readiness.register("a snapshot");
        assert_eq!(readiness.pending(), ["a certificate", "a snapshot"]);

        drop(first);
        assert!(!readiness.is_ready());

        let waiter = tokio::spawn({
            let readiness = readiness.clone();
            async move { readiness.ready().await }
        });
        drop(second);
        waiter.await.unwrap();
        assert!(readiness.is_ready());
    }
}
