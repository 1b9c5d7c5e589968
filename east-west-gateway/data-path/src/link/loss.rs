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

/// What the recent pings say about a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    Low,
    /// More pings would decide it.
    Suspected,
    Lasting,
}

#[derive(Debug, Default)]
pub(super) struct LossDetector {
    recent: VecDeque<Duration>,
    is_lossy: bool,
}

impl LossDetector {
    pub(super) fn record(&mut self, round_trip: Duration) -> Loss {
        if self.recent.len() == WINDOW {
            self.recent.pop_front();
        }
        self.recent.push_back(round_trip);

        let fastest = self.recent.iter().copied().fold(round_trip, Duration::min);
        let is_late = |sample: &&Duration| **sample >= fastest + RETRANSMISSION;
        let late = self.recent.iter().filter(is_late).count();
        // If all of the last pings are late, the path has become longer.
        let is_longer = self
            .recent
            .iter()
            .rev()
            .take(LOSSY_FROM)
            .all(|it| is_late(&it));

        if late <= CLEAN_UP_TO {
            self.is_lossy = false;
        } else if late >= LOSSY_FROM && !is_longer {
            self.is_lossy = true;
        }

        if self.is_lossy {
            Loss::Lasting
        } else if late > SUSPECTED_ABOVE && !is_longer {
            Loss::Suspected
        } else {
            Loss::Low
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the path is lossy after each ping.
    fn verdicts(millis: impl IntoIterator<Item = u64>) -> Vec<bool> {
        let mut detector = LossDetector::default();
        let record = |millis| detector.record(Duration::from_millis(millis)) == Loss::Lasting;

        millis.into_iter().map(record).collect()
    }

    #[test]
    fn path_is_lossy_while_many_pings_are_retransmitted() {
        let lossy = [20, 240].repeat(12);
        let verdicts = verdicts(lossy.into_iter().chain([20; WINDOW]));

        assert_eq!(verdicts.iter().position(|is_lossy| *is_lossy), Some(15));
        assert_eq!(verdicts.iter().rposition(|is_lossy| *is_lossy), Some(44));
    }

    #[test]
    fn rare_losses_and_a_longer_path_do_not_count() {
        assert!(!verdicts([20, 20, 20, 20, 240].repeat(20)).contains(&true));
        assert!(!verdicts([20; WINDOW].into_iter().chain([320; 2 * WINDOW])).contains(&true));
    }
}
