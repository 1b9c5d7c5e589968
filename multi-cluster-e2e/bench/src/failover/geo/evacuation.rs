//! The predicted load of a drain, and the abort of a drain that causes errors.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::client::proxy::Proxy;
use multi_cluster_e2e_lab::deployment::Deployment;
use multi_cluster_e2e_lab::lab::Lab;
use serde::Deserialize;
use tokio::time::sleep;

use super::{BENCH, count_answered_by, due_since, isthmus, run_isthmus, time_results};
use crate::bench_result::BenchResult;
use crate::samples::Samples;

/// The clients and their requests per second.
const CLIENTS: [(&str, Proxy, u32); 2] =
    [("east", Proxy::Gateway, 150), ("south", Proxy::Envoy, 40)];
/// Without a capacity, the servers predict from the calls of the last minute.
const HISTORY: Duration = Duration::from_secs(65);
const MEASURED: Duration = Duration::from_secs(15);
const MAX_DEVIATION_PERCENT: f64 = 10.0;

const ABORT_TRIALS: u32 = 3;
/// Time without errors before a drain. It is no multiple of the report interval, so the trials
/// start at different phases.
const BASELINE: Duration = Duration::from_secs(7);
const ABORT_TARGET: Duration = Duration::from_secs(15);

#[derive(Debug, Deserialize)]
struct Simulation {
    load: Vec<PredictedLoad>,
}

#[derive(Debug, Deserialize)]
struct PredictedLoad {
    cluster: String,
    calls_per_second_after: Option<f64>,
}

/// Drains `east`, whose clients then use `west` and `south` by weight. The service declares no
/// capacity.
pub(super) async fn measure_prediction(lab: &Lab) -> anyhow::Result<Vec<BenchResult>> {
    lab.save_failover_policy("east", "shop", "weights: {west: 2, south: 1}")?;
    for cluster in ["east", "west", "south"] {
        Deployment::new(lab, cluster, "shop")?.add_pod().await?;
    }
    let mut loads = Vec::new();
    for (cluster, proxy, rate) in CLIENTS {
        loads.push(proxy.client(lab, cluster, "shop").await?.start_load(rate)?);
    }
    sleep(HISTORY).await;
    let simulation: Simulation =
        serde_json::from_slice(&isthmus(lab, "failover simulate drained(east)").await?)?;
    isthmus(lab, "drain east --over 1s").await?;
    // The last step needs a round trip to reach the proxies.
    let start = Instant::now() + Duration::from_secs(1);
    tokio::time::sleep_until((start + MEASURED).into()).await;
    let mut records = Vec::new();
    for load in loads {
        records.extend(due_since(load.stop().await, start));
    }
    records.retain(|record| record.started < start + MEASURED);

    let mut results = Vec::new();
    for cluster in ["west", "south"] {
        let load = simulation.load.iter().find(|load| load.cluster == cluster);
        let predicted = load.and_then(|load| load.calls_per_second_after);
        let predicted = predicted
            .with_context(|| format!("no load is predicted for {cluster}: {simulation:?}"))?;
        let measured = count_answered_by(&records, Some(cluster)) / MEASURED.as_secs_f64();

        let result = |metric, unit, value| {
            BenchResult::lower_is_better(
                BENCH,
                format!("simulate/{cluster}"),
                metric,
                unit,
                value,
                records.len() as u64,
            )
        };

        let deviation = 100.0 * (predicted - measured).abs() / measured;
        results.push(result("predicted", "1/s", predicted).compared_with("measured", measured));
        results.push(result("deviation", "%", deviation).with_target(MAX_DEVIATION_PERCENT));
    }
    Ok(results)
}

/// Drains a service of `east` over 20 s, while half of the responses of `west` are errors. The time
/// is that of the whole command, so it includes the time before the first error.
pub(super) async fn measure_abort(lab: &Lab) -> anyhow::Result<Vec<BenchResult>> {
    let mut times = Samples::default();
    for trial in 1..=ABORT_TRIALS {
        // A new service has no earlier errors and no ejected endpoints.
        let service = format!("shop-{trial}");
        Deployment::new(lab, "east", &service)?.add_pod().await?;
        Deployment::new(lab, "west", &service)?
            .with_failures(50)
            .add_pod()
            .await?;

        let load = Proxy::Envoy
            .client(lab, "east", &service)
            .await?
            .start_load(100)?;
        sleep(BASELINE).await;

        let start = Instant::now();
        let line = format!("drain east --service demo/{service} --over 20s --abort-on-errors 1%");
        let output = run_isthmus(lab, &line).await?;
        let time = start.elapsed();
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(
            !output.status.success() && stderr.contains("aborted"),
            "the drain was not aborted: {stderr}"
        );

        let errors = count_answered_by(&load.stop().await, None);
        eprintln!(
            "abort {trial}/{ABORT_TRIALS}: after {} ms and {errors} errors",
            time.as_millis()
        );
        times.add(time);
    }

    Ok(time_results("drain/abort", &times, ABORT_TARGET).into())
}
