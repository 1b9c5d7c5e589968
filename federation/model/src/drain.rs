//! Drains: gradual changes of the traffic of a cluster, a part of it or a gateway, requested by
//! operators.

pub mod error_watch;
mod scope;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::scope::{DrainScope, InvalidDrainScope};
use crate::ids::UnixMillis;

/// Longest duration of a drain in milliseconds: one day.
pub const MAX_OVER_MILLIS: u64 = 24 * 3_600 * 1_000;
/// Maximum number of drained services and zones of one cluster. Each is part of the record that all
/// clusters receive.
pub const MAX_PARTIAL_DRAINS: usize = 256;
/// Smallest change of traffic, in percentage points. Each change is sent to all clusters.
const STEP: u64 = 5;

/// Minimum time between two steps that an agent takes by itself, in milliseconds.
const MIN_STEP_MILLIS: u64 = 250;

/// Traffic of a cluster or gateway, in percent of its normal traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "u8")]
pub struct Traffic(u8);

impl Traffic {
    /// Normal traffic.
    pub const ALL: Self = Self(100);
    /// No new connections.
    pub const NONE: Self = Self(0);

    /// Takes a percentage. Values above 100 become 100.
    pub fn percent(percent: u8) -> Self {
        Self(percent.min(100))
    }

    /// The percentage, 0 to 100.
    pub fn get(self) -> u8 {
        self.0
    }
}

impl From<u8> for Traffic {
    fn from(percent: u8) -> Self {
        Self::percent(percent)
    }
}

/// Normal traffic.
impl Default for Traffic {
    fn default() -> Self {
        Self::ALL
    }
}

impl fmt::Display for Traffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} %", self.0)
    }
}

/// A gradual change of traffic. The current value follows from the time, so no server needs a
/// timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    /// When it started.
    pub at: UnixMillis,
    /// Its duration in milliseconds.
    #[serde(rename = "over")]
    pub duration_ms: u64,
    /// Traffic at the start.
    pub from: Traffic,
    /// Traffic at the end.
    pub to: Traffic,
    /// What happens later.
    #[serde(default, skip_serializing_if = "DrainOptions::is_default")]
    pub options: DrainOptions,
}

/// What happens after the start of a drain. Since
/// [`GEO_FAILOVER_COMMAND_SET`](crate::command::GEO_FAILOVER_COMMAND_SET).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DrainOptions {
    /// The traffic begins to return this long after the start, and takes as long as it took to
    /// leave.
    pub expires_after_ms: Option<u64>,
    /// The drain is aborted if the failed calls of a service rise by more than this, in thousandths
    /// of its calls.
    pub max_error_increase: Option<u32>,
    /// The east-west gateways close the remaining connections this long after the last step.
    pub close_after_ms: Option<u64>,
    /// Whether the drained exports get the traffic of clients that have no healthy exporter.
    /// Otherwise, the drain is a fence. Since
    /// [`RECOVERY_COMMAND_SET`](crate::command::RECOVERY_COMMAND_SET).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_last_resort: bool,
}

impl DrainOptions {
    /// Whether no option is set.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl Drain {
    /// A drain without options.
    pub fn new(at: UnixMillis, duration_ms: u64, from: Traffic, to: Traffic) -> Self {
        Self {
            at,
            duration_ms,
            from,
            to,
            options: DrainOptions::default(),
        }
    }

    /// A drain that has always had this traffic.
    pub fn constant(traffic: Traffic) -> Self {
        Self::new(UnixMillis(0), 0, traffic, traffic)
    }

    /// Whether it must be kept. It is removed once the traffic is back to normal.
    pub fn is_active(&self, now: UnixMillis) -> bool {
        self.traffic(now) != Traffic::ALL || self.to != Traffic::ALL
    }

    /// When to evaluate it again after `now`.
    pub fn next_change_at(&self, now: UnixMillis) -> Option<UnixMillis> {
        let end = self.at.plus(self.duration_ms);
        if now < end {
            let step_ms = (self.duration_ms * STEP / 100).max(MIN_STEP_MILLIS);
            return Some(end.min(now.plus(step_ms)));
        }

        let events = self.expires_at().into_iter().chain(self.closes_at());
        events.filter(|at| *at > now).min()
    }

    /// When the traffic begins to return.
    pub fn expires_at(&self) -> Option<UnixMillis> {
        Some(self.at.plus(self.options.expires_after_ms?))
    }

    /// When the remaining connections are closed. Only a full drain closes them.
    pub fn closes_at(&self) -> Option<UnixMillis> {
        let delay = self.options.close_after_ms?;
        if self.to == Traffic::NONE {
            Some(self.at.plus(self.duration_ms).plus(delay))
        } else {
            None
        }
    }

    /// The drain itself, or the return of the traffic if the drain has expired at `now`.
    #[must_use]
    pub fn current(self, now: UnixMillis) -> Self {
        match self.expires_at() {
            Some(at) if at <= now => {
                Self::new(at, self.duration_ms, self.traffic(at), Traffic::ALL)
            }
            _ => self,
        }
    }

    /// The traffic at `now`.
    pub fn traffic(&self, now: UnixMillis) -> Traffic {
        let elapsed = now.since(self.at);
        if elapsed >= self.duration_ms {
            return self.to;
        }

        let from = u64::from(self.from.0);
        let to = u64::from(self.to.0);
        let moved = from.abs_diff(to) * elapsed / self.duration_ms.max(1) / STEP * STEP;

        let now = if from < to {
            from + moved
        } else {
            from - moved
        };
        u8::try_from(now).map_or(Traffic::ALL, Traffic::percent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traffic_changes_in_steps_to_the_target() {
        let drain = Drain::new(UnixMillis(1_000), 10_000, Traffic::ALL, Traffic::NONE);
        let undrain = Drain {
            from: Traffic::percent(30),
            to: Traffic::ALL,
            ..drain
        };

        let immediate = Drain {
            duration_ms: 0,
            ..drain
        };

        // Time, remaining traffic of the drain, traffic of the undrain.
        for (now, drained, undrained) in [
            (0, 100, 30),
            (1_000, 100, 30),
            (1_499, 100, 30),
            (1_500, 95, 30),
            (6_000, 50, 65),
            (10_999, 5, 95),
            (11_000, 0, 100),
            (99_000, 0, 100),
        ] {
            let now = UnixMillis(now);
            assert_eq!(
                (drain.traffic(now).get(), undrain.traffic(now).get()),
                (drained, undrained),
                "{now}"
            );
        }

        assert_eq!(immediate.traffic(UnixMillis(1_000)), Traffic::NONE);
    }

    #[test]
    fn expired_drain_returns_the_traffic_at_the_same_speed() {
        let options = DrainOptions {
            expires_after_ms: Some(60_000),
            ..DrainOptions::default()
        };
        let drain = Drain {
            options,
            ..Drain::new(UnixMillis(0), 10_000, Traffic::ALL, Traffic::NONE)
        };

        for (now, expected) in [
            (5_000, 50),
            (59_999, 0),
            (60_000, 0),
            (65_000, 50),
            (70_000, 100),
        ] {
            let now = UnixMillis(now);
            assert_eq!(drain.current(now).traffic(now).get(), expected, "{now}");
        }
    }

    #[test]
    fn traffic_is_serialized_as_percentage() {
        assert_eq!(
            serde_json::from_str::<Traffic>("250").unwrap(),
            Traffic::ALL
        );
        assert_eq!(serde_json::to_string(&Traffic::percent(40)).unwrap(), "40");
        assert_eq!(Traffic::percent(40).to_string(), "40 %");
    }
}
