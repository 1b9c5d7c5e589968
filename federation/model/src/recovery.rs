//! Ramp-up after a failure. A recovered cluster gets its traffic back step by step, so that one
//! which keeps failing never gets its full share in between.

use serde::{Deserialize, Serialize};

use crate::drain::Traffic;
use crate::ids::UnixMillis;

/// Steps of a ramp-up.
const STEPS: u64 = 10;

/// Whether a link, or the endpoints of an export, failed before.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recovery {
    /// No failure is known. Also the state of what never worked.
    #[default]
    #[serde(rename = "Steady")]
    Stable,
    /// It failed and has not recovered.
    #[serde(rename = "Lost")]
    Down {
        /// When it failed.
        since: UnixMillis,
    },
    /// It works again after a failure.
    #[serde(rename = "Back")]
    Recovered {
        /// When it recovered.
        since: UnixMillis,
    },
}

/// How traffic returns to a recovered cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RampUp {
    /// Milliseconds without traffic after the recovery.
    #[serde(rename = "hold")]
    pub hold_ms: u64,
    /// Milliseconds from then until it gets all of its traffic.
    #[serde(rename = "ramp")]
    pub ramp_ms: u64,
}

/// 30 seconds without traffic, then 30 seconds of ramp-up.
impl Default for RampUp {
    fn default() -> Self {
        Self {
            hold_ms: 30_000,
            ramp_ms: 30_000,
        }
    }
}

impl Recovery {
    /// The state after a health check at `now`.
    #[must_use]
    pub fn observe(self, healthy: bool, now: UnixMillis) -> Self {
        match (self, healthy) {
            (Self::Down { .. }, true) => Self::Recovered { since: now },
            (Self::Stable | Self::Recovered { .. }, false) => Self::Down { since: now },
            // The clock has stepped back.
            (Self::Recovered { since }, true) if since > now => Self::Recovered { since: now },
            (unchanged, _) => unchanged,
        }
    }

    /// The state after the number of ready endpoints changed. The first ready endpoints of a
    /// service are no recovery.
    #[must_use]
    pub fn observe_endpoints(self, ready_before: u32, ready: u32, now: UnixMillis) -> Self {
        let never_ready = ready_before == 0 && self == Self::Stable;
        if never_ready {
            self
        } else {
            self.observe(ready > 0, now)
        }
    }
}

impl RampUp {
    /// The traffic allowed at `now`, and when the next step begins.
    pub fn allowed_traffic(
        &self,
        recovery: Recovery,
        now: UnixMillis,
    ) -> (Traffic, Option<UnixMillis>) {
        let since = match recovery {
            Recovery::Stable => return (Traffic::ALL, None),
            Recovery::Down { .. } => return (Traffic::NONE, None),
            Recovery::Recovered { since } => since,
        };

        let ramp_start = since.plus(self.hold_ms);
        if now < ramp_start {
            return (Traffic::NONE, Some(ramp_start));
        }

        let step = (self.ramp_ms / STEPS).max(1);
        let steps = now.since(ramp_start) / step + 1;
        if steps >= STEPS || now.since(ramp_start) >= self.ramp_ms {
            return (Traffic::ALL, None);
        }

        let percent = u8::try_from(steps * 100 / STEPS).map_or(Traffic::ALL, Traffic::percent);
        (percent, Some(ramp_start.plus(steps * step)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> UnixMillis {
        UnixMillis(millis)
    }

    #[test]
    fn recovery_keeps_the_time_of_the_last_change() {
        let mut recovery = Recovery::Stable;
        for (now, healthy, expected) in [
            (1, true, Recovery::Stable),
            (2, false, Recovery::Down { since: at(2) }),
            (3, false, Recovery::Down { since: at(2) }),
            (4, true, Recovery::Recovered { since: at(4) }),
            (5, true, Recovery::Recovered { since: at(4) }),
            (6, false, Recovery::Down { since: at(6) }),
        ] {
            recovery = recovery.observe(healthy, at(now));
            assert_eq!(recovery, expected, "{now}");
        }
    }

    #[test]
    fn first_ready_endpoints_are_no_recovery() {
        assert_eq!(
            Recovery::Stable.observe_endpoints(0, 3, at(1)),
            Recovery::Stable
        );
        assert_eq!(
            Recovery::Stable.observe_endpoints(3, 1, at(1)),
            Recovery::Stable
        );

        let down = Recovery::Stable.observe_endpoints(1, 0, at(1));
        assert_eq!(down, Recovery::Down { since: at(1) });
        assert_eq!(
            down.observe_endpoints(0, 1, at(9)),
            Recovery::Recovered { since: at(9) }
        );
    }

    #[test]
    fn traffic_returns_in_steps() {
        let ramp_up = RampUp {
            hold_ms: 1_000,
            ramp_ms: 500,
        };
        let recovered = Recovery::Recovered { since: at(10_000) };
        let mut now = at(9_000);
        let mut steps = Vec::new();

        loop {
            let (traffic, next) = ramp_up.allowed_traffic(recovered, now);
            steps.push((now.0, traffic.get()));
            let Some(next) = next else { break };
            assert!(next > now, "{now}");
            now = next;
        }

        let ramp = (1..=10_u8).map(|step| (10_950 + 50 * u64::from(step), step * 10));
        assert_eq!(
            steps,
            std::iter::once((9_000, 0)).chain(ramp).collect::<Vec<_>>()
        );
        assert_eq!(
            ramp_up.allowed_traffic(Recovery::Stable, at(0)),
            (Traffic::ALL, None)
        );

        let down = Recovery::Down { since: at(0) };
        assert_eq!(
            ramp_up.allowed_traffic(down, at(99_999)),
            (Traffic::NONE, None)
        );

        let immediate = RampUp {
            hold_ms: 0,
            ramp_ms: 0,
        };
        assert_eq!(
            immediate.allowed_traffic(recovered, at(10_000)),
            (Traffic::ALL, None)
        );
    }
}
