//! The period of `incidents` and `transfers`.

use std::time::SystemTime;

use federation_api::federation as wire;
use federation_model::UnixMillis;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::values::parse_seconds;
use crate::failure::{Failure, Kind};

pub(super) const INCIDENTS_EXAMPLES: &str = "\
Examples:
  isthmus incidents --since 12h
  isthmus incidents --since 2027-01-04T02:00:00Z --until 2027-01-04T04:00:00Z -o json";

pub(super) const TRANSFERS_EXAMPLES: &str = "\
Examples:
  isthmus transfers
  isthmus transfers --since 7d --csv > transfers.csv";

/// A period within the last seven days.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::Args)]
pub struct PeriodArgs {
    /// Start: an age such as 90m, 12h or 7d, or a time such as 2027-01-04T02:00:00Z.
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = parse_moment)]
    since: Moment,
    /// End, in the same form. Default: now.
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    until: Option<Moment>,
}

/// The arguments of `transfers`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::Args)]
pub struct TransfersArgs {
    #[command(flatten)]
    pub period: PeriodArgs,
    /// Print comma-separated values, with exact numbers.
    #[arg(long)]
    pub csv: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Moment {
    MillisAgo(u64),
    At(UnixMillis),
}

impl PeriodArgs {
    /// Fails if the period is empty.
    pub fn to_wire(self, now: SystemTime) -> Result<wire::Period, Failure> {
        let millis_ago = |moment| match moment {
            Moment::MillisAgo(millis) => millis,
            Moment::At(at) => UnixMillis::of(now).since(at),
        };

        let period = wire::Period {
            since_millis_ago: millis_ago(self.since),
            until_millis_ago: self.until.map_or(0, millis_ago),
        };
        if period.since_millis_ago <= period.until_millis_ago {
            let cause = "--since must be earlier than --until, and in the past";
            return Err(Failure::new(Kind::Usage, cause).hint("for example: --since 3h --until 1h"));
        }
        Ok(period)
    }
}

fn parse_moment(text: &str) -> Result<Moment, String> {
    if !text.contains(['-', ':']) {
        return parse_seconds(text).map(|seconds| Moment::MillisAgo(seconds * 1_000));
    }

    let at = OffsetDateTime::parse(text, &Rfc3339)
        .map_err(|_| "use an age such as 12h, or a time such as 2027-01-04T02:00:00Z".to_owned())?;
    Ok(Moment::At(UnixMillis::of(SystemTime::from(at))))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn ages(since: &str, until: Option<&str>) -> Option<[u64; 2]> {
        let arguments = PeriodArgs {
            since: parse_moment(since).ok()?,
            until: until.map(parse_moment).transpose().ok()?,
        };
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(7_200);
        let period = arguments.to_wire(now).ok()?;
        Some([period.since_millis_ago, period.until_millis_ago])
    }

    #[test]
    fn period_accepts_ages_and_times() {
        assert_eq!(ages("90m", None), Some([5_400_000, 0]));
        assert_eq!(
            ages("1970-01-01T02:00:00+01:00", Some("1s")),
            Some([3_600_000, 1_000])
        );
    }

    #[test]
    fn empty_period_is_rejected() {
        assert_eq!(ages("1h", Some("2h")), None);
        assert_eq!(ages("1970-01-02T00:00:00Z", None), None);
        assert_eq!(ages("03:00", None), None);
    }
}
