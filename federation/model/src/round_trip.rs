//! Round-trip times, rounded to fixed steps so that jitter does not change them.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Steps of about 20 % within each power of ten (IEC 60063, series E12).
const SERIES: [u32; 12] = [10, 12, 15, 18, 22, 27, 33, 39, 47, 56, 68, 82];
/// Powers of ten: from 10 microseconds to 82 seconds.
const DECADES: u32 = 7;

/// A round-trip time in microseconds, rounded to the nearest step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "u32", into = "u32")]
pub struct RoundTrip(u32);

impl RoundTrip {
    /// Rounds a measurement to the nearest step.
    pub fn nearest(measured: Duration) -> Self {
        Self::from(micros(measured))
    }

    /// The value after a new measurement. Changes by less than one step are ignored.
    #[must_use]
    pub fn update(self, measured: Duration) -> Self {
        let measured = micros(measured);
        let lower = steps()
            .take_while(|step| *step < self.0)
            .last()
            .unwrap_or(0);
        let upper = steps().find(|step| *step > self.0).unwrap_or(u32::MAX);

        if (lower..=upper).contains(&measured) {
            self
        } else {
            Self::from(measured)
        }
    }

    /// The time in microseconds.
    pub fn micros(self) -> u32 {
        self.0
    }
}

fn micros(measured: Duration) -> u32 {
    u32::try_from(measured.as_micros()).unwrap_or(u32::MAX)
}

fn steps() -> impl Iterator<Item = u32> {
    (0..DECADES).flat_map(|decade| SERIES.map(|step| step * 10_u32.pow(decade)))
}

/// Rounds microseconds to the nearest step.
impl From<u32> for RoundTrip {
    fn from(micros: u32) -> Self {
        let nearest = steps().min_by_key(|step| step.abs_diff(micros));
        Self(nearest.unwrap_or_default())
    }
}

impl From<RoundTrip> for u32 {
    fn from(round_trip: RoundTrip) -> Self {
        round_trip.0
    }
}

impl fmt::Display for RoundTrip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms", f64::from(self.0) / 1_000.0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn round_trips_are_rounded_to_steps() {
        for (measured, expected) in [
            (0, "0.01 ms"),
            (213, "0.22 ms"),
            (80_400, "82 ms"),
            (180_000, "180 ms"),
            (u32::MAX, "82000 ms"),
        ] {
            assert_eq!(RoundTrip::from(measured).to_string(), expected);
        }

        assert_eq!(
            serde_json::from_str::<RoundTrip>("81000").unwrap().micros(),
            82_000
        );
    }

    #[test]
    fn update_ignores_changes_of_less_than_a_step() {
        let previous = RoundTrip::nearest(Duration::from_millis(82));
        for (measured, expected) in [(82, 82), (70, 82), (99, 82), (60, 56), (104, 100)] {
            let updated = previous.update(Duration::from_millis(measured));
            assert_eq!(updated.micros(), expected * 1_000, "{measured}");
        }
    }

    proptest! {
        #[test]
        fn rounding_is_stable_and_close(micros in 10..82_000_000_u32) {
            let rounded = RoundTrip::from(micros);
            prop_assert_eq!(RoundTrip::from(rounded.micros()), rounded);
            prop_assert!(rounded.micros().abs_diff(micros) <= micros / 7 + 1);
            prop_assert_eq!(rounded.update(Duration::from_micros(micros.into())), rounded);
        }
    }
}
