//! The validity period of a certificate, and the times that follow from it. Times are seconds since
//! the Unix epoch, by the wall clock.

use std::time::Duration;

use time::OffsetDateTime;

const HOUR: i64 = 3_600;

/// A certificate starts a 24th of its length before it is issued, within these bounds, so that
/// peers with slow clocks accept it.
const BACK_DATING: (i64, i64) = (300, HOUR);
/// The earliest notice of an end that an operator must prevent.
const MAX_NOTICE: i64 = 60 * 24 * HOUR;

/// A validity period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lifetime {
    /// First valid second.
    pub not_before: i64,
    /// Last valid second.
    pub not_after: i64,
}

impl Lifetime {
    /// All times.
    pub const UNLIMITED: Self = Self {
        not_before: i64::MIN,
        not_after: i64::MAX,
    };

    /// The period of a certificate that is issued at `now`. It starts up to an hour earlier.
    pub fn starting_at(now: impl Into<OffsetDateTime>, length: Duration) -> Self {
        let now = unix_seconds(now);
        let length = i64::try_from(length.as_secs()).unwrap_or(i64::MAX);
        let back_dating = (length / 24).clamp(BACK_DATING.0, BACK_DATING.1);

        Self {
            not_before: now.saturating_sub(back_dating),
            not_after: now.saturating_add(length),
        }
    }

    /// The intersection with `outer`; `None` if it is empty.
    #[must_use]
    pub fn within(self, outer: Self) -> Option<Self> {
        let inner = Self {
            not_before: self.not_before.max(outer.not_before),
            not_after: self.not_after.min(outer.not_after),
        };
        if inner.not_before < inner.not_after {
            Some(inner)
        } else {
            None
        }
    }

    pub fn contains(self, now: i64) -> bool {
        (self.not_before..=self.not_after).contains(&now)
    }

    /// Seconds until the end; negative after it.
    pub fn remaining(self, now: i64) -> i64 {
        self.not_after.saturating_sub(now)
    }

    /// The length that [`Self::starting_at`] was given, in seconds. With the back-dating, a
    /// short-lived certificate would be due as soon as it is issued.
    pub fn length(self) -> i64 {
        let total = self.not_after.saturating_sub(self.not_before);
        let back_dating = (total / 25).clamp(BACK_DATING.0, BACK_DATING.1);

        if total > back_dating {
            total - back_dating
        } else {
            total.max(0)
        }
    }

    /// Whether a renewal, which is due after half of the length, is late by a further quarter.
    pub fn is_overdue(self, now: i64) -> bool {
        self.remaining(now) < self.length() / 4
    }

    /// Whether to announce the end: 60 days ahead, or in the last third of a shorter period.
    pub fn needs_notice(self, now: i64) -> bool {
        // cert-manager renews when the last third begins, and its result needs time to arrive.
        let slack = (self.length() / 100).min(HOUR);
        self.remaining(now) < MAX_NOTICE.min(self.length() / 3 - slack)
    }

    /// The period that a CA with these dates has at `now`: it contains `now`, and grows by half of
    /// the length whenever only half of the length remains. It always includes the original period,
    /// so a wrong `now` takes nothing away.
    #[must_use]
    pub fn extended_at(self, now: i64) -> Self {
        let half = (self.length() / 2).max(1);
        let age = self.length().saturating_sub(self.remaining(now)).max(0);
        let not_before = if now < self.not_before {
            now.saturating_sub(BACK_DATING.1)
        } else {
            self.not_before
        };

        Self {
            not_before,
            not_after: self.not_after.saturating_add(age / half * half),
        }
    }
}

/// Seconds since the Unix epoch, negative before it.
#[must_use]
pub fn unix_seconds(at: impl Into<OffsetDateTime>) -> i64 {
    at.into().unix_timestamp()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW: i64 = 1_800_000_000;
    const DAY: i64 = 24 * HOUR;

    fn issued(length: i64) -> Lifetime {
        let now = OffsetDateTime::from_unix_timestamp(NOW).unwrap();
        Lifetime::starting_at(now, Duration::from_secs(length.unsigned_abs()))
    }

    #[test]
    fn back_dating_grows_with_the_length_and_does_not_count() {
        for (length, back_dating) in [
            (2, 300),
            (HOUR, 300),
            (4 * HOUR, 600),
            (DAY, HOUR),
            (3_650 * DAY, HOUR),
        ] {
            assert_eq!(issued(length).not_before, NOW - back_dating);
            assert_eq!(issued(length).length(), length);
        }
    }

    #[test]
    fn end_is_announced_sixty_days_ahead_or_in_the_last_third() {
        for (days, quiet, announced) in [(3_650, 3_589, 3_591), (90, 60, 61), (3, 2, 3)] {
            assert!(
                !issued(days * DAY).needs_notice(NOW + quiet * DAY),
                "{days}"
            );
            assert!(
                issued(days * DAY).needs_notice(NOW + announced * DAY),
                "{days}"
            );
        }
    }

    #[test]
    fn ca_is_extended_after_half_of_its_length() {
        let original = issued(100 * DAY);
        assert_eq!(original.extended_at(NOW + 49 * DAY), original);

        for (day, end) in [(50, 150), (99, 150), (100, 200), (1_010, 1_100)] {
            let extended = original.extended_at(NOW + day * DAY);
            assert_eq!(extended.not_after, NOW + end * DAY);
        }
    }

    proptest! {
        #[test]
        fn extension_includes_the_original_and_any_time(
            length in 1..4_000 * DAY,
            now in 0..4 * NOW,
        ) {
            let original = issued(length);
            let extended = original.extended_at(now);

            prop_assert!(extended.contains(now));
            prop_assert!(extended.remaining(now) >= length / 2);
            prop_assert_eq!(original.within(extended), Some(original));
        }
    }
}
