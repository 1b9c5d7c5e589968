//! Validates the fields of a drain, without the catalog.

use federation_api::federation as wire;
use federation_model::drain::MAX_OVER_MILLIS;
use federation_model::{ClusterId, DrainOptions, DrainScope, Traffic};

/// Longest time until a drain expires or closes connections: 30 days.
const MAX_DELAY_MILLIS: u64 = 30 * 24 * 3_600 * 1_000;

/// A valid request.
#[derive(Debug, Clone)]
pub(super) struct DrainRequest {
    pub(super) cluster: ClusterId,
    pub(super) scope: DrainScope,
    pub(super) to: Traffic,
    pub(super) duration_ms: u64,
    pub(super) options: DrainOptions,
    pub(super) force: bool,
}

/// The reason code and the message of a rejection.
pub(super) type Problem = (&'static str, String);

impl DrainRequest {
    pub(super) fn parse(from: &wire::StartDrainRequest) -> Result<Self, Problem> {
        let cluster = from
            .cluster
            .parse::<ClusterId>()
            .map_err(|error| ("bad_cluster", error.to_string()))?;
        let scope = from
            .scope
            .parse::<DrainScope>()
            .map_err(|error| ("bad_scope", error.to_string()))?;

        let Some(to) = u8::try_from(from.percent)
            .ok()
            .filter(|percent| *percent <= 100)
            .map(Traffic::percent)
        else {
            return Err((
                "bad_percent",
                format!("{} is not a percentage from 0 to 100", from.percent),
            ));
        };

        let duration_ms = from.over_seconds.saturating_mul(1_000);
        if duration_ms > MAX_OVER_MILLIS {
            return Err((
                "bad_time",
                format!("a drain takes at most {} seconds", MAX_OVER_MILLIS / 1_000),
            ));
        }

        let options = from.options.map(DrainOptions::from).unwrap_or_default();
        let request = Self {
            cluster,
            scope,
            to,
            duration_ms,
            options,
            force: from.force,
        };

        request
            .check_options()
            .map_err(|message| ("bad_options", message.to_owned()))?;
        Ok(request)
    }

    /// Whether it must not leave a client without a target.
    pub(super) fn is_guarded(&self) -> bool {
        self.to == Traffic::NONE && !self.force
    }

    fn check_options(&self) -> Result<(), &'static str> {
        let DrainOptions {
            expires_after_ms,
            max_error_increase,
            close_after_ms,
            is_last_resort: _,
        } = self.options;
        let end = self.duration_ms.saturating_add(close_after_ms.unwrap_or(0));

        if self.to == Traffic::ALL && !self.options.is_default() {
            Err("an undrain cannot expire, abort or close connections; remove these options")
        } else if close_after_ms.is_some() && self.to != Traffic::NONE {
            Err("only a drain to 0 % can close connections; remove --close-after")
        } else if expires_after_ms.max(close_after_ms) > Some(MAX_DELAY_MILLIS) {
            Err("--for and --close-after are at most 30 days")
        } else if expires_after_ms.is_some_and(|expiry| expiry <= end) {
            Err(
                "the drain would expire before it is complete; make --for longer than --over and --close-after together",
            )
        } else if max_error_increase.is_some_and(|limit| !(1..=1_000).contains(&limit)) {
            Err("--abort-on-errors is from 0.1 % to 100 %")
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_must_fit_the_drain() {
        // Percent, expiry, limit for errors, delay of closing, and whether a drain of 10 s can have
        // them.
        for (percent, expires_after_millis, max_error_increase, close_after_millis, is_valid) in [
            (100, None, None, None, true),
            (100, Some(60_000), None, None, false),
            (50, Some(10_001), Some(1), None, true),
            (50, Some(10_000), None, None, false),
            (50, None, None, Some(0), false),
            (0, Some(MAX_DELAY_MILLIS), Some(1_000), Some(0), true),
            (0, Some(MAX_DELAY_MILLIS + 1), None, None, false),
            (0, Some(15_000), None, Some(5_000), false),
            (0, None, None, Some(u64::MAX), false),
            (0, None, Some(0), None, false),
            (0, None, Some(1_001), None, false),
        ] {
            let options = Some(wire::DrainOptions {
                expires_after_millis,
                max_error_increase,
                close_after_millis,
                fence: None,
            });

            let cluster = "east".to_owned();
            let scope = "*".to_owned();

            let request = wire::StartDrainRequest {
                cluster,
                scope,
                percent,
                over_seconds: 10,
                force: false,
                options,
            };

            let reason = DrainRequest::parse(&request)
                .err()
                .map(|(reason, _)| reason);
            assert_eq!(reason, (!is_valid).then_some("bad_options"), "{request:?}");
        }
    }
}
