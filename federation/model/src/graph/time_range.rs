//! The time ranges for which servers keep the graph.

use std::str::FromStr;

/// A time range that ends now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimeRange {
    seconds: u32,
    name: &'static str,
}

impl TimeRange {
    /// The range of all live figures.
    pub const MINUTE: Self = Self {
        seconds: 60,
        name: "1m",
    };
    /// A quarter of an hour.
    pub const QUARTER: Self = Self {
        seconds: 900,
        name: "15m",
    };
    /// All ranges, the shortest first.
    pub const ALL: [Self; 4] = [
        Self::MINUTE,
        Self::QUARTER,
        Self {
            seconds: 3_600,
            name: "1h",
        },
        Self {
            seconds: 86_400,
            name: "24h",
        },
    ];

    /// Its length.
    pub fn seconds(self) -> u32 {
        self.seconds
    }

    /// Its name in flags and URLs.
    pub fn as_str(self) -> &'static str {
        self.name
    }
}

impl FromStr for TimeRange {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::ALL
            .into_iter()
            .find(|range| range.name == text)
            .ok_or("expected 1m, 15m, 1h or 24h")
    }
}
