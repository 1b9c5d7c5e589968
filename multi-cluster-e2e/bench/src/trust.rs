//! Rate of issued certificates and duration of TLS handshakes, compared with the underlying
//! libraries alone.

mod handshake;
mod issue;

use std::time::{Duration, Instant};

use anyhow::ensure;

use crate::bench_result::BenchResult;
use crate::samples::Samples;

/// Target for certificates per second on one core.
const TARGET_ISSUED: f64 = 2_000.0;
/// Target for the duration of a handshake, as a ratio to rustls with its own verifiers.
const TARGET_HANDSHAKE: f64 = 1.1;

/// Issues `count` certificates and makes `count` handshakes.
///
/// # Errors
/// If a certificate cannot be issued, or a handshake fails.
pub fn measure(count: u32) -> anyhow::Result<Vec<BenchResult>> {
    ensure!(count > 0, "-n must be at least 1");
    let issuers = issue::Issuers::new()?;
    let (ours, rcgen) = compare(count, || issuers.isthmus().map(drop), || issuers.rcgen())?;
    let issued = per_second("issue", &ours, &rcgen, "rcgen").with_target(TARGET_ISSUED);
    let configs = handshake::Configs::new()?;
    let (ours, rustls) = compare(count, || configs.isthmus(), || configs.rustls())?;
    let handshake =
        micros("handshake", &ours, &rustls, "rustls").with_target_ratio(TARGET_HANDSHAKE);
    Ok(vec![issued, handshake])
}

/// Alternates between both, so that other load on the machine affects both.
fn compare(
    count: u32,
    ours: impl Fn() -> anyhow::Result<()>,
    theirs: impl Fn() -> anyhow::Result<()>,
) -> anyhow::Result<(Samples, Samples)> {
    let measure = |operation: &dyn Fn() -> anyhow::Result<()>| {
        let start = Instant::now();
        operation().map(|()| start.elapsed())
    };
    let mut our_times: Vec<Duration> = Vec::new();

    let mut their_times: Vec<Duration> = Vec::new();
    for _ in 0..count {
        our_times.push(measure(&ours)?);
        their_times.push(measure(&theirs)?);
    }

    Ok((
        our_times.into_iter().collect(),
        their_times.into_iter().collect(),
    ))
}

fn median(samples: &Samples) -> f64 {
    samples
        .percentile(50)
        .map_or(f64::NAN, |median| median.as_secs_f64())
}

fn per_second(case: &str, ours: &Samples, theirs: &Samples, peer: &str) -> BenchResult {
    let result = BenchResult::higher_is_better(
        "trust",
        case,
        "rate",
        "1/s",
        1.0 / median(ours),
        ours.count(),
    );
    result.compared_with(peer, 1.0 / median(theirs))
}

fn micros(case: &str, ours: &Samples, theirs: &Samples, peer: &str) -> BenchResult {
    let result =
        BenchResult::lower_is_better("trust", case, "p50", "us", 1e6 * median(ours), ours.count());
    result.compared_with(peer, 1e6 * median(theirs))
}
