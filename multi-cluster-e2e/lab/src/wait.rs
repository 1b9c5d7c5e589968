//! Waits for a condition with a timeout.

use std::time::Duration;

use anyhow::bail;
use tokio::time::Instant;

/// Pause between two checks of the condition.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The result of checking a condition once.
#[derive(Debug)]
pub enum Condition<T> {
    /// The condition holds.
    Met(T),
    /// The condition does not hold yet. The text describes the present state, for the timeout
    /// error.
    NotMet(String),
}

impl<T> Condition<T> {
    /// `Met` for `Ok`, and `NotMet` with the error's text for `Err`.
    pub fn from_result(result: anyhow::Result<T>) -> Self {
        match result {
            Ok(value) => Self::Met(value),
            Err(error) => Self::NotMet(format!("{error:#}")),
        }
    }
}

/// Calls `poll` until the condition holds. Returns its value and the time it took. An `Err` of
/// `poll` ends the wait at once. `what` describes the condition for the error, as in "the gateway
/// to be ready".
pub async fn wait_until<T, F, Fut>(
    what: &str,
    timeout: Duration,
    mut poll: F,
) -> anyhow::Result<(T, Duration)>
where
    F: FnMut() -> Fut,
    Fut: Future<Output = anyhow::Result<Condition<T>>>,
{
    let started = Instant::now();

    let mut last_state = "unknown".to_owned();
    loop {
        let left = timeout.saturating_sub(started.elapsed());
        if left.is_zero() {
            bail!(
                "timed out after {} ms waiting for {what}; last state: {last_state}",
                timeout.as_millis()
            );
        }

        match tokio::time::timeout(left, poll()).await {
            Ok(Ok(Condition::Met(value))) => return Ok((value, started.elapsed())),
            Ok(Ok(Condition::NotMet(state))) => last_state = state,
            Ok(Err(error)) => return Err(error.context(format!("while waiting for {what}"))),
            Err(_) => {}
        }

        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn timeout_error_names_condition_and_last_state() {
        let poll = || async { Ok(Condition::<()>::NotMet("1 of 3 ready".to_owned())) };
        let error = wait_until("all pods to be ready", Duration::from_millis(20), poll)
            .await
            .unwrap_err()
            .to_string();
        assert_eq!(
            error,
            "timed out after 20 ms waiting for all pods to be ready; last state: 1 of 3 ready"
        );
    }

    #[tokio::test]
    async fn poll_error_ends_the_wait() {
        let poll = || async { Err::<Condition<()>, _>(anyhow::anyhow!("the process exited")) };
        let error = wait_until("all pods to be ready", Duration::from_secs(60), poll)
            .await
            .unwrap_err();
        assert_eq!(
            format!("{error:#}"),
            "while waiting for all pods to be ready: the process exited"
        );
    }
}
