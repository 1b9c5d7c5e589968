//! Replicated writes to three servers, compared with etcd on the same disk.
//!
//! Each writer has its own connection to one server, and writes its own value repeatedly. In
//! Isthmus a write is a published export, over mTLS; in etcd a `Put`, over plain TCP. Both flush to
//! disk before they acknowledge a write.
//!
//! Another case has one writer and many watchers: each write waits until all watchers have received
//! the last one. In the last case a follower of Isthmus is killed during the writes to the other
//! servers.

mod cluster;
mod etcd;
mod fanout;
mod isthmus;
mod load;

use std::time::Duration;

use anyhow::ensure;

use self::fanout::FanOut;
use self::load::Load;
use crate::bench_result::BenchResult;
use crate::samples::Samples;

/// What to measure.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of concurrent writers; each number is a case.
    pub writers: Vec<usize>,
    /// Size of each value in bytes.
    pub bytes: usize,
    /// Number of watchers for one writer; 0 skips this case.
    pub watchers: usize,
    /// Duration of each case.
    pub time: Duration,
}

/// Measurements of one program.
struct Measured {
    /// One for each number of writers.
    loads: Vec<Load>,
    fan_out: Option<FanOut>,
    follower_killed: Option<FollowerKilled>,
}

/// Durations of writes before and after a follower is killed.
struct FollowerKilled {
    writers: usize,
    before: Samples,
    after: Samples,
}

/// Target ratio to etcd for the rate and the p99, from [`TARGET_FROM`] writers on.
const TARGET: f64 = 1.0;
const TARGET_FROM: usize = 16;

/// Target for the slowest write after a follower is killed, as a multiple of the p99 before.
const TARGET_FOLLOWER_KILLED: f64 = 2.0;

/// Measures all cases with Isthmus, then with etcd.
///
/// # Errors
/// If a program is missing, or a write fails.
pub async fn measure(options: &Options) -> anyhow::Result<Vec<BenchResult>> {
    ensure!(
        options.writers.iter().all(|count| *count > 0),
        "--writers must be at least 1"
    );

    let ours = isthmus::measure(options).await?;
    let theirs = etcd::measure(options).await?;
    let cases = options
        .writers
        .iter()
        .zip(ours.loads.iter().zip(&theirs.loads));
    let mut results: Vec<BenchResult> = cases
        .flat_map(|(writers, (ours, theirs))| load_results(*writers, ours, theirs))
        .collect();

    if let (Some(ours), Some(theirs)) = (&ours.fan_out, &theirs.fan_out) {
        results.extend(fan_out_results(options.watchers, ours, theirs));
    }

    results.extend(
        ours.follower_killed
            .iter()
            .flat_map(follower_killed_results),
    );
    Ok(results)
}

fn fan_out_results(watchers: usize, ours: &FanOut, theirs: &FanOut) -> Vec<BenchResult> {
    let result = |metric, percent, ours: &Samples, theirs: &Samples| {
        BenchResult::lower_is_better(
            "raft",
            format!("{watchers} watchers"),
            metric,
            "ms",
            ours.percentile_ms(percent),
            ours.count(),
        )
        .compared_with("etcd", theirs.percentile_ms(percent))
    };

    vec![
        result("seen p50", 50, &ours.each, &theirs.each),
        result("seen p99", 99, &ours.each, &theirs.each),
        result("seen by all p50", 50, &ours.last, &theirs.last),
        result("seen by all p99", 99, &ours.last, &theirs.last),
    ]
}

fn follower_killed_results(durations: &FollowerKilled) -> [BenchResult; 3] {
    let case = format!("{} writers", durations.writers);
    let before = durations.before.percentile_ms(99);

    let result = |metric, value, count| {
        BenchResult::lower_is_better(
            "raft",
            format!("{case}, a follower dies"),
            metric,
            "ms",
            value,
            count,
        )
    };

    [
        result("p99 before", before, durations.before.count()),
        result(
            "max before",
            durations.before.percentile_ms(100),
            durations.before.count(),
        ),
        result(
            "max after",
            durations.after.percentile_ms(100),
            durations.after.count(),
        )
        .with_target(TARGET_FOLLOWER_KILLED * before),
    ]
}

fn load_results(writers: usize, ours: &Load, theirs: &Load) -> Vec<BenchResult> {
    let case = format!("{writers} writers");
    let add_target = |result: BenchResult| {
        if writers >= TARGET_FROM {
            result.with_target_ratio(TARGET)
        } else {
            result
        }
    };

    let count = ours.samples.count();
    let rate =
        BenchResult::higher_is_better("raft", case.clone(), "writes", "1/s", ours.rate(), count);

    let latency = |metric, percent| {
        BenchResult::lower_is_better(
            "raft",
            case.clone(),
            metric,
            "ms",
            ours.samples.percentile_ms(percent),
            count,
        )
        .compared_with("etcd", theirs.samples.percentile_ms(percent))
    };

    vec![
        add_target(rate.compared_with("etcd", theirs.rate())),
        latency("p50", 50),
        add_target(latency("p99", 99)),
    ]
}
