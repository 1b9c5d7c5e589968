//! A link whose round trip is far above its own baseline.

use std::fmt;

use federation_model::{ClusterId, UnixMillis};
use serde::Serialize;

/// A link must exceed 150 % of its baseline by this time. Shorter delays matter to few clients, and
/// busy machines cause them.
const MARGIN_MICROS: u32 = 20_000;

/// A link that has become slow.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct SlowLink {
    /// Its two ends, sorted.
    pub clusters: [ClusterId; 2],
    /// The median of the recent round trips.
    pub round_trip_micros: u32,
    /// The usual median.
    pub baseline_micros: u32,
    pub since: UnixMillis,
}

/// Judges a link by its shortest recent round trip, which jitter, lost packets and a busy CPU do not
/// raise. A slow link recovers at half of the excess, so that it does not alternate.
pub fn is_slow(min_micros: u32, baseline_micros: u32, was_slow: bool) -> bool {
    let excess = baseline_micros / 2 + MARGIN_MICROS;
    let allowed = if was_slow { excess / 2 } else { excess };
    min_micros > baseline_micros.saturating_add(allowed)
}

impl fmt::Display for SlowLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [one, other] = &self.clusters;
        let millis = |micros: u32| (f64::from(micros) / 1_000.0).round().max(1.0);

        write!(
            f,
            "the link between {one} and {other} is slow: a round trip takes {} ms instead of {} ms",
            millis(self.round_trip_micros),
            millis(self.baseline_micros)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_is_slow_far_above_its_baseline_and_recovers_lower() {
        for (min_ms, baseline_ms, was_slow, expected) in [
            (15, 1, false, false),
            (65, 30, false, false),
            (66, 30, false, true),
            (50, 30, true, true),
            (47, 30, true, false),
            (380, 300, false, false),
            (30, 380, false, false),
        ] {
            let found = is_slow(min_ms * 1_000, baseline_ms * 1_000, was_slow);
            assert_eq!(found, expected, "{min_ms} ms, usually {baseline_ms} ms");
        }
    }
}
