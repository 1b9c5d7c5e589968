//! Connects to several targets in parallel and uses the first that accepts, as in Happy Eyeballs
//! (RFC 8305).

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::timeout;

use super::DialError;

/// Result of a connection attempt.
#[derive(Debug)]
pub enum DialOutcome {
    /// Connected, and used.
    Connected,
    Failed(DialError),
    /// Took longer than expected, while another target accepted.
    Slow,
}

/// Connects to the targets from `next`, which also returns the expected time for each. The next
/// attempt starts when one fails or takes longer than expected, so an unreachable machine does not
/// delay clients. `record` receives the results.
pub async fn race<C: Copy, S, F: Future<Output = Result<S, DialError>>>(
    mut next: impl FnMut() -> Option<(C, Duration)>,
    dial: impl Fn(C) -> F,
    record: impl Fn(C, DialOutcome),
) -> Option<(C, S)> {
    let mut attempts = FuturesUnordered::new();

    // Running attempts with their number, and whether they took longer than expected.
    let mut running: Vec<(usize, C, bool)> = Vec::new();
    let mut count = 0_usize;

    loop {
        let delay = match next() {
            Some((target, delay)) => {
                let number = count;
                let result = dial(target);
                count += 1;
                running.push((number, target, false));
                attempts.push(async move { (number, target, result.await) });
                delay
            }
            None if attempts.is_empty() => return None,
            // Each attempt has its own timeout.
            None => Duration::MAX,
        };

        match timeout(delay, attempts.next()).await {
            Err(_elapsed) => running.iter_mut().for_each(|(_, _, slow)| *slow = true),
            Ok(None) => {}
            Ok(Some((number, target, result))) => {
                running.retain(|(other, ..)| *other != number);

                match result {
                    Ok(stream) => {
                        running
                            .iter()
                            .filter(|(.., slow)| *slow)
                            .for_each(|(_, it, _)| record(*it, DialOutcome::Slow));
                        record(target, DialOutcome::Connected);
                        return Some((target, stream));
                    }
                    Err(error) => record(target, DialOutcome::Failed(error)),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn next_target_is_tried_after_failure_or_delay() {
        let recorded = |results: &[&str]| {
            results
                .iter()
                .map(|result| (*result).to_owned())
                .collect::<Vec<_>>()
        };

        assert_eq!(
            race_attempts(&[(2, true), (0, true)]).await,
            (Some(2), recorded(&["2 Connected"]))
        );

        assert_eq!(
            race_attempts(&[(1, false), (2, true)]).await,
            (Some(2), recorded(&["1 Failed", "2 Connected"]))
        );
        assert_eq!(
            race_attempts(&[(60, true), (1, true)]).await,
            (Some(1), recorded(&["60 Slow", "1 Connected"]))
        );

        // A slow attempt can still win if the next one is not faster.
        assert_eq!(
            race_attempts(&[(4, true), (2, true)]).await,
            (Some(4), recorded(&["4 Connected"]))
        );

        assert_eq!(
            race_attempts(&[(9, false), (8, false)]).await,
            (None, recorded(&["9 Failed", "8 Failed"]))
        );
        assert_eq!(race_attempts(&[]).await, (None, vec![]));
    }

    /// Races attempts that succeed or fail after the given seconds. Returns the winner and the
    /// recorded results.
    async fn race_attempts(attempts: &[(u64, bool)]) -> (Option<u64>, Vec<String>) {
        let mut remaining = attempts.iter().copied();
        let recorded = RefCell::new(Vec::new());

        let dial = |(after, succeeds): (u64, bool)| async move {
            tokio::time::sleep(SECOND * u32::try_from(after).unwrap()).await;
            if succeeds {
                Ok(())
            } else {
                Err(DialError::NoIdentity)
            }
        };

        let record = |(after, _): (u64, bool), outcome| {
            let outcome = format!("{outcome:?}");
            recorded
                .borrow_mut()
                .push(format!("{after} {}", outcome.split('(').next().unwrap()));
        };

        // The expected time is three seconds.
        let winner = race(|| Some((remaining.next()?, SECOND * 3)), dial, record).await;
        (winner.map(|((after, _), ())| after), recorded.into_inner())
    }
}
