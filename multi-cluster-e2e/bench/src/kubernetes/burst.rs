//! Many exports at once, and their effect on the failover of another service.

use std::time::Instant;

use anyhow::Context;

use super::clusterset::Clusterset;
use super::failover::{LabeledService, Times};
use super::imports::Imports;
use super::{SETUP_TIMEOUT, create_exports, create_services, services};
use crate::bench_result::BenchResult;
use crate::samples::{Samples, millis};

const BENCH: &str = "propagation-kubernetes";
/// Number of failovers before the burst.
const USUAL_FAILOVERS: usize = 10;
/// Target for the share of the imports that are usable at half time, in percent.
const TARGET_HALF_TIME: f64 = 50.0;
/// Target for the time of a failover during the burst, compared with the usual time.
const TARGET_FAILOVER: f64 = 2.0;

pub(super) async fn measure(
    clusterset: &Clusterset,
    imports: &Imports,
    count: usize,
) -> anyhow::Result<Vec<BenchResult>> {
    let services = services::single_endpoint_services("burst", count);
    create_services(&clusterset.west_objects, &services).await?;
    let mut labeled = LabeledService::create(clusterset).await?;
    clusterset.wait_idle(SETUP_TIMEOUT).await?;

    let mut usual = Times::default();
    for _ in 0..USUAL_FAILOVERS {
        labeled.fail_over(&mut usual).await?;
    }

    let start = Instant::now();
    let burst = async {
        create_exports(clusterset, &services).await?;
        let names = services.iter().map(|service| service.name.as_str());
        imports.wait_all_ready(names, SETUP_TIMEOUT).await
    };

    let mut burst = std::pin::pin!(futures::future::maybe_done(burst));
    let mut during = Times::default();
    let ready_at = loop {
        let mut failover = std::pin::pin!(labeled.fail_over(&mut during));
        tokio::select! {
            result = &mut failover => result?,
            () = &mut burst => failover.await?,
        }

        if let Some(ready_at) = burst.as_mut().take_output() {
            break ready_at?;
        }
    };

    let duration = *ready_at.iter().max().context("the burst is empty")? - start;
    let early = ready_at.iter().filter(|at| **at <= start + duration / 2);
    let half_time = 100.0 * early.count() as f64 / count as f64;

    let count = count as u64;
    let settled =
        BenchResult::lower_is_better(BENCH, "burst", "settled", "ms", millis(duration), count);
    let half_time =
        BenchResult::higher_is_better(BENCH, "burst", "at-half-time", "%", half_time, count);
    let failover = compare("failover in a burst", &during.failover, &usual.failover);

    Ok(vec![
        settled,
        half_time.with_target(TARGET_HALF_TIME),
        failover.with_target_ratio(TARGET_FAILOVER),
        compare("write in a burst", &during.write, &usual.write),
    ])
}

fn compare(case: &str, during: &Samples, usual: &Samples) -> BenchResult {
    let median = during.percentile_ms(50);
    BenchResult::lower_is_better(BENCH, case, "p50", "ms", median, during.count())
        .compared_with("usual", usual.percentile_ms(50))
}
