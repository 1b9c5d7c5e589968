//! The time that a view covers.

use federation_model::UnixMillis;

pub(super) const HOUR_MILLIS: u64 = 3_600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Period {
    Last(Window),
    /// Start and end.
    Between(UnixMillis, UnixMillis),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Window {
    Hour,
    Day,
    Week,
}

impl Period {
    /// Start and end. Neither lies in the future.
    pub(super) fn bounds(self, now: UnixMillis) -> [UnixMillis; 2] {
        match self {
            Self::Last(window) => [UnixMillis(now.0.saturating_sub(window.millis())), now],
            Self::Between(since, until) => [since.min(now), until.min(now)],
        }
    }
}

impl Default for Period {
    fn default() -> Self {
        Self::Last(Window::Hour)
    }
}

impl Window {
    fn millis(self) -> u64 {
        match self {
            Self::Hour => HOUR_MILLIS,
            Self::Day => 24 * HOUR_MILLIS,
            Self::Week => 7 * 24 * HOUR_MILLIS,
        }
    }
}

impl std::str::FromStr for Window {
    type Err = ();
    fn from_str(text: &str) -> Result<Self, ()> {
        match text {
            "" | "hour" => Ok(Self::Hour),
            "day" => Ok(Self::Day),
            "week" => Ok(Self::Week),
            _ => Err(()),
        }
    }
}
