//! A range of port numbers.

use std::fmt;
use std::num::NonZeroU16;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Ports from the first to the last, inclusive. Written as `16000-24999`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PortRange {
    first: NonZeroU16,
    last: NonZeroU16,
}

/// Why a text is not a port range.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPortRange {
    /// It is not two port numbers with a `-`.
    #[error(
        "not a port range; write it as first-last, such as 16000-24999, with ports from 1 to 65535"
    )]
    Form,
    /// The last port is lower than the first.
    #[error("the last port, {last}, is lower than the first, {first}")]
    Backwards {
        /// The first port.
        first: NonZeroU16,
        /// The last port.
        last: NonZeroU16,
    },
}

impl PortRange {
    /// The range from `first` to `last`, inclusive.
    pub fn new(first: NonZeroU16, last: NonZeroU16) -> Result<Self, InvalidPortRange> {
        if last < first {
            Err(InvalidPortRange::Backwards { first, last })
        } else {
            Ok(Self { first, last })
        }
    }

    /// Whether `port` is in the range.
    pub fn contains(&self, port: NonZeroU16) -> bool {
        (self.first..=self.last).contains(&port)
    }

    /// The number of ports, at least one.
    #[expect(clippy::len_without_is_empty, reason = "a range is never empty")]
    pub fn len(&self) -> usize {
        usize::from(self.last.get() - self.first.get()) + 1
    }

    /// Every port once, starting at offset `start` (modulo the length) and wrapping around at the
    /// end.
    pub(super) fn iter_from(&self, start: u64) -> impl Iterator<Item = NonZeroU16> + use<> {
        let first = self.first.get();
        let last = self.last.get();
        let len = u64::from(last - first) + 1;
        let start = first.saturating_add(u16::try_from(start % len).unwrap_or_default());
        (start..=last)
            .chain(first..start)
            .filter_map(NonZeroU16::new)
    }
}

impl Default for PortRange {
    /// 16000-24999: outside of Linux' ephemeral ports and of Kubernetes' NodePorts.
    fn default() -> Self {
        const FIRST: NonZeroU16 = NonZeroU16::new(16_000).expect("not zero");
        const LAST: NonZeroU16 = NonZeroU16::new(24_999).expect("not zero");
        Self {
            first: FIRST,
            last: LAST,
        }
    }
}

impl fmt::Display for PortRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.first, self.last)
    }
}

impl FromStr for PortRange {
    type Err = InvalidPortRange;
    fn from_str(text: &str) -> Result<Self, InvalidPortRange> {
        let (first, last) = text.split_once('-').ok_or(InvalidPortRange::Form)?;
        let port = |text: &str| {
            text.trim()
                .parse::<NonZeroU16>()
                .map_err(|_| InvalidPortRange::Form)
        };
        Self::new(port(first)?, port(last)?)
    }
}

impl TryFrom<String> for PortRange {
    type Error = InvalidPortRange;
    fn try_from(text: String) -> Result<Self, InvalidPortRange> {
        text.parse()
    }
}

impl From<PortRange> for String {
    fn from(range: PortRange) -> Self {
        range.to_string()
    }
}
