//! The quality of a link, written as `80ms,+10ms,1%,20mbit`: parts in any order, all optional.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use serde::{Deserialize, Serialize};

/// The longest delay. A longer one would look like a cut link.
const LONGEST: Duration = Duration::from_secs(60);

/// The quality of a link, equal in both directions. The default adds no delay and no loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Quality {
    /// The round-trip time, as `ping` shows it.
    pub round_trip: Duration,
    /// The largest random delay that is added in each direction.
    pub jitter: Duration,
    /// The packet loss in each direction.
    pub loss: Loss,
    /// The bandwidth in each direction: of the link with real packets, of each connection with
    /// proxies. `None`: unlimited.
    pub bandwidth: Option<Bandwidth>,
}

impl Quality {
    /// How long a packet may wait for bandwidth. One round trip lets a single TCP connection fill
    /// the link; the minimum leaves room for bursts on short links.
    pub(crate) fn queue_time(&self) -> Duration {
        self.round_trip.max(Duration::from_millis(10))
    }
}

/// A packet loss below 100 %, in hundredths of a percent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Loss(u16);

impl Loss {
    /// The probability that a packet is lost, from 0 to 1.
    pub fn probability(self) -> f64 {
        f64::from(self.0) / 10_000.0
    }
}

impl FromStr for Loss {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let percent = text.strip_suffix('%').and_then(|number| decimal(number, 2));
        match percent.with_context(|| format!("{text:?} is not a packet loss: write 1% or 0.5%"))? {
            lost @ 0..10_000 => Ok(Self(u16::try_from(lost)?)),
            _ => bail!(
                "a packet loss of {text} would stop all traffic: use `isthmus-lab link A B --down` to cut the link"
            ),
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", f64::from(self.0) / 100.0)
    }
}

/// Bits per second, at least one kilobit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bandwidth(u64);

/// The units of a bandwidth, the largest first.
const RATES: [(&str, u64); 3] = [
    ("gbit", 1_000_000_000),
    ("mbit", 1_000_000),
    ("kbit", 1_000),
];

impl Bandwidth {
    /// The time to send this many bytes.
    pub fn transfer_time(self, bytes: usize) -> Duration {
        let bits = u64::try_from(bytes).unwrap_or(u64::MAX).saturating_mul(8);
        Duration::from_nanos(bits.saturating_mul(1_000_000_000) / self.0.max(1))
    }
}

impl FromStr for Bandwidth {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let parsed = RATES.iter().find_map(|(unit, bits)| {
            let number: u64 = text.strip_suffix(unit)?.parse().ok()?;
            number.checked_mul(*bits).filter(|bits| *bits > 0)
        });
        let wrong = || format!("{text:?} is not a bandwidth: write 20mbit, 500kbit or 1gbit");
        parsed.map(Self).with_context(wrong)
    }
}

impl fmt::Display for Bandwidth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fits = RATES.iter().find(|(_, bits)| self.0.is_multiple_of(*bits));
        let (unit, bits) = fits.copied().unwrap_or(("bit", 1));
        write!(f, "{}{unit}", self.0 / bits)
    }
}

/// A time such as `80ms`, `1.5s` or `250us`, at most a minute.
pub fn delay(text: &str) -> anyhow::Result<Duration> {
    let units = [("us", 0), ("ms", 3), ("s", 6)];
    let micros = units
        .iter()
        .find_map(|(unit, digits)| decimal(text.strip_suffix(unit)?, *digits));
    let micros =
        micros.with_context(|| format!("{text:?} is not a time: write 80ms, 500us or 1.5s"))?;
    let time = Duration::from_micros(micros);

    ensure!(
        time <= LONGEST,
        "{text} is longer than {} s: use `isthmus-lab link A B --down` to cut the link",
        LONGEST.as_secs()
    );
    Ok(time)
}

/// Formats a time so that [`delay`] can parse it.
pub fn format_delay(time: Duration) -> String {
    match time.as_micros() {
        micros if micros % 1_000 == 0 => format!("{}ms", micros / 1_000),
        micros => format!("{micros}us"),
    }
}

/// Parses a decimal number with at most `digits` decimal places, and returns it times 10^`digits`:
/// `1.5` with 2 is 150.
fn decimal(text: &str, digits: usize) -> Option<u64> {
    let (whole, part) = text.split_once('.').unwrap_or((text, ""));
    let digit = |c: char| c.is_ascii_digit();
    if whole.is_empty()
        || !whole.chars().all(digit)
        || !part.chars().all(digit)
        || part.len() > digits
    {
        return None;
    }

    format!("{whole}{part:0<digits$}").parse().ok()
}

impl FromStr for Quality {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let mut round_trip = None;
        let mut jitter = None;
        let mut loss = None;
        let mut bandwidth = None;

        for part in text.split(',').map(str::trim) {
            let repeated = if let Some(more) = part.strip_prefix('+') {
                jitter.replace(delay(more)?).is_some()
            } else if part.ends_with('%') {
                loss.replace(part.parse()?).is_some()
            } else if part.ends_with("bit") {
                bandwidth.replace(part.parse()?).is_some()
            } else {
                round_trip.replace(delay(part)?).is_some()
            };

            ensure!(
                !repeated,
                "{text:?} sets the same value twice, with {part:?}"
            );
        }

        Ok(Self {
            round_trip: round_trip.unwrap_or_default(),
            jitter: jitter.unwrap_or_default(),
            loss: loss.unwrap_or_default(),
            bandwidth,
        })
    }
}

impl fmt::Display for Quality {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", format_delay(self.round_trip))?;
        if !self.jitter.is_zero() {
            write!(f, ",+{}", format_delay(self.jitter))?;
        }

        if self.loss != Loss::default() {
            write!(f, ",{}", self.loss)?;
        }

        self.bandwidth
            .map_or(Ok(()), |bandwidth| write!(f, ",{bandwidth}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quality_parses_in_any_order_and_prints_in_one() {
        let cases = [
            ("80ms,1%", "80ms,1%"),
            ("1%,80ms", "80ms,1%"),
            ("0.5%", "0ms,0.5%"),
            ("+10ms, 1.5s, 20mbit, 12.25%", "1500ms,+10ms,12.25%,20mbit"),
            ("250us,1500kbit", "250us,1500kbit"),
            ("2000mbit", "0ms,2gbit"),
        ];

        for (text, written) in cases {
            let quality: Quality = text.parse().unwrap();
            assert_eq!(quality.to_string(), written);
            assert_eq!(written.parse::<Quality>().unwrap(), quality);
        }
    }

    #[test]
    fn errors_show_the_correct_format() {
        let cases = [
            ("80", "write 80ms"),
            ("", "write 80ms"),
            ("-5ms", "write 80ms"),
            ("1.2345ms", "write 80ms"),
            ("2h", "write 80ms"),
            ("61s", "cut the link"),
            ("99999999999999999999s", "write 80ms"),
            ("one%", "write 1%"),
            ("0.001%", "write 1%"),
            ("100%", "cut the link"),
            ("0mbit", "write 20mbit"),
            ("1.5mbit", "write 20mbit"),
            ("18446744073709551615gbit", "write 20mbit"),
            ("80ms,90ms", "twice"),
        ];

        for (text, expected) in cases {
            let error = text.parse::<Quality>().unwrap_err().to_string();
            assert!(error.contains(expected), "{text:?}: {error}");
        }
    }
}
