//! Time from a change at one API server until the Envoy and the ServiceImports of another cluster
//! have it.
//!
//! `west` exports and `east` imports, each with a kube-apiserver and an agent. `south` also exports
//! each service, with as many endpoints, so that every endpoint change in `west` changes the
//! weights in the Envoy of `east`. Gateways do not run, because they are not involved.
//!
//! - `endpoint`: an endpoint in `west` becomes ready or unready. The time ends when the Envoy of
//!   `east` has applied the new weight, by the `update_time` in its statistics.
//! - `export`: a ServiceExport is created in `west`. The time ends when pods in `east` can use the
//!   import: the ServiceImport is `Ready`, and its Service has the gateway as an endpoint.
//! - `burst`: many ServiceExports are created at the same time. The time ends when pods can use the
//!   last import. Meanwhile, a labeled Service in `east` fails over again and again.

pub(crate) mod agent;
mod burst;
mod clusterset;
mod envoy_view;
mod failover;
mod imports;
mod istiod;
pub(crate) mod services;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use multi_cluster_e2e_kube::{Kind, Objects};
use serde_json::json;

use self::clusterset::Clusterset;
use self::envoy_view::{EndpointCount, EnvoyView};
use self::imports::Imports;
use self::istiod::Debounce;
use self::services::{NAMESPACE, Service};
use crate::bench_result::BenchResult;
use crate::lab::interruptible;
use crate::samples::Samples;

/// Number of concurrent requests when many objects are written.
pub(crate) const CONCURRENCY: usize = 32;
/// Time without requests to the Envoy after a change, because a request costs the Envoy more than
/// the update. The Envoy records when it applied the update.
const QUIET_TIME: Duration = Duration::from_millis(25);
/// Maximum time of a measurement.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time of the setup, and of a burst.
const SETUP_TIMEOUT: Duration = Duration::from_secs(180);

/// What to measure.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of services that `west` exports before the measurement.
    pub services: usize,
    /// Total number of their endpoints.
    pub endpoints: usize,
    /// Number of endpoint changes, and of single exports.
    pub samples: usize,
    /// Number of exports that are created at the same time.
    pub burst: usize,
    /// Path of a `pilot-discovery` to compare with.
    pub istiod: Option<PathBuf>,
}

const ENDPOINT_CASE: &str = "endpoint";

/// Target for the p99 of exports, in milliseconds.
const TARGET_EXPORT: f64 = 250.0;

/// Measures all cases.
///
/// # Errors
/// If a program is missing, or the setup fails.
pub async fn measure(options: &Options) -> anyhow::Result<Vec<BenchResult>> {
    ensure!(
        options.services > 0 && options.samples > 0,
        "--services and --samples must be at least 1"
    );
    ensure!(
        options.endpoints >= 2 * options.services,
        "--endpoints must be at least two for each service"
    );

    let clusterset = Clusterset::start().await?;
    let measured = interruptible(run(&clusterset, options)).await;
    let measured = measured.map_err(|error| clusterset.with_logs(&error));
    clusterset.stop().await?;

    let results = measured?;
    let Some(program) = &options.istiod else {
        eprintln!(
            "skipped the comparison with istiod; set ISTIOD to the directory of pilot-discovery"
        );
        return Ok(results);
    };

    let services = services::services(options.services, options.endpoints);
    let peers = istiod::measure(program, &services, options.samples).await?;
    Ok(with_peers(results, &peers))
}

/// Adds a comparison with each configuration of istiod to the results for endpoints.
fn with_peers(results: Vec<BenchResult>, peers: &[(Debounce, Samples)]) -> Vec<BenchResult> {
    let compare = |result: BenchResult| -> Vec<BenchResult> {
        let percent = match result.metric {
            _ if result.case != ENDPOINT_CASE => return vec![result],
            "p50" => 50,
            "p99" => 99,
            _ => 100,
        };

        let compare_with = |(debounce, samples): &(Debounce, Samples)| {
            result
                .clone()
                .compared_with(debounce.peer(), samples.percentile_ms(percent))
        };
        peers.iter().map(compare_with).collect()
    };

    results.into_iter().flat_map(compare).collect()
}

async fn run(clusterset: &Clusterset, options: &Options) -> anyhow::Result<Vec<BenchResult>> {
    let services = services::services(options.services, options.endpoints);
    eprintln!(
        "writing {} services with {} endpoints",
        options.services, options.endpoints
    );
    clusterset.export_in_south(&services)?;
    create_services(&clusterset.west_objects, &services).await?;

    let imports = Imports::watch(clusterset.east.client("admin").await?);
    create_exports(clusterset, &services).await?;

    imports
        .wait_all_ready(
            services.iter().map(|service| service.name.as_str()),
            SETUP_TIMEOUT,
        )
        .await?;

    let envoy = EnvoyView::new(clusterset.envoy_admin(), EndpointCount::Listed)?;
    for service in &services {
        envoy
            .wait_applied(service, SETUP_TIMEOUT)
            .await
            .context("the Envoy of east is incomplete")?;
    }

    clusterset.wait_idle(SETUP_TIMEOUT).await?;
    eprintln!("measuring {} endpoint changes", options.samples);
    let mut results = measure_endpoints(clusterset, &envoy, services, options.samples).await?;
    eprintln!("measuring {} single exports", options.samples);
    results.extend(measure_exports(clusterset, &imports, options.samples).await?);

    if options.burst > 0 {
        eprintln!("measuring {} concurrent exports", options.burst);
        results.extend(burst::measure(clusterset, &imports, options.burst).await?);
    }

    Ok(results)
}

/// Creates Services and EndpointSlices in `west`.
pub(crate) async fn create_services(west: &Objects, services: &[Service]) -> anyhow::Result<()> {
    let write = |service: &Service| {
        let objects = [service.service(), service.slice()];
        let west = west.clone();
        async move {
            for object in objects {
                west.apply(object).await?;
            }
            anyhow::Ok(())
        }
    };

    stream::iter(services.iter().map(write))
        .buffer_unordered(CONCURRENCY)
        .try_collect()
        .await
}

async fn create_exports(clusterset: &Clusterset, services: &[Service]) -> anyhow::Result<()> {
    let write = |service: &Service| {
        let west = clusterset.west_objects.clone();
        let object = service.export();
        async move { west.apply(object).await.map(drop) }
    };

    stream::iter(services.iter().map(write))
        .buffer_unordered(CONCURRENCY)
        .try_collect()
        .await
}

async fn measure_endpoints(
    clusterset: &Clusterset,
    envoy: &EnvoyView,
    mut services: Vec<Service>,
    samples: usize,
) -> anyhow::Result<Vec<BenchResult>> {
    let (request_times, apply_times) =
        change_endpoints(&clusterset.west_objects, envoy, &mut services, samples).await?;
    let [p50, p99, max] = percentiles(ENDPOINT_CASE, &apply_times);
    let [write, ..] = percentiles("endpoint-write", &request_times);

    Ok(vec![p50, p99, max, write])
}

/// Changes one endpoint at a time. Returns the durations of the requests, and the times until the
/// Envoy has applied the changes.
async fn change_endpoints(
    west: &Objects,
    envoy: &EnvoyView,
    services: &mut [Service],
    samples: usize,
) -> anyhow::Result<(Samples, Samples)> {
    let mut request_times = Samples::default();
    let mut apply_times = Samples::default();
    let mut timeouts = 0u32;

    for index in 0..samples {
        let count = services.len();
        let service = services.get_mut(index % count).context("no services")?;
        service.toggle_endpoint();

        let start = Instant::now();
        let patch = json!({"endpoints": service.endpoints()});
        west.merge(
            Kind::ENDPOINT_SLICE,
            NAMESPACE,
            &service.slice_name(),
            patch,
        )
        .await?;

        request_times.add(start.elapsed());
        tokio::time::sleep(QUIET_TIME).await;
        let applied = envoy.wait_applied(service, TIMEOUT).await;
        timeouts += u32::from(applied.is_err());
        apply_times.add(applied.map_or(TIMEOUT, |at| at.saturating_duration_since(start)));
    }

    report_timeouts(timeouts);
    Ok((request_times, apply_times))
}

async fn measure_exports(
    clusterset: &Clusterset,
    imports: &Imports,
    samples: usize,
) -> anyhow::Result<Vec<BenchResult>> {
    let services = services::single_endpoint_services("single", samples);
    create_services(&clusterset.west_objects, &services).await?;

    let passes_before = clusterset.full_passes().await?;
    let mut times = Samples::default();
    let mut timeouts = 0u32;
    for service in &services {
        let start = Instant::now();
        create_exports(clusterset, std::slice::from_ref(service)).await?;
        let ready = imports.wait_ready(&service.name, TIMEOUT).await;
        timeouts += u32::from(ready.is_none());
        times.add(ready.map_or(TIMEOUT, |at| at.saturating_duration_since(start)));
    }

    report_timeouts(timeouts);
    let [p50, p99, max] = percentiles("export", &times);
    let passes = clusterset.full_passes().await? - passes_before;
    let passes = BenchResult {
        metric: "full-passes",
        unit: "",
        ours: passes,
        ..max.clone()
    };

    Ok(vec![
        p50,
        p99.with_target(TARGET_EXPORT),
        max,
        passes.with_target(0.0),
    ])
}

fn report_timeouts(timeouts: u32) {
    if timeouts > 0 {
        eprintln!(
            "{timeouts} measurements timed out and count as {} s",
            TIMEOUT.as_secs()
        );
    }
}

fn percentiles(case: &str, samples: &Samples) -> [BenchResult; 3] {
    [("p50", 50), ("p99", 99), ("max", 100)].map(|(metric, percent)| {
        let value = samples.percentile_ms(percent);
        BenchResult::lower_is_better(
            "propagation-kubernetes",
            case,
            metric,
            "ms",
            value,
            samples.count(),
        )
    })
}
