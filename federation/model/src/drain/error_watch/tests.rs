use super::*;
use crate::drain::{DrainOptions, Traffic};
use crate::export::Locality;
use crate::item::Item;
use crate::testing::{self, parse};
use crate::traffic::TrafficStats;

const START: UnixMillis = UnixMillis(100_000);

/// A drain of west with a limit of 1 %. West exports `demo/a` in zone a, and `demo/b`, both only to
/// east.
fn watch(scope: &str) -> ErrorWatch {
    let mut view = FederationView::default();
    for (service, zone) in [("demo/a", Some(parse("a"))), ("demo/b", None)] {
        let scope = ExportScope::Clusters([parse("east")].into());
        let localities = vec![Locality {
            zone,
            ready: 1,
            total: 1,
        }];

        view.upsert(Item::Export(
            Export {
                scope,
                localities,
                ..testing::export("west", service)
            }
            .into(),
        ));
    }

    let options = DrainOptions {
        max_error_increase: Some(10),
        ..DrainOptions::default()
    };
    let drain = Drain {
        options,
        ..Drain::new(START, 0, Traffic::ALL, Traffic::NONE)
    };
    ErrorWatch::new(&view, &parse("west"), &parse(scope), &drain).unwrap()
}

/// Five seconds of calls to `demo/a`.
fn report(target: &str, requests: u32, failed_requests: u32) -> TrafficReport {
    let stats = TrafficStats {
        requests,
        failed_requests,
        ..TrafficStats::default()
    };
    testing::measured_imports([((parse("demo/a"), target.parse().ok()), stats)])
}

/// The failed share that aborts the drain after a report of east, `millis` after the start.
fn after(watch: &mut ErrorWatch, millis: u64, report: &TrafficReport) -> Option<u32> {
    watch.record(&parse("east"), report, START.plus(millis));
    watch
        .failing_service(START.plus(millis))
        .map(|failing| failing.failed_share)
}

#[test]
fn only_enough_failures_outside_of_the_drained_cluster_abort() {
    for (scope, target, calls, failed, expected) in [
        ("*", "south", 20, 5, Some(250)),
        ("*", "", 20, 5, Some(250)),
        ("*", "south", 19, 19, None),
        ("*", "south", 20, 4, None),
        ("*", "south", 1_000, 10, None),
        ("*", "south", 1_000, 11, Some(11)),
        ("*", "south", u32::MAX, u32::MAX, Some(1_000)),
        ("*", "west", 100, 100, None),
        ("demo/a", "west", 100, 100, None),
        ("demo/a", "south", 100, 100, Some(1_000)),
        ("demo/b", "south", 100, 100, None),
        ("zone=a", "west", 100, 100, Some(1_000)),
        ("zone=b", "west", 100, 100, None),
    ] {
        let share = after(&mut watch(scope), 5_000, &report(target, calls, failed));
        assert_eq!(
            share, expected,
            "{scope}: {failed} of {calls} calls to {target}"
        );
    }
}

#[test]
fn errors_from_before_the_drain_do_not_abort() {
    let mut watch = watch("*");
    watch.add_baseline(&parse("east"), &report("west", 1_000, 200));
    assert_eq!(
        after(&mut watch, 4_999, &report("", 100, 100)),
        None,
        "the report began before the drain"
    );

    assert_eq!(after(&mut watch, 10_000, &report("south", 100, 21)), None);
    assert_eq!(
        after(&mut watch, 15_000, &report("south", 100, 23)),
        Some(220)
    );
}

#[test]
fn steady_errors_outside_of_the_drained_cluster_do_not_abort() {
    let split = |to_west: u32, to_south: u32| {
        let mut both = report("west", to_west, 0);
        both.add(&report("south", to_south, to_south / 10));
        both.interval_ms = 5_000;
        both
    };

    let mut watch = watch("*");
    watch.add_baseline(&parse("east"), &split(900, 100));
    assert_eq!(
        after(&mut watch, 5_000, &split(900, 100)),
        None,
        "no traffic has moved"
    );
    assert_eq!(after(&mut watch, 15_000, &split(500, 500)), Some(50));
}

#[test]
fn earlier_successes_do_not_hide_new_errors() {
    let mut watch = watch("*");
    for tenth in 50..6_000 {
        assert_eq!(
            after(&mut watch, tenth * 100, &report("south", 10, 0)),
            None
        );
    }

    assert!(
        watch
            .services
            .values()
            .all(|service| service.recent.len() <= 10)
    );

    assert_eq!(
        after(&mut watch, 605_000, &report("south", 100, 10)),
        Some(20)
    );
    assert_eq!(watch.failing_service(START.plus(615_000)), None);
}

#[test]
fn cluster_that_may_not_import_the_service_cannot_abort() {
    let mut watch = watch("*");
    let now = START.plus(5_000);
    watch.record(&parse("south"), &report("", 100, 100), now);
    assert_eq!(watch.failing_service(now), None);
}

#[test]
fn restarted_server_takes_the_first_reports_as_baseline() {
    let mut watch = watch("*");
    watch.learn_baseline(START.plus(60_000));
    assert_eq!(after(&mut watch, 65_000, &report("south", 100, 20)), None);
    assert_eq!(after(&mut watch, 70_000, &report("south", 100, 20)), None);
    assert_eq!(
        after(&mut watch, 75_000, &report("south", 100, 60)),
        Some(400)
    );
}
