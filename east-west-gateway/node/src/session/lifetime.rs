//! How long a session takes new connections.

use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Every session takes connections for this time. A new connection relies for as long on the last
/// TCP handshake with its server, which the NetworkPolicies have allowed.
pub(super) const SHORT: Duration = Duration::from_secs(2);

/// The lifetime within a cluster.
pub(super) const LONG: Duration = Duration::from_secs(300);

/// Maximum number of sessions of a node that outlast [`SHORT`]. An idle session needs about 60 kB.
const MAX_KEPT: usize = 1_024;

/// What the sessions of a node share, in both directions.
#[derive(Debug)]
pub(crate) struct Lifetimes {
    kept: Semaphore,
    draining: CancellationToken,
}

impl Default for Lifetimes {
    fn default() -> Self {
        Self {
            kept: Semaphore::new(MAX_KEPT),
            draining: CancellationToken::new(),
        }
    }
}

impl Lifetimes {
    /// Shortens all lifetimes to [`SHORT`], so that idle sessions do not delay the end of the
    /// process.
    pub(crate) fn drain(&self) {
        self.draining.cancel();
    }

    /// Returns when a session that begins now should take no more connections. `lifetime` is read
    /// after [`SHORT`].
    pub(super) async fn expired(&self, lifetime: impl FnOnce() -> Duration) {
        sleep(SHORT).await;

        if let Ok(_permit) = self.kept.try_acquire() {
            let rest = sleep(lifetime().saturating_sub(SHORT));
            self.draining.run_until_cancelled(rest).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::Instant;

    use super::*;

    async fn measure(lifetimes: &Lifetimes) -> Duration {
        let start = Instant::now();
        lifetimes.expired(|| LONG).await;
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn node_keeps_a_limited_number_of_sessions_and_none_during_its_drain() {
        let lifetimes = Lifetimes::default();
        let all = join_all((0..=MAX_KEPT).map(|_| measure(&lifetimes))).await;
        assert_eq!(all.iter().filter(|time| **time >= LONG).count(), MAX_KEPT);

        lifetimes.drain();
        assert_eq!(measure(&lifetimes).await, SHORT);
    }
}
