//! Capacity and load of services, for spill-over. A call is a request, or a connection whose
//! requests no proxy counts.

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Sum;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ids::{ClusterId, ServiceId};

/// Maximum number of services for which a cluster reports its demand.
pub const MAX_DEMANDS: usize = 2_000;

/// Calls per second, with three decimals. At most [`Self::MAX`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "u64")]
pub struct Rate(u64);

/// A part of a capacity, in millionths. It exceeds [`Self::FULL`] under overload.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Utilization(pub u32);

/// The calls that the clients of each cluster make to each service, wherever they are served.
pub type Demand = BTreeMap<ServiceId, BTreeMap<ClusterId, Rate>>;

/// The load of one client cluster on each service that declares a capacity.
pub type ClientLoads = BTreeMap<ServiceId, ClientLoad>;

/// For rankings that ignore capacities.
pub static NO_LOADS: ClientLoads = BTreeMap::new();

/// What one client cluster needs to know to spill over.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientLoad {
    /// The calls of its own clients.
    pub demand: Rate,
    /// The part of each exporter's capacity that the other clusters leave to it.
    /// [`Utilization::TARGET`] where it is missing.
    pub room: BTreeMap<ClusterId, Utilization>,
}

/// The text is not a capacity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected a number of requests per second above 0, such as 100rps or 0.5rps")]
pub struct InvalidRate;

impl Rate {
    /// No calls.
    pub const ZERO: Self = Self(0);
    /// A billion calls per second. Sums and shares of such rates fit into 64 bits.
    pub const MAX: Self = Self(1_000_000_000_000);

    /// Takes calls per 1,000 seconds.
    pub fn from_millis(millis: u64) -> Self {
        Self(millis).min(Self::MAX)
    }

    /// Takes whole calls per second.
    pub fn per_second(calls: u32) -> Self {
        Self::from_millis(u64::from(calls) * 1_000)
    }

    /// The rate of `calls` within an interval.
    pub fn of(calls: u64, interval_ms: u64) -> Self {
        Self::from_millis(calls.saturating_mul(1_000_000) / interval_ms.max(1))
    }

    /// Calls per 1,000 seconds.
    pub fn millis(self) -> u64 {
        self.0
    }

    /// Calls per second.
    pub fn as_f64(self) -> f64 {
        self.0 as f64 / 1_000.0
    }

    /// Multiplies it by a fraction, and rounds down.
    #[must_use]
    pub fn scale(self, numerator: u32, denominator: u32) -> Self {
        let scaled = u128::from(self.0) * u128::from(numerator) / u128::from(denominator.max(1));
        u64::try_from(scaled).map_or(Self::MAX, Self::from_millis)
    }
}

impl Utilization {
    /// The whole capacity.
    pub const FULL: Self = Self(1_000_000);
    /// An exporter takes this much before traffic spills over. The rest absorbs bursts and the
    /// delay of the measurement.
    pub const TARGET: Self = Self(850_000);

    /// The part of `capacity` that `load` uses, rounded up.
    pub fn of(load: Rate, capacity: Rate) -> Self {
        let millionths = (load.0 * u64::from(Self::FULL.0)).div_ceil(capacity.0.max(1));
        Self(u32::try_from(millionths).unwrap_or(u32::MAX))
    }

    /// This part of `capacity`.
    pub fn apply(self, capacity: Rate) -> Rate {
        capacity.scale(self.0, Self::FULL.0)
    }

    /// The nearest whole percentage.
    pub fn percent(self) -> u32 {
        self.0.saturating_add(5_000) / 10_000
    }
}

impl From<u64> for Rate {
    fn from(millis: u64) -> Self {
        Self::from_millis(millis)
    }
}

impl Sum for Rate {
    fn sum<I: Iterator<Item = Self>>(rates: I) -> Self {
        rates.fold(Self::ZERO, |sum, rate| Self::from_millis(sum.0 + rate.0))
    }
}

/// Writes `120/s`; below 10, with decimals.
impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0..100 => write!(f, "{}/s", self.as_f64()),
            100..10_000 => write!(f, "{}/s", (self.as_f64() * 10.0).round() / 10.0),
            _ => write!(f, "{:.0}/s", self.as_f64()),
        }
    }
}

/// Parses a capacity: `100rps`, `100/s`, `100` or `0.5 rps`.
impl FromStr for Rate {
    type Err = InvalidRate;
    fn from_str(text: &str) -> Result<Self, InvalidRate> {
        let text = text.trim().to_ascii_lowercase();
        let number = text
            .strip_suffix("rps")
            .or_else(|| text.strip_suffix("/s"))
            .unwrap_or(&text)
            .trim_end();

        let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
        if decimals.len() > 3
            || !whole
                .bytes()
                .chain(decimals.bytes())
                .all(|byte| byte.is_ascii_digit())
        {
            return Err(InvalidRate);
        }

        match format!("{whole}{decimals:0<3}").parse() {
            Ok(millis) if (1..=Self::MAX.0).contains(&millis) => Ok(Self(millis)),
            _ => Err(InvalidRate),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capacity_is_parsed_as_people_write_it() {
        for (text, millis, shown) in [
            ("100rps", 100_000, "100/s"),
            (" 100 RPS ", 100_000, "100/s"),
            ("2.54/s", 2_540, "2.5/s"),
            ("7", 7_000, "7/s"),
            (".05rps", 50, "0.05/s"),
        ] {
            let rate: Rate = text.parse().unwrap();
            assert_eq!(
                (rate.millis(), rate.to_string().as_str()),
                (millis, shown),
                "{text}"
            );
        }

        for wrong in [
            "",
            "rps",
            "0",
            "0.0001",
            "-1",
            "+1",
            "1e3",
            "1,000",
            "100rpm",
            "1.2.3",
            "9999999999999",
        ] {
            assert_eq!(wrong.parse::<Rate>(), Err(InvalidRate), "{wrong}");
        }
    }

    #[test]
    fn extreme_rates_saturate() {
        assert_eq!(Rate::of(u64::MAX, 0), Rate::MAX);
        assert_eq!(
            [Rate::MAX, Rate::MAX.scale(u32::MAX, 0)]
                .into_iter()
                .sum::<Rate>(),
            Rate::MAX
        );

        assert_eq!(
            Utilization::of(Rate::MAX, Rate::ZERO),
            Utilization(u32::MAX)
        );
        assert_eq!(
            Utilization::of(Rate::per_second(3), Rate::per_second(2)).percent(),
            150
        );
    }
}
