//! Istio's `HTTPRetry`.

use agent_policy::Retries;
use serde::Deserialize;

use super::values::{Count, PositiveTime};
use crate::checks::short;

/// The condition that makes Envoy look at the list of status codes.
const STATUS_CODES: &str = "retriable-status-codes";
/// The conditions that Envoy knows.
const CONDITIONS: [&str; 16] = [
    "5xx",
    "gateway-error",
    "reset",
    "reset-before-request",
    "connect-failure",
    "envoy-ratelimited",
    "retriable-4xx",
    "refused-stream",
    "retriable-headers",
    "http3-post-connect-failure",
    "cancelled",
    "deadline-exceeded",
    "internal",
    "resource-exhausted",
    "unavailable",
    STATUS_CODES,
];

/// When a request is sent again.
#[derive(Deserialize)]
#[serde(try_from = "Fields")]
pub(super) struct RetryRule(pub(super) Retries);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Fields {
    attempts: Option<Count>,
    per_try_timeout: Option<PositiveTime>,
    retry_on: Conditions,
    backoff: Option<PositiveTime>,
}

impl TryFrom<Fields> for RetryRule {
    type Error = &'static str;

    fn try_from(fields: Fields) -> Result<Self, Self::Error> {
        let attempts = fields.attempts.map_or(0, |attempts| attempts.0);
        let Conditions { on, on_status } = fields.retry_on;
        if attempts == 0 && (fields.per_try_timeout.is_some() || !on.is_empty()) {
            return Err("has no attempts, which turns retries off, but other fields");
        }

        Ok(Self(Retries {
            attempts,
            per_try_timeout: fields.per_try_timeout.map(|PositiveTime(time)| time),
            on,
            on_status,
            backoff: fields.backoff.map(|PositiveTime(time)| time),
        }))
    }
}

/// `retryOn`: conditions and status codes, separated by commas.
#[derive(Default, Deserialize)]
#[serde(try_from = "String")]
struct Conditions {
    on: Vec<String>,
    on_status: Vec<u16>,
}

impl TryFrom<String> for Conditions {
    type Error = String;

    fn try_from(list: String) -> Result<Self, String> {
        let mut conditions = Self::default();
        for condition in list
            .split(',')
            .map(str::trim)
            .filter(|condition| !condition.is_empty())
        {
            match condition.parse() {
                Ok(status @ 100..=599) => conditions.on_status.push(status),
                _ if CONDITIONS.contains(&condition) => conditions.on.push(condition.to_owned()),
                _ => {
                    return Err(format!(
                        "{:?} is not a condition for retries of Envoy",
                        short(condition)
                    ));
                }
            }
        }

        if !conditions.on_status.is_empty()
            && !conditions
                .on
                .iter()
                .any(|condition| condition == STATUS_CODES)
        {
            conditions.on.push(STATUS_CODES.to_owned());
        }

        Ok(conditions)
    }
}
