//! Detects lasting packet loss from the round trips of pings. TCP hides a lost packet, but its
//! retransmission takes at least 200 ms.

use std::collections::VecDeque;
use std::time::Duration;

/// Number of pings that count: those of 12 s.
const WINDOW: usize = 24;
/// A ping is late if it takes this much longer than the fastest one.
const RETRANSMISSION: Duration = Duration::from_millis(190);
/// Number of late pings from which a path is lossy. That takes a loss of about 15 %.
const LOSSY_FROM: usize = 8;
/// Number of late pings above which pings become more frequent.
const SUSPECTED_ABOVE: usize = 2;
/// Number of late pings at which it is clean again.
const CLEAN_UP_TO: usize = 1;
/// Number of consecutive timely pings from which the pings of a lossy path become more frequent.
const ENDING_FROM: usize = 6;

/// What the recent pings say about a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loss {
    pub is_lasting: bool,
    /// Whether more pings could change the verdict soon.
    pub is_in_doubt: bool,
}

#[derive(Debug, Default)]
pub(super) struct LossDetector {
    recent: VecDeque<Ping>,
    is_lossy: bool,
}

#[derive(Debug, Clone, Copy)]
struct Ping {
    round_trip: Duration,
    /// Decided at its arrival, so that a path that becomes shorter makes no earlier ping late.
    is_late: bool,
}

impl LossDetector {
    pub(super) fn record(&mut self, round_trip: Duration) -> Loss {
        if self.recent.len() == WINDOW {
            self.recent.pop_front();
        }

        let is_late = self.push(round_trip);
        if self.count_last(|ping| ping.is_late) >= LOSSY_FROM {
            self.restart_with_longer_path();
        }

        // Only a timely ping shows that the late ones before it were lost, and not on a longer path.
        let late = self.recent.iter().filter(|ping| ping.is_late).count();
        if late >= LOSSY_FROM && !is_late {
            self.is_lossy = true;
        } else if late <= CLEAN_UP_TO && self.recent.len() == WINDOW {
            self.is_lossy = false;
        }

        let is_in_doubt = if self.is_lossy {
            self.count_last(|ping| !ping.is_late) >= ENDING_FROM
        } else {
            late > SUSPECTED_ABOVE
        };

        Loss {
            is_lasting: self.is_lossy,
            is_in_doubt,
        }
    }

    /// Returns whether the ping is late.
    fn push(&mut self, round_trip: Duration) -> bool {
        let fastest = self.recent.iter().map(|ping| ping.round_trip).min();
        let is_late = fastest.is_some_and(|fastest| round_trip >= fastest + RETRANSMISSION);

        self.recent.push_back(Ping {
            round_trip,
            is_late,
        });
        is_late
    }

    /// Keeps only the last pings, and compares them with each other.
    fn restart_with_longer_path(&mut self) {
        let before = std::mem::take(&mut self.recent);
        for ping in before.iter().skip(before.len().saturating_sub(LOSSY_FROM)) {
            self.push(ping.round_trip);
        }
    }

    /// The number of consecutive pings at the end that meet a condition.
    fn count_last(&self, condition: impl Fn(&Ping) -> bool) -> usize {
        let latest_first = self.recent.iter().rev();
        latest_first.take_while(|ping| condition(ping)).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the path is lossy after each ping.
    fn verdicts(millis: impl IntoIterator<Item = u64>) -> Vec<bool> {
        let mut detector = LossDetector::default();
        let record = |millis| detector.record(Duration::from_millis(millis)).is_lasting;

        millis.into_iter().map(record).collect()
    }

    #[test]
    fn path_is_lossy_while_many_pings_are_retransmitted() {
        let lossy = [20, 240].repeat(12);
        let verdicts = verdicts(lossy.into_iter().chain([20; WINDOW]));

        assert_eq!(verdicts.iter().position(|is_lossy| *is_lossy), Some(16));
        assert_eq!(verdicts.iter().rposition(|is_lossy| *is_lossy), Some(44));
    }

    #[test]
    fn rare_losses_and_a_longer_path_do_not_count() {
        assert!(!verdicts([20, 20, 20, 20, 240].repeat(20)).contains(&true));
        assert!(!verdicts([20; WINDOW].into_iter().chain([320; 2 * WINDOW])).contains(&true));
    }

    #[test]
    fn change_of_the_path_is_no_loss() {
        let shorter = [380; WINDOW].into_iter().chain([30; 2 * WINDOW]);
        assert!(!verdicts(shorter).contains(&true));

        let longer_after_losses = [30, 30, 250, 30, 250, 30]
            .into_iter()
            .chain([380; 2 * WINDOW]);
        assert!(!verdicts(longer_after_losses).contains(&true));
    }

    #[test]
    fn lossy_path_asks_for_more_pings_when_its_losses_end() {
        let mut detector = LossDetector::default();
        let mut record = |millis| detector.record(Duration::from_millis(millis));

        let during = [240, 20].repeat(12).into_iter().map(&mut record).last();
        assert_eq!(
            during.map(|it| (it.is_lasting, it.is_in_doubt)),
            Some((true, false))
        );

        let after = [20; ENDING_FROM].into_iter().map(&mut record).last();
        assert_eq!(
            after.map(|it| (it.is_lasting, it.is_in_doubt)),
            Some((true, true))
        );
    }
}
