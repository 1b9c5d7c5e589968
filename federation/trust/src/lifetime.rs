//! Validity periods of certificates.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use time::OffsetDateTime;

use crate::error::TrustError;

/// How far `notBefore` lies in the past, so that peers with slow clocks accept new certificates.
pub const BACK_DATING: Duration = Duration::from_secs(300);

/// A validity period, in seconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lifetime {
    /// First valid second.
    pub not_before: i64,
    /// Last valid second.
    pub not_after: i64,
}

impl Lifetime {
    /// A period from [`BACK_DATING`] before `now` until `length` after `now`.
    pub fn starting_at(now: SystemTime, length: Duration) -> Self {
        let now = unix_seconds(now);
        let back = i64::try_from(BACK_DATING.as_secs()).unwrap_or(0);
        let length = i64::try_from(length.as_secs()).unwrap_or(i64::MAX);
        Self {
            not_before: now.saturating_sub(back),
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

    pub(crate) fn dates(self) -> Result<(OffsetDateTime, OffsetDateTime), TrustError> {
        let date =
            |at: i64| OffsetDateTime::from_unix_timestamp(at).map_err(|_| TrustError::Time(at));
        Ok((date(self.not_before)?, date(self.not_after)?))
    }
}

/// Seconds since the Unix epoch, negative before it.
#[must_use]
pub fn unix_seconds(at: SystemTime) -> i64 {
    match at.duration_since(UNIX_EPOCH) {
        Ok(after) => i64::try_from(after.as_secs()).unwrap_or(i64::MAX),
        Err(before) => i64::try_from(before.duration().as_secs()).map_or(i64::MIN, |s| -s),
    }
}

/// Converts seconds since the Unix epoch. Returns the epoch itself if `SystemTime` cannot represent
/// the value.
#[must_use]
pub fn system_time(seconds: i64) -> SystemTime {
    let distance = Duration::from_secs(seconds.unsigned_abs());
    let at = if seconds < 0 {
        UNIX_EPOCH.checked_sub(distance)
    } else {
        UNIX_EPOCH.checked_add(distance)
    };
    at.unwrap_or(UNIX_EPOCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lifetime_is_back_dated_and_limited_by_issuer() {
        let now = system_time(1_000_000);
        let life = Lifetime::starting_at(now, Duration::from_secs(3_600));
        assert_eq!(
            life,
            Lifetime {
                not_before: 999_700,
                not_after: 1_003_600
            }
        );

        let outer = Lifetime {
            not_before: 0,
            not_after: 1_000_100,
        };

        assert_eq!(
            life.within(outer),
            Some(Lifetime {
                not_before: 999_700,
                not_after: 1_000_100
            })
        );

        assert_eq!(
            life.within(Lifetime {
                not_before: 0,
                not_after: 10
            }),
            None
        );
    }

    #[test]
    fn extreme_times_are_errors() {
        let life = Lifetime::starting_at(system_time(0), Duration::MAX);
        assert!(matches!(life.dates(), Err(TrustError::Time(_))));
    }
}
