//! Spill-over, evacuation and global DNS, with a round trip of 80 ms between all clusters and to
//! the servers.
//!
//! Each part has its own lab. All loads are open loops with a new connection for each request, and
//! the time of a request counts from when it was due.

mod dns;
mod evacuation;
mod spill_over;

use std::process::Output;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use multi_cluster_e2e_lab::client::journal::RequestRecord;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::PortChoice;
use tokio::process::Command;

use crate::bench_result::BenchResult;
use crate::lab::interruptible;
use crate::samples::Samples;

const BENCH: &str = "failover";
const ROUND_TRIP: Duration = Duration::from_millis(80);

/// A part of the benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// Errors and latency at 150 % of the local capacity, and the requests that leave at 78 %.
    Spill,
    /// The load that `isthmus failover simulate` predicts for a drain, compared with the measured
    /// load.
    Simulate,
    /// Time until a drain that causes errors is aborted.
    Abort,
    /// Time until the authoritative DNS answers change.
    Dns,
}

/// Runs these parts, or all if there are none.
pub async fn measure(parts: &[Part]) -> anyhow::Result<Vec<BenchResult>> {
    let mut results = Vec::new();
    for &part in if parts.is_empty() {
        Part::value_variants()
    } else {
        parts
    } {
        let lab = Lab::temporary(part.lab_spec()?).await?;
        let measured = interruptible(part.run(&lab)).await;
        lab.down().await?;
        results.extend(measured?);
    }

    Ok(results)
}

impl Part {
    fn lab_spec(self) -> anyhow::Result<LabSpec> {
        let clusters = if self == Self::Simulate {
            &["east", "west", "south"][..]
        } else {
            &["east", "west"]
        };

        let mut links = Vec::new();
        for (index, one) in clusters.iter().enumerate() {
            let others = clusters.iter().skip(index + 1).chain(&["servers"]);
            links.extend(others.map(|other| format!("{one}-{other}={}ms", ROUND_TRIP.as_millis())));
        }

        Ok(LabSpec {
            clusters: clusters
                .iter()
                .map(|id| id.parse())
                .collect::<Result<_, _>>()?,
            envoy: self != Self::Dns,
            global_dns: self == Self::Dns,
            samples: false,
            wan: links.join(",").parse()?,
            ports: PortChoice::Random,
            ..LabSpec::default()
        })
    }

    async fn run(self, lab: &Lab) -> anyhow::Result<Vec<BenchResult>> {
        match self {
            Self::Spill => spill_over::measure(lab).await,
            Self::Simulate => evacuation::measure_prediction(lab).await,
            Self::Abort => evacuation::measure_abort(lab).await,
            Self::Dns => dns::measure(lab).await,
        }
    }
}

/// Runs a command line of `isthmus` as the operator of the lab.
async fn run_isthmus(lab: &Lab, line: &str) -> anyhow::Result<Output> {
    let servers = Vec::from_iter(
        lab.topology()
            .api_addresses()
            .iter()
            .map(ToString::to_string),
    )
    .join(",");

    let mut command = Command::new(lab.binaries().program("isthmus")?);
    command
        .args(["-o", "json", "--servers", &servers, "--identity"])
        .arg(lab.layout().admin());

    Ok(command
        .args(line.split(' '))
        .kill_on_drop(true)
        .output()
        .await?)
}

/// Like [`run_isthmus`], for a command that must succeed. Returns its standard output.
async fn isthmus(lab: &Lab, line: &str) -> anyhow::Result<Vec<u8>> {
    let output = run_isthmus(lab, line).await?;
    anyhow::ensure!(
        output.status.success(),
        "isthmus {line}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(output.stdout)
}

/// The requests that were due at or after `start`.
fn due_since(mut records: Vec<RequestRecord>, start: Instant) -> Vec<RequestRecord> {
    records.retain(|record| record.started >= start);
    records
}

/// The number of requests to which `cluster` responded; with `None`, of those that failed.
fn count_answered_by(records: &[RequestRecord], cluster: Option<&str>) -> f64 {
    records
        .iter()
        .filter(|record| record.answered_by.as_deref() == cluster)
        .count() as f64
}

/// The median and the maximum of some times, with a target for the maximum.
fn time_results(case: &str, times: &Samples, target: Duration) -> [BenchResult; 2] {
    let result = |metric, percent| {
        BenchResult::lower_is_better(
            BENCH,
            case,
            metric,
            "ms",
            times.percentile_ms(percent),
            times.count(),
        )
    };

    [
        result("p50", 50),
        result("max", 100).with_target(crate::samples::millis(target)),
    ]
}
