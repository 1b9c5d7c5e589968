//! Numbers, durations and texts as people and the API server write them.

use std::num::NonZeroU16;
use std::time::Duration;

use agent_policy::Share;
use serde::Deserialize;

use crate::checks::short;

/// The longest duration that Envoy accepts: 2^63 nanoseconds, 292 years.
const MAX_DURATION: Duration = Duration::from_nanos(i64::MAX.unsigned_abs());

/// Longest text of a header that Envoy accepts, in bytes.
const MAX_LINE: usize = 16_384;

/// A number from `MIN` to `MAX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "i64")]
pub(super) struct Number<const MIN: u32, const MAX: u32>(pub(super) u32);

/// A number that protobuf stores as `int32`. In most fields, 0 is the same as no value.
pub(super) type Count = Number<0, { i32::MAX.unsigned_abs() }>;
/// Whole percents.
pub(super) type Percent = Number<0, 100>;

impl<const MIN: u32, const MAX: u32> TryFrom<i64> for Number<MIN, MAX> {
    type Error = String;

    fn try_from(number: i64) -> Result<Self, String> {
        match u32::try_from(number) {
            Ok(valid) if (MIN..=MAX).contains(&valid) => Ok(Self(valid)),
            _ => Err(format!("{number} is not a number from {MIN} to {MAX}")),
        }
    }
}

impl<const MIN: u32, const MAX: u32> Number<MIN, MAX> {
    /// `None` for 0.
    pub(super) fn non_zero(self) -> Option<u32> {
        if self.0 == 0 {
            return None;
        }

        Some(self.0)
    }
}

/// The number of a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "i64")]
pub(super) struct Port(pub(super) NonZeroU16);

impl TryFrom<i64> for Port {
    type Error = String;

    fn try_from(number: i64) -> Result<Self, String> {
        let port = u16::try_from(number).ok().and_then(NonZeroU16::new);
        port.map(Self)
            .ok_or_else(|| format!("{number} is not a port number; 1 to 65535 are"))
    }
}

/// Istio's `PortSelector`.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PortSelector {
    pub(super) number: Port,
}

/// The status of a response that the proxy creates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "i64")]
pub(super) struct Status(pub(super) u16);

impl TryFrom<i64> for Status {
    type Error = String;

    fn try_from(number: i64) -> Result<Self, String> {
        match u16::try_from(number) {
            Ok(status @ 200..=599) => Ok(Self(status)),
            _ => Err(format!("{number} is not a status from 200 to 599")),
        }
    }
}

/// Istio's `Percent`: `{ value: 0.5 }`.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Percentage {
    value: PercentValue,
}

/// A number from 0 to 100, in millionths of the whole.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(try_from = "f64")]
pub(super) struct PercentValue(pub(super) u32);

impl TryFrom<f64> for PercentValue {
    type Error = String;

    fn try_from(percent: f64) -> Result<Self, String> {
        if !(0.0..=100.0).contains(&percent) {
            return Err(format!("{percent} is not a percentage from 0 to 100"));
        }
        #[allow(clippy::cast_possible_truncation, reason = "it is at most a million")]
        Ok(Self((percent * 10_000.0).round() as u32))
    }
}

impl From<Percentage> for Share {
    fn from(percentage: Percentage) -> Self {
        Self {
            millionths: percentage.value.0,
        }
    }
}

impl From<Percent> for Share {
    fn from(percent: Percent) -> Self {
        Self {
            millionths: percent.0 * 10_000,
        }
    }
}

/// A duration such as `1.5s`, `300ms` or `1h30m`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Time(pub(super) Duration);

impl TryFrom<String> for Time {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let invalid = || {
            format!(
                "{:?} is not a duration such as 1.5s, 300ms or 1h",
                short(&text)
            )
        };

        let mut rest = text.as_str();
        let mut total = Duration::ZERO;

        while !rest.is_empty() && rest != "0" {
            let (number, unit_and_rest) = split_where(rest, |c| c != '.' && !c.is_ascii_digit());
            let (unit, next) = split_where(unit_and_rest, |c| c == '.' || c.is_ascii_digit());
            let seconds = match unit {
                "h" => 3_600.0,
                "m" => 60.0,
                "s" => 1.0,
                "ms" => 1e-3,
                "us" | "µs" => 1e-6,
                "ns" => 1e-9,
                _ => return Err(invalid()),
            };

            let part = number.parse::<f64>().map_err(|_| invalid())? * seconds;
            let sum = Duration::try_from_secs_f64(part)
                .ok()
                .and_then(|part| total.checked_add(part));
            total = sum
                .filter(|sum| *sum <= MAX_DURATION)
                .ok_or("is longer than 292 years")?;
            rest = next;
        }

        if text.is_empty() {
            Err(invalid())
        } else {
            Ok(Self(total))
        }
    }
}

/// Parses a duration in Istio's format.
pub fn parse_duration(text: &str) -> Option<Duration> {
    Time::try_from(text.to_owned()).ok().map(|Time(time)| time)
}

fn split_where(text: &str, is_end: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(is_end).unwrap_or(text.len()))
}

/// A duration of at least a millisecond.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Time")]
pub(super) struct PositiveTime(pub(super) Duration);

impl TryFrom<Time> for PositiveTime {
    type Error = &'static str;

    fn try_from(Time(time): Time) -> Result<Self, Self::Error> {
        if time < Duration::from_millis(1) {
            Err("is shorter than 1ms")
        } else {
            Ok(Self(time))
        }
    }
}

/// A text that can be part of an HTTP header. For other ones, Envoy rejects the whole
/// configuration.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Line(pub(super) String);

impl TryFrom<String> for Line {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text.len() > MAX_LINE {
            return Err("has more than 16384 bytes");
        }
        if text.contains(['\0', '\r', '\n']) {
            Err("contains a line break or a zero byte")
        } else {
            Ok(Self(text))
        }
    }
}

impl Line {
    /// `None` if it is empty, which is the same as no value.
    pub(super) fn non_empty(self) -> Option<String> {
        if self.0.is_empty() {
            return None;
        }

        Some(self.0)
    }
}

/// The name of a query parameter or cookie.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Name(pub(super) String);

impl TryFrom<String> for Name {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        if (1..=1_024).contains(&name.len()) {
            Ok(Self(name))
        } else {
            Err("is empty or longer than 1024 bytes")
        }
    }
}
