//! Limits the data that the node proxy buffers for the sessions of one namespace.
//!
//! A sender can fill the window of each connection in a session. A connection for which the budget
//! has no room gets its own TLS connection, whose unread data stays with the sender and in the
//! kernel.

use std::sync::Arc;

use federation_kit::keyed_semaphore::KeyedSemaphore;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The sum of the windows of one namespace.
const BUDGET_BYTES: u32 = 512 * 1024 * 1024;
/// The window of a connection while its namespace has few. Less costs CPU time for bulk data.
pub(super) const LARGE_WINDOW: u32 = 2 * 1024 * 1024;
/// The window on a long link. Linux has at most as much in flight on a TCP connection by default.
const DISTANT_WINDOW: u32 = 4 * 1024 * 1024;
/// The window of further connections, and the size of a permit.
const SMALL_WINDOW: u32 = 256 * 1024;
const PERMITS: usize = (BUDGET_BYTES / SMALL_WINDOW) as usize;

/// The budgets of the namespaces that have pods or connections on the node.
#[derive(Debug)]
pub(crate) struct Budgets(KeyedSemaphore<String>);

/// The budget of one namespace. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Budget(Arc<Semaphore>);

impl Default for Budgets {
    fn default() -> Self {
        Self(KeyedSemaphore::new(PERMITS))
    }
}

impl Budgets {
    /// The budget for the pod `namespace/name`.
    pub(crate) fn for_pod(&self, pod: &str) -> Budget {
        let namespace = pod.split_once('/').map_or(pod, |(namespace, _)| namespace);
        Budget(self.0.get(namespace.to_owned()))
    }
}

impl Budget {
    /// The window for the connections of a new session. `None` if they should not use a session:
    /// the budget is spent, or a small window would slow them down on a long link.
    pub(crate) fn window(&self, is_distant: bool) -> Option<u32> {
        let free = self.0.available_permits();

        match (free > PERMITS * 3 / 4, is_distant) {
            (true, true) => Some(DISTANT_WINDOW),
            (true, false) => Some(LARGE_WINDOW),
            (false, false) if free > 0 => Some(SMALL_WINDOW),
            (false, _) => None,
        }
    }

    /// Reserves the window of one connection. Large windows leave half of the budget, so that many
    /// connections still share sessions.
    pub(super) fn reserve(&self, window: u32) -> Option<OwnedSemaphorePermit> {
        if window > SMALL_WINDOW && self.0.available_permits() <= PERMITS / 2 {
            return None;
        }
        Arc::clone(&self.0)
            .try_acquire_many_owned(window / SMALL_WINDOW)
            .ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_of_a_namespace_share_a_budget_that_no_other_namespace_uses() {
        let budgets = Budgets::default();
        let fill = |pod| {
            let budget = budgets.for_pod(pod);
            let window = budget.window(false).unwrap();
            (
                window,
                std::iter::from_fn(|| budget.reserve(window)).collect::<Vec<_>>(),
            )
        };

        let large = fill("a/1");
        assert_eq!(budgets.for_pod("a/1").window(true), None);

        let [small, other] = ["a/2", "b/1"].map(fill);
        assert_eq!(
            [&large, &small, &other].map(|(window, permits)| (*window, permits.len())),
            [
                (LARGE_WINDOW, 128),
                (SMALL_WINDOW, 1_024),
                (LARGE_WINDOW, 128)
            ]
        );
        assert_eq!(budgets.for_pod("a/3").window(false), None);

        drop((large, small));
        assert_eq!(budgets.for_pod("a/1").window(false), Some(LARGE_WINDOW));
    }
}
