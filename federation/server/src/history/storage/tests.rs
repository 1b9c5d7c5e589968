use std::path::Path;

use federation_health::measurements::{LinkSample, Measurements};
use federation_model::testing::{self, parse};
use federation_model::traffic::{Latencies, TrafficStats};

use super::super::DAY_MILLIS;
use super::*;

const START: UnixMillis = UnixMillis(20_000 * DAY_MILLIS);

fn start(directory: &Path, now: UnixMillis) -> Storage {
    let storage = Storage {
        history: History::default(),
        files: HistoryFiles::new(directory.to_owned()),
    };
    storage.restore(now);
    storage
}

/// One minute in which east opens 60 connections of 1,000 bytes to west, which is 30 ms away.
fn run_minute(storage: &Storage, end: UnixMillis) {
    let stats = TrafficStats {
        connections: 60,
        bytes_received: 60_000,
        ..TrafficStats::default()
    };
    let link = LinkSample {
        reachable: true,
        round_trip_micros: Some([30_000; 3]),
        ..LinkSample::default()
    };

    let import = (parse("demo/echo"), Some(parse("west")));
    let mut report = Measurements::from(testing::measured_imports([(import, stats)]));
    report.traffic.interval_ms = 60_000;
    report.links.insert(parse("west"), link);

    storage.history.add(&parse("east"), &report, end);
    storage.close_minute(end);
    if end.0.is_multiple_of(HOUR_MILLIS) {
        storage.compact(end);
    }
}

#[test]
fn history_of_a_week_survives_restarts_at_coarser_steps() {
    let root = tempfile::tempdir().unwrap();
    let minutes = 8 * 24 * 60;
    let at = |minute: u64| START.plus(minute * MINUTE_MILLIS);

    // The restarts fall into quarters and hours.
    let mut storage = start(root.path(), START);
    for minute in 1..=minutes {
        run_minute(&storage, at(minute));
        if minute % 1_999 == 0 {
            storage = start(root.path(), at(minute));
        }
    }

    let now = at(minutes);
    let history = start(root.path(), now).history;
    let days_ago = |days: u64| UnixMillis(now.0 - days * DAY_MILLIS);

    let transfers = history.transfers().sum(days_ago(7), days_ago(1), now);
    let [(_, counts)] = transfers.rows.as_slice() else {
        panic!("{transfers:?}");
    };
    assert_eq!(counts.connections, 6 * 24 * 60 * 60);
    assert_eq!(counts.received_bytes, counts.connections * 1_000);

    let traffic = history.traffic().of(&parse("demo/echo"));
    let points = &traffic[0].1;
    assert!(
        points
            .iter()
            .all(|it| (56.0..64.0).contains(&it.calls_per_minute))
    );
    assert!(
        points
            .windows(2)
            .all(|it| it[0].minute + it[0].length == it[1].minute)
    );
    assert_eq!(points.iter().map(|it| it.length).sum::<u32>(), 7 * 24 * 60);

    let samples = history.links().of(&(parse("east"), parse("west")));
    assert!(samples[0].at() < days_ago(7).plus(HOUR_MILLIS));
    assert!((2_000..2_200).contains(&samples.len()), "{}", samples.len());

    let files = std::fs::read_dir(root.path()).unwrap().flatten();
    let bytes: u64 = files.map(|file| file.metadata().unwrap().len()).sum();
    assert!(bytes < 400_000, "{bytes}");
}

#[test]
fn time_without_the_server_is_not_recorded() {
    let root = tempfile::tempdir().unwrap();
    run_minute(&start(root.path(), START), START.plus(MINUTE_MILLIS));

    let restarted_at = START.plus(10 * MINUTE_MILLIS);
    let now = restarted_at.plus(MINUTE_MILLIS);
    let storage = start(root.path(), restarted_at);
    run_minute(&storage, now);

    let transfers = storage.history.transfers();
    let sum = transfers.sum(START, now, now);
    assert_eq!(sum.unrecorded_ms(&parse("east")), 9 * MINUTE_MILLIS);

    let gap = [START.plus(MINUTE_MILLIS), restarted_at];
    assert_eq!(transfers.gaps(START, now), [gap]);

    drop(transfers);
    storage.compact(now.plus(2 * DAY_MILLIS));
    assert_eq!(storage.history.transfers().gaps(START, now), [gap]);
}

/// The limit that the manual states, for names of a usual length.
#[test]
fn week_of_the_largest_clusterset_takes_less_than_300_megabytes() {
    let root = tempfile::tempdir().unwrap();
    let storage = start(root.path(), START);
    let now = START.plus(MINUTE_MILLIS);
    let cluster = |number: u32| parse(&format!("prod-eu-west-{number:03}"));

    let stats = TrafficStats {
        connections: 60_000,
        bytes_sent: 1_000_000_000,
        bytes_received: 1_000_000_000,
        latencies: Latencies::from_buckets([(120, 60_000)]),
        ..TrafficStats::default()
    };
    let link = LinkSample {
        reachable: true,
        round_trip_micros: Some([130_000; 3]),
        probes: 1_000_000,
        ..LinkSample::default()
    };

    for client in 0..100 {
        let service = |number| parse(&format!("team-payments/checkout-{number:03}"));
        let imports = (0..80).map(|it| ((service(it), Some(cluster(100))), stats.clone()));
        let mut report = Measurements::from(testing::measured_imports(imports));
        report.traffic.interval_ms = 60_000;
        report.links.insert(cluster(100), link.clone());
        storage.history.add(&cluster(client), &report, now);
    }
    storage.close_minute(now);

    let size_of = |prefix: &str| -> u64 {
        let files = std::fs::read_dir(root.path()).unwrap().flatten();
        let own = files.filter(|file| file.file_name().to_string_lossy().starts_with(prefix));
        own.map(|file| file.metadata().unwrap().len()).sum()
    };

    // The numbers of minutes, quarters and hours that stay on disk.
    let traffic = size_of("traffic-minutes") * (3 * 60 + 26 * 4 + 169);
    let transfers = size_of("transfers") * (2 * 60 + 23 * 4 + 144);
    let links = size_of("links") / 100 * 400_000;

    println!("traffic: {traffic} B, transfers: {transfers} B, links: {links} B");
    assert!(traffic > 0 && transfers > 0 && links > 0);
    assert!(traffic + transfers + links < 300_000_000);
}
