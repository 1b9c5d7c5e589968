//! Drains: gradual changes of the traffic of a cluster or gateway, requested by operators.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::UnixMillis;

/// Longest duration of a drain in milliseconds: one day.
pub const MAX_OVER_MILLIS: u64 = 24 * 3_600 * 1_000;
/// Smallest change of traffic, in percentage points. Each change is sent to all clusters.
const STEP: u64 = 5;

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

/// A gradual change of traffic. The current value follows from the time, so no server needs a timer.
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
}

impl Drain {
    /// The traffic at `now`.
    pub fn traffic(&self, now: UnixMillis) -> Traffic {
        let elapsed = now.since(self.at);
        if elapsed >= self.duration_ms {
            return self.to;
        }
        let (from, to) = (u64::from(self.from.0), u64::from(self.to.0));
        let moved = from.abs_diff(to) * elapsed / self.duration_ms.max(1) / STEP * STEP;
        let now = if from < to { from + moved } else { from - moved };
        u8::try_from(now).map_or(Traffic::ALL, Traffic::percent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traffic_changes_in_steps_to_the_target() {
        let drain =
            Drain { at: UnixMillis(1_000), duration_ms: 10_000, from: Traffic::ALL, to: Traffic::NONE };
        let undrain = Drain { from: Traffic::percent(30), to: Traffic::ALL, ..drain };
        let immediate = Drain { duration_ms: 0, ..drain };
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
            assert_eq!((drain.traffic(now).get(), undrain.traffic(now).get()), (drained, undrained), "{now}");
        }
        assert_eq!(immediate.traffic(UnixMillis(1_000)), Traffic::NONE);
    }

    #[test]
    fn traffic_is_serialized_as_percentage() {
        assert_eq!(serde_json::from_str::<Traffic>("250").unwrap(), Traffic::ALL);
        assert_eq!(serde_json::to_string(&Traffic::percent(40)).unwrap(), "40");
        assert_eq!(Traffic::percent(40).to_string(), "40 %");
    }
}
