//! Repeats a slow handshake in parallel, to the same address. A lost SYN then costs no second, and
//! a load balancer can select another gateway than a hung one.

use std::future::ready;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::Semaphore;
use tokio::time::sleep;

/// Maximum number of further attempts for one connection.
const MAX_HEDGES: u32 = 8;
/// Maximum number of running ones, so that an overloaded peer gets little additional work.
const MAX_RUNNING: usize = 64;

/// The budget for further attempts.
#[derive(Debug)]
pub struct Hedger(Semaphore);

impl Default for Hedger {
    fn default() -> Self {
        Self(Semaphore::new(MAX_RUNNING))
    }
}

impl Hedger {
    /// Makes no further attempts.
    pub fn disabled() -> Self {
        Self(Semaphore::new(0))
    }

    /// Starts another attempt after each `delay`. Returns the first success, or the error of the
    /// first attempt.
    pub async fn run<T, E, F: Future<Output = Result<T, E>>>(
        &self,
        delay: Duration,
        dial: impl Fn() -> F,
    ) -> Result<T, E> {
        let dial = &dial;
        let hedge = |number| async move {
            sleep(delay * number).await;
            let _permit = self.0.try_acquire().ok()?;
            Box::pin(dial()).await.ok()
        };

        let hedges = async {
            sleep(delay).await;
            (0..MAX_HEDGES)
                .map(hedge)
                .collect::<FuturesUnordered<_>>()
                .filter_map(ready)
                .next()
                .await
        };

        tokio::select! {
            biased;
            result = Box::pin(dial()) => result,
            Some(connected) = hedges => Ok(connected),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// The result and the number of attempts, which end after these seconds.
    async fn hedge(hedger: &Hedger, attempts: &[Result<u64, u64>]) -> (Result<u64, u64>, usize) {
        let started = Cell::new(0);
        let dial = || async {
            let attempt @ (Ok(seconds) | Err(seconds)) =
                attempts[started.replace(started.get() + 1)];
            let _elapsed =
                tokio::time::timeout(Duration::from_secs(seconds), std::future::pending::<()>())
                    .await;
            attempt
        };

        (
            hedger.run(Duration::from_secs(2), dial).await,
            started.get(),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn only_slow_attempts_are_repeated_within_the_budget() {
        let hedger = Hedger::default();
        assert_eq!(hedge(&hedger, &[Ok(1)]).await, (Ok(1), 1));
        assert_eq!(hedge(&hedger, &[Err(1)]).await, (Err(1), 1));
        assert_eq!(
            hedge(&hedger, &[Err(60), Err(0), Ok(60), Ok(1)]).await,
            (Ok(1), 4)
        );
        assert_eq!(hedge(&Hedger::disabled(), &[Ok(60)]).await, (Ok(60), 1));
    }
}
