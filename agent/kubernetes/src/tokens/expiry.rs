//! The expiry time of a token. The signature is not checked, so the time may only be used to
//! shorten caching.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use federation_kit::request_headers::unverified_expiry;

/// The time until `exp` (RFC 7519), zero if it has passed. `None` if the token is not a JWT or has
/// no `exp`.
pub(super) fn remaining(token: &str) -> Option<Duration> {
    let exp = unverified_expiry(token)?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
    Some(Duration::from_secs(exp).saturating_sub(now))
}

#[cfg(test)]
pub(super) fn token_that_expires_in(left: Duration) -> String {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let claims = format!(r#"{{"exp":{}}}"#, (now + left).as_secs());
    format!("e30.{}.c2ln", URL_SAFE_NO_PAD.encode(claims))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remaining_time_needs_a_jwt_with_exp() {
        let left = remaining(&token_that_expires_in(Duration::from_secs(1000))).unwrap();
        assert!(left > Duration::from_secs(900) && left <= Duration::from_secs(1000));
        assert_eq!(remaining("e30.eyJleHAiOjF9.x"), Some(Duration::ZERO));
        for token in ["", "opaque", "a.b.c", "a.e30.c", "..."] {
            assert_eq!(remaining(token), None, "{token}");
        }
    }
}
