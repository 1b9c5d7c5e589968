//! Load in `east` below and above its capacity. `west` has the same capacity.
//!
//! Each run has new services, one for each proxy, and loads both at the same time. The p99 is of
//! the successful requests.

use std::time::{Duration, Instant};

use anyhow::Context;
use futures::future::join_all;
use multi_cluster_e2e_lab::client::journal::{RequestJournal, RequestRecord};
use multi_cluster_e2e_lab::client::proxy::Proxy;
use multi_cluster_e2e_lab::deployment::Deployment;
use multi_cluster_e2e_lab::lab::Lab;
use tokio::time::sleep;

use super::{BENCH, ROUND_TRIP, count_answered_by, due_since};
use crate::bench_result::BenchResult;
use crate::samples::{Samples, millis};

/// Requests per second that a cluster can take, so that a rate is also a percentage of the
/// capacity.
const CAPACITY: u32 = 100;
const WORKERS: u32 = 5;
const SERVICE_TIME: Duration = Duration::from_millis(50);
const LOW_RATE: u32 = 78;
const HIGH_RATE: u32 = 150;
/// The percentages for `east` among which the best static weights are chosen. At 67, `east` is
/// overloaded.
const STATIC_WEIGHTS: [u32; 3] = [50, 57, 63];
/// Idle time before a run, in which the proxies get the new services.
const IDLE: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy)]
enum Routing {
    SpillOver,
    /// The service declares no capacity.
    LocalOnly,
    /// A FailoverPolicy keeps this percentage in `east`.
    Weights(u32),
}

/// One load, from idle.
#[derive(Debug)]
struct Run {
    name: String,
    routing: Routing,
    rate: u32,
    /// The requests of this time are not counted.
    skipped_seconds: u64,
    measured_seconds: u64,
}

/// The counted requests of a run through one proxy.
#[derive(Debug, Clone, PartialEq)]
struct Outcome {
    case: String,
    requests: u64,
    errors: f64,
    p99_ms: f64,
    remote_percent: f64,
    /// The median of the requests that `west` answered.
    remote_p50_ms: f64,
}

pub(super) async fn measure(lab: &Lab) -> anyhow::Result<Vec<BenchResult>> {
    let run = |name: &str, routing, rate, skipped_seconds, measured_seconds| {
        Run {
            name: name.to_owned(),
            routing,
            rate,
            skipped_seconds,
            measured_seconds,
        }
        .measure(lab)
    };

    let low = run("load-78", Routing::SpillOver, LOW_RATE, 0, 15).await?;
    let spill = run("spill-150", Routing::SpillOver, HIGH_RATE, 10, 15).await?;

    // No connection to `west` has to open, and the queue is full after two seconds.
    let local = run("no-spill-150", Routing::LocalOnly, HIGH_RATE, 2, 6).await?;
    let mut weighted: [Vec<Outcome>; 2] = Default::default();

    for percent in STATIC_WEIGHTS {
        let name = format!("weights-{percent}-{}", 100 - percent);
        let outcomes = run(&name, Routing::Weights(percent), HIGH_RATE, 10, 6).await?;
        weighted
            .iter_mut()
            .zip(outcomes)
            .for_each(|(all, outcome)| all.push(outcome));
    }

    let mut results = Vec::new();
    for (((low, spill), local), weighted) in low.iter().zip(&spill).zip(&local).zip(&weighted) {
        let best = best(weighted).context("no static weights were measured")?;
        let [errors, p99, remote] = spill.results();
        let p99 = p99.with_target(millis(SERVICE_TIME + 2 * ROUND_TRIP));

        results.extend([
            errors.with_target(0.0),
            p99.compared_with("best static weights", best.p99_ms),
            remote,
            spill.result("remote_p50", "ms", spill.remote_p50_ms),
        ]);

        results.extend(local.results());
        results.extend(best.results());
        let [errors, _, remote] = low.results();
        results.extend([errors.with_target(0.0), remote.with_target(0.0)]);
    }

    Ok(results)
}

/// The outcome with the fewest errors, and among these with the lowest p99.
fn best(outcomes: &[Outcome]) -> Option<&Outcome> {
    outcomes.iter().min_by(|a, b| {
        a.errors
            .total_cmp(&b.errors)
            .then(a.p99_ms.total_cmp(&b.p99_ms))
    })
}

impl Run {
    /// Returns an outcome for each of [`Proxy::ALL`].
    async fn measure(self, lab: &Lab) -> anyhow::Result<Vec<Outcome>> {
        let mut clients = Vec::new();
        for proxy in Proxy::ALL {
            let service = format!("{proxy}-{}", self.name);
            self.deploy(lab, &service).await?;
            clients.push(proxy.client(lab, "east", &service).await?);
        }

        sleep(IDLE).await;

        let start = Instant::now() + Duration::from_secs(self.skipped_seconds);
        let loads = clients
            .iter()
            .map(|client| client.start_load(self.rate))
            .collect::<Result<Vec<_>, _>>()?;
        sleep(Duration::from_secs(
            self.skipped_seconds + self.measured_seconds,
        ))
        .await;

        let mut outcomes = Vec::new();
        for (proxy, records) in Proxy::ALL
            .into_iter()
            .zip(join_all(loads.into_iter().map(RequestJournal::stop)).await)
        {
            let last_error = records
                .iter()
                .filter(|it| it.failures > 0)
                .map(|it| it.started)
                .max();

            let first = records.iter().map(|record| record.started).min();
            let outcome =
                Outcome::new(format!("{proxy}/{}", self.name), &due_since(records, start));
            eprintln!(
                "{outcome:?}, last error after {:?}",
                last_error.zip(first).map(|(last, first)| last - first)
            );
            outcomes.push(outcome);
        }

        Ok(outcomes)
    }

    async fn deploy(&self, lab: &Lab, service: &str) -> anyhow::Result<()> {
        if let Routing::Weights(percent) = self.routing {
            lab.save_failover_policy(
                "east",
                service,
                &format!("weights: {{east: {percent}, west: {}}}", 100 - percent),
            )?;
        }

        for cluster in ["east", "west"] {
            let mut deployment =
                Deployment::new(lab, cluster, service)?.with_workers(WORKERS, SERVICE_TIME);
            if matches!(self.routing, Routing::SpillOver) {
                deployment = deployment.with_capacity(CAPACITY);
            }
            deployment.add_pod().await?;
        }

        Ok(())
    }
}

impl Outcome {
    fn new(case: String, records: &[RequestRecord]) -> Self {
        let times = |is_counted: fn(&str) -> bool| -> Samples {
            let counted = records
                .iter()
                .filter(|it| it.answered_by.as_deref().is_some_and(is_counted));
            counted
                .map(|record| record.ended - record.started)
                .collect()
        };

        Self {
            case,
            requests: records.len() as u64,
            errors: count_answered_by(records, None),
            p99_ms: times(|_| true).percentile_ms(99),
            remote_p50_ms: times(|cluster| cluster == "west").percentile_ms(50),
            remote_percent: 100.0 * count_answered_by(records, Some("west")) / records.len() as f64,
        }
    }

    fn results(&self) -> [BenchResult; 3] {
        [
            ("errors", "calls", self.errors),
            ("p99", "ms", self.p99_ms),
            ("remote", "%", self.remote_percent),
        ]
        .map(|(metric, unit, value)| self.result(metric, unit, value))
    }

    fn result(&self, metric: &'static str, unit: &'static str, value: f64) -> BenchResult {
        BenchResult::lower_is_better(BENCH, &self.case, metric, unit, value, self.requests)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fast_errors_improve_neither_the_p99_nor_the_rank() {
        let started = Instant::now();
        let record = |millis, cluster: Option<&str>| RequestRecord {
            client: 0,
            started,
            ended: started + Duration::from_millis(millis),
            failures: cluster.is_none().into(),
            last_error: None,
            answered_by: cluster.map(str::to_owned),
        };

        let failing = Outcome::new(
            "failing".to_owned(),
            &[record(1, None), record(50, Some("east"))],
        );

        let slow = Outcome::new(
            "slow".to_owned(),
            &[record(50, Some("east")), record(130, Some("west"))],
        );

        assert_eq!(
            failing.results().map(|result| result.ours),
            [1.0, 50.0, 0.0]
        );
        assert_eq!(slow.results().map(|result| result.ours), [0.0, 130.0, 50.0]);
        assert_eq!(best(&[failing, slow.clone()]), Some(&slow));
    }
}
