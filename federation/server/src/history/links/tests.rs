use federation_health::measurements::LinkSample;
use federation_model::testing::{self, parse};
use federation_model::traffic::TrafficStats;

use super::*;

/// The reports of east about west, one in five seconds.
#[derive(Default)]
struct Reports {
    history: LinkHistory,
    now: UnixMillis,
}

/// In milliseconds.
#[derive(Clone, Copy)]
struct Times {
    min: u32,
    median: u32,
    calls: u32,
}

const USUAL: Times = Times {
    min: 30,
    median: 30,
    calls: 35,
};
const SLOW: Times = Times {
    min: 380,
    median: 380,
    calls: 385,
};

impl Reports {
    fn run(&mut self, times: Times, seconds: u64) {
        let mut calls = TrafficStats::default();
        calls.latencies.record(times.calls * 1_000, 10);
        let import = (parse("demo/echo"), Some(parse("west")));

        let mut report = Measurements::from(testing::measured_imports([(import, calls)]));
        let link = LinkSample {
            reachable: true,
            round_trip_micros: Some([times.median * 1_000; 3]),
            min_micros: Some(times.min * 1_000),
            ..LinkSample::default()
        };
        report.links.insert(parse("west"), link);

        for _ in 0..seconds / 5 {
            self.now = self.now.plus(5_000);
            self.history.add(&parse("east"), &report, self.now);
        }
    }

    fn slow_links(&self) -> Vec<String> {
        let slow = self.history.slow_links(self.now);
        slow.iter().map(ToString::to_string).collect()
    }

    fn has_slow_service(&self) -> bool {
        self.history.slow_services(self.now).count() > 0
    }
}

#[test]
fn slow_link_is_a_problem_until_its_repair_and_blames_no_service() {
    let mut reports = Reports::default();
    reports.run(USUAL, 30);
    reports.run(SLOW, 600);

    let text = "the link between east and west is slow: a round trip takes 380 ms instead of 30 ms";
    assert_eq!(reports.slow_links(), [text]);
    assert!(!reports.has_slow_service());

    let stored = reports.history.take_unsaved();
    reports.history = LinkHistory::restore([stored].into_iter(), reports.now);
    assert_eq!(reports.slow_links(), [text], "after a restart");

    for _ in 0..12 {
        reports.run(USUAL, 5);
        assert!(reports.slow_links().is_empty() && !reports.has_slow_service());
    }
}

#[test]
fn jitter_a_spike_and_a_faster_link_are_no_problem() {
    let jitter = Times {
        median: 200,
        ..USUAL
    };

    for (before, after, seconds) in [(USUAL, jitter, 600), (USUAL, SLOW, 10), (SLOW, USUAL, 600)] {
        let mut reports = Reports::default();
        reports.run(before, 60);
        reports.run(after, seconds);
        assert!(reports.slow_links().is_empty());
    }
}

#[test]
fn link_that_stays_slow_for_a_day_has_a_new_baseline() {
    let mut reports = Reports::default();
    reports.run(USUAL, 60);
    reports.run(SLOW, 23 * 3_600);
    assert_eq!(reports.slow_links().len(), 1);

    reports.run(SLOW, 3_700);
    assert!(reports.slow_links().is_empty());
}

#[test]
fn slow_calls_on_a_usual_link_blame_the_service() {
    let slow_calls = Times {
        calls: 400,
        ..USUAL
    };

    let mut reports = Reports::default();
    reports.run(USUAL, 120);
    reports.run(slow_calls, 45);
    assert!(reports.has_slow_service() && reports.slow_links().is_empty());
}

#[test]
fn outages_are_recorded_at_once_and_the_rest_at_intervals() {
    let mut history = LinkHistory::default();
    for (seconds, reachable) in [(0, true), (5, true), (15, true), (17, false)] {
        let link = LinkSample {
            reachable,
            ..LinkSample::default()
        };
        let report = Measurements {
            links: [(parse("west"), link)].into(),
            ..Measurements::default()
        };
        history.add(&parse("east"), &report, UnixMillis(seconds * 1_000));
    }

    let samples = history.of(&(parse("east"), parse("west")));
    let seconds: Vec<u64> = samples.iter().map(|it| it.at().0 / 1_000).collect();
    assert_eq!(seconds, [0, 15, 17]);

    history.compact(UnixMillis(WEEK_MILLIS + HOUR_MILLIS));
    assert!(history.0.is_empty(), "the link of a removed cluster ends");
}
