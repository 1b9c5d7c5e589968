use federation_model::testing::{self, parse};
use federation_model::traffic::{TrafficReport, TrafficStats};

use super::*;

/// Minute 3,000 is the start of an hour.
fn at(minute: u64) -> UnixMillis {
    UnixMillis((3_000 + minute) * 60_000)
}

fn calls(connections: u32, interval_ms: u32) -> TrafficReport {
    let stats = TrafficStats {
        connections,
        ..TrafficStats::default()
    };

    TrafficReport {
        interval_ms,
        ..testing::measured_imports([((parse("demo/a"), None), stats)])
    }
}

/// Minutes and rounded calls per minute.
fn points(history: &TrafficHistory) -> Vec<(u32, String)> {
    let all = history.of(&parse("demo/a"));
    let points = all.iter().flat_map(|(_, points)| points);
    points
        .map(|it| (it.minute - 3_000, format!("{:.0}", it.calls_per_minute)))
        .collect()
}

#[test]
fn last_hour_is_kept_by_minute_and_the_day_by_quarter() {
    let mut history = TrafficHistory::default();
    for minute in 1..=120 {
        let mut recent = RecentCalls::default();
        recent.add(&parse("east"), &calls(4, 60_000));
        history.close_minute(recent, at(minute));
    }

    let minutes = [0, 15, 30, 45].into_iter().chain(60..120);
    let expected: Vec<_> = minutes.map(|minute| (minute, "4".to_owned())).collect();
    assert_eq!(points(&history), expected);

    history.close_minute(RecentCalls::default(), at(120 + 7 * 24 * 60));
    assert!(history.series.is_empty());
}

#[test]
fn minute_with_missing_reports_shows_the_rate_of_the_others() {
    let mut recent = RecentCalls::default();
    recent.add(&parse("east"), &calls(2, 20_000));

    let mut history = TrafficHistory::default();
    history.close_minute(recent, at(1));
    assert_eq!(points(&history), [(0, "6".to_owned())]);
}

#[test]
fn number_of_series_is_limited() {
    let mut history = TrafficHistory::default();
    for (minute, first) in [(1, 0), (2, MAX_PAIRS)] {
        let mut recent = RecentCalls::default();
        for caller in first..=first + MAX_PAIRS {
            recent.add(&parse(&format!("c{caller}")), &calls(1, 60_000));
        }
        history.close_minute(recent, at(minute));
    }

    let all = history.of(&parse("demo/a"));
    assert_eq!(
        (all.len(), all[0].0.clone(), all[0].1[0].calls_per_minute),
        (MAX_PAIRS + 1, None, 1.0)
    );
}
