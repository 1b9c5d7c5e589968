//! Validity periods as the types of certificates and of the standard library.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub use federation_model::lifetime::{Lifetime, unix_seconds};
use time::OffsetDateTime;

use crate::error::TrustError;

/// `notBefore` and `notAfter`.
pub(crate) fn dates(lifetime: Lifetime) -> Result<(OffsetDateTime, OffsetDateTime), TrustError> {
    let date = |at: i64| OffsetDateTime::from_unix_timestamp(at).map_err(|_| TrustError::Time(at));
    Ok((date(lifetime.not_before)?, date(lifetime.not_after)?))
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
