//! Waits for a condition instead of a time.

use std::time::Duration;

use tokio::time::Instant;

/// Limits how long a broken test hangs.
pub const DEADLINE: Duration = Duration::from_secs(60);
/// Interval between two checks of a condition.
const POLL: Duration = Duration::from_millis(10);

/// Result of a condition: `bool`, or `Option<T>` for a condition that yields a value.
pub trait Condition {
    /// What [`eventually`] returns once the condition holds.
    type Value;
    /// `Some` once the condition holds.
    fn value(self) -> Option<Self::Value>;
}

impl Condition for bool {
    type Value = ();
    fn value(self) -> Option<()> {
        if self { Some(()) } else { None }
    }
}

impl<T> Condition for Option<T> {
    type Value = T;
    fn value(self) -> Self {
        self
    }
}

/// The condition did not hold before the deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("condition not met within {deadline:?} after {checks} checks")]
pub struct ConditionTimeout {
    deadline: Duration,
    checks: u32,
}

/// Checks `condition` immediately and then every 10 ms until it holds. Choose a generous deadline:
/// it only limits how long a broken test hangs. Call `unwrap()` on the result, so that the panic
/// names the line of the test.
///
/// # Errors
/// [`ConditionTimeout`] when the deadline passes first.
pub async fn eventually<S: Condition>(
    deadline: Duration,
    mut condition: impl AsyncFnMut() -> S,
) -> Result<S::Value, ConditionTimeout> {
    let end = Instant::now() + deadline;

    let mut checks = 0_u32;
    loop {
        checks = checks.saturating_add(1);
        if let Some(value) = condition().await.value() {
            return Ok(value);
        }
        if Instant::now() >= end {
            return Err(ConditionTimeout { deadline, checks });
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Returns the result of a future. Panics if it takes longer than [`DEADLINE`].
pub async fn within_deadline<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, future)
        .await
        .expect("no result before the deadline")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn eventually_returns_value_or_times_out() {
        let mut count = 0;
        let value = eventually(Duration::from_secs(1), async || {
            count += 1;
            if count > 3 { Some(count) } else { None }
        });

        assert_eq!(value.await, Ok(4));
        assert!(
            eventually(Duration::from_millis(50), || async { false })
                .await
                .is_err()
        );
    }
}
