//! Failover time and failed requests when one of two clusters fails, hangs or is drained under
//! load.
//!
//! Half of the clients make up to five attempts for each request, the others only one, with a
//! timeout of three seconds each. Failover is complete when the last request that had a failed
//! attempt or was slow has finished. Requests have moved when the last of these was sent. Proxies
//! restart before each trial, because they remember earlier failures.

pub mod geo;
mod lab;
mod trial;

use std::time::Duration;

use anyhow::ensure;
use clap::ValueEnum;
use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::client::proxy::Proxy;

use self::lab::FailoverLab;
pub use self::trial::Fault;
use self::trial::Trial;
use crate::bench_result::BenchResult;
use crate::lab::interruptible;
use crate::samples::{Samples, millis};

/// Requests that take longer than this are affected by the fault.
const SLOW: Duration = Duration::from_millis(100);

/// Runs `trials` trials of each of these faults, or of all if there are none, with `rate` requests
/// per second.
pub async fn measure(trials: u32, rate: u32, faults: &[Fault]) -> anyhow::Result<Vec<BenchResult>> {
    ensure!(trials > 0, "-n must be at least 1");
    ensure!(
        rate >= 50,
        "--rate must be at least 50, so that requests detect the fault soon enough"
    );

    let envoy = Binaries::envoy().is_ok();
    let lab = FailoverLab::start(envoy, rate).await?;
    let results = interruptible(run(
        &lab,
        trials,
        if faults.is_empty() {
            Fault::value_variants()
        } else {
            faults
        },
    ))
    .await;

    lab.lab.down().await?;
    if !envoy {
        eprintln!("skipped the cases with Envoy, because Envoy is not installed; run `make envoy`");
    }

    results
}

async fn run(lab: &FailoverLab, trials: u32, faults: &[Fault]) -> anyhow::Result<Vec<BenchResult>> {
    let mut results = Vec::new();
    let proxies = if lab.envoy {
        &[Proxy::Gateway, Proxy::Envoy][..]
    } else {
        &[Proxy::Gateway]
    };

    for proxy in proxies {
        for &fault in faults {
            let mut finished = Vec::new();
            for number in 1..=trials {
                let trial = trial::run(lab, *proxy, fault).await?;
                eprintln!("{proxy} {fault} {number}/{trials}: {trial}");
                finished.push(trial);
            }
            results.extend(self::results(*proxy, fault, &finished));
        }
    }

    Ok(results)
}

fn results(proxy: Proxy, fault: Fault, trials: &[Trial]) -> Vec<BenchResult> {
    let case = &format!("{proxy}/{fault}");

    let mut results = Vec::new();
    if let Some(target) = fault.target() {
        let times: Samples = trials.iter().map(|trial| trial.failover_time).collect();
        let result = |metric, percent| {
            let value = times.percentile_ms(percent);
            BenchResult::lower_is_better("failover", case, metric, "ms", value, times.count())
        };
        let p99 = result("p99", 99).with_target(millis(target));
        let moves: Samples = trials.iter().map(|trial| trial.move_time).collect();

        let moved = BenchResult::lower_is_better(
            "failover",
            case,
            "moved-max",
            "ms",
            moves.percentile_ms(100),
            moves.count(),
        );
        results.extend([result("p50", 50), p99, result("max", 100)]);

        // A gateway selects a target only for new connections, and the clients keep theirs.
        if proxy == Proxy::Envoy {
            results.push(moved.with_target(millis(target)));
        }
    }

    let count = |metric, of: fn(&Trial) -> u32| {
        let sum = trials.iter().map(of).map(f64::from).sum();
        BenchResult::lower_is_better("failover", case, metric, "calls", sum, trials.len() as u64)
    };

    let later = count("lost-later", |trial| trial.failed_later);
    results.extend([
        count("lost-retry", |trial| trial.failed_with_retries).with_target(0.0),
        // No target: the target may have processed these requests, so proxies must not repeat them.
        count("in-flight", |trial| trial.failed_in_flight),
        // Connections to a suspended gateway are used until the gateway is detected as unreachable.
        if fault == Fault::GatewaySuspended {
            later
        } else {
            later.with_target(0.0)
        },
    ]);

    results
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_have_the_targets_of_the_fault() {
        let trial = |failover_ms| Trial {
            failover_time: Duration::from_millis(failover_ms),
            move_time: Duration::from_millis(failover_ms / 2),
            failed_with_retries: 0,
            failed_in_flight: 2,
            failed_later: 1,
        };

        let results = results(
            Proxy::Envoy,
            Fault::GatewayKilled,
            &[trial(100), trial(300)],
        );

        let values: Vec<_> = results
            .iter()
            .map(|result| (result.metric, result.ours, result.met))
            .collect();

        let expected = [
            ("p50", 100.0, None),
            ("p99", 300.0, Some(false)),
            ("max", 300.0, None),
            ("moved-max", 150.0, Some(true)),
            ("lost-retry", 0.0, Some(true)),
            ("in-flight", 4.0, None),
            ("lost-later", 2.0, Some(false)),
        ];

        assert_eq!(values, expected);
        assert_eq!(
            self::results(Proxy::Gateway, Fault::Drained, &[trial(0)]).len(),
            3
        );
    }
}
