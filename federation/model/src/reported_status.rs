//! Texts shared by the command line and the dashboard.

use crate::drain::Traffic;
use crate::failover::RankedExporter;
use crate::ids::UnixMillis;

/// Formats milliseconds with one unit: `850 ms`, `12 s`, `7 min`, `3 h`, `9 d`.
pub fn format_age(millis: u64) -> String {
    match millis {
        0..1_000 => format!("{millis} ms"),
        1_000..120_000 => format!("{} s", millis / 1_000),
        120_000..7_200_000 => format!("{} min", millis / 60_000),
        7_200_000..172_800_000 => format!("{} h", millis / 3_600_000),
        _ => format!("{} d", millis / 86_400_000),
    }
}

/// Explains the rank of an exporter. `traffic` is the traffic of its cluster, which an operator may
/// have reduced.
pub fn describe_rank(exporter: &RankedExporter, traffic: Traffic, now: UnixMillis) -> String {
    let mut text = exporter.reason.describe(now);
    if let Some(at) = exporter.lease_expired_at {
        let span = format_age(now.since(at));
        text.push_str(&format!(
            "; agent disconnected for {span}, gateways reachable"
        ));
    }

    if exporter.panic_mode && exporter.share > 0 {
        text.push_str("; used because too few other clusters are healthy");
    }

    let is_partial = |traffic: Traffic| traffic != Traffic::ALL && traffic != Traffic::NONE;
    if is_partial(exporter.ramp_up) {
        text.push_str(&format!(
            "; recovering, gets {} of its normal traffic",
            exporter.ramp_up
        ));
    }

    if is_partial(traffic) {
        text.push_str(&format!(
            "; being drained, gets {traffic} of its normal traffic"
        ));
    }

    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failover::RankReason;

    #[test]
    fn ages_are_shown_in_the_largest_useful_unit() {
        let shown: Vec<String> = [0, 999, 1_000, 119_999, 120_000, 7_200_000, 172_800_000]
            .map(format_age)
            .into();
        assert_eq!(
            shown,
            ["0 ms", "999 ms", "1 s", "119 s", "2 min", "2 h", "2 d"]
        );
    }

    #[test]
    fn description_includes_age_and_drain() {
        let describe = |reason, traffic| {
            let exporter = RankedExporter {
                preferred_share: 0,
                cluster: "west".parse().unwrap(),
                tier: 0,
                share: 0,
                reason,
                paths: Vec::new(),
                panic_mode: false,
                round_trip: None,
                ramp_up: Traffic::ALL,
                lease_expired_at: None,
            };

            describe_rank(&exporter, traffic, UnixMillis(300_000))
        };

        let expired = RankReason::LeaseExpired {
            at: UnixMillis(0),
            ready: 2,
        };
        assert_eq!(
            describe(expired, Traffic::ALL),
            "lease expired 5 min ago, 2 ready at the last heartbeat"
        );

        assert_eq!(
            describe(RankReason::Local { ready: 3 }, Traffic::percent(40)),
            "local, 3 ready; being drained, gets 40 % of its normal traffic"
        );
        assert_eq!(describe(RankReason::Drained, Traffic::NONE), "drained");
    }
}
