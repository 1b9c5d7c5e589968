//! Time from a saved YAML file in `west` until clients in `east` receive a response from the new
//! service.
//!
//! Two clients send requests at the same time: one resolves the name and connects through the
//! gateways, the other uses the Envoy. A third measurement is the time until the Envoy has
//! acknowledged its new configuration. Each sample exports a new service, which stays exported, so
//! that later acknowledgements belong to the next sample.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::launch::start_backend;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::render::manifests::{PodEntry, ServiceManifest};
use multi_cluster_e2e_lab::samples::NAMESPACE;
use multi_cluster_e2e_lab::topology::LabCluster;

use crate::bench_result::BenchResult;
use crate::lab::interruptible;
use crate::probe::{self, AcknowledgedVersions, TIMEOUT};
use crate::samples::Samples;

/// Target for the p99, in milliseconds.
const TARGET_P99: f64 = 100.0;
/// Number of the pod in its cluster. The samples of the lab use lower ones.
const POD: u8 = 98;

#[derive(Debug, Default)]
struct Measured {
    gateway: Samples,
    envoy: Samples,
    acknowledged: Samples,
    timeouts: u32,
}

impl Measured {
    fn add_gateway(&mut self, response: Option<Duration>) {
        self.timeouts += u32::from(response.is_none());
        self.gateway.add(response.unwrap_or(TIMEOUT));
    }

    fn add_envoy(&mut self, response: Option<Duration>, acknowledged: Option<Duration>) {
        self.timeouts += u32::from(response.is_none()) + u32::from(acknowledged.is_none());
        self.envoy.add(response.unwrap_or(TIMEOUT));
        self.acknowledged.add(acknowledged.unwrap_or(TIMEOUT));
    }
}

/// Exports `samples` services one by one.
pub async fn measure(samples: u32) -> anyhow::Result<Vec<BenchResult>> {
    ensure!(samples > 0, "-n must be at least 1");
    let envoy = Binaries::envoy().is_ok();
    let lab = Lab::temporary(LabSpec {
        envoy,
        ports: PortChoice::Random,
        ..LabSpec::default()
    })
    .await?;

    let measured = interruptible(run(&lab, samples)).await;
    lab.down().await?;

    let measured = measured?;
    if measured.timeouts > 0 {
        eprintln!(
            "{} measurements timed out and count as {} s",
            measured.timeouts,
            TIMEOUT.as_secs()
        );
    }

    let mut results = results("gateway", &measured.gateway);
    if envoy {
        results.extend(self::results("envoy", &measured.envoy));
        results.extend(self::results("envoy-ack", &measured.acknowledged));
    } else {
        eprintln!("skipped the cases with Envoy, because Envoy is not installed; run `make envoy`");
    }

    Ok(results)
}

async fn run(lab: &Arc<Lab>, samples: u32) -> anyhow::Result<Measured> {
    let east = lab.cluster("east")?;
    let west = lab.cluster("west")?;
    let mut measured = Measured::default();
    let mut ports = Ports::new(PortChoice::Random);

    for number in 0..samples {
        let service = format!("p{number}");
        let host = format!("{service}.{NAMESPACE}.svc.clusterset.local");
        let address = ports.pick(LabCluster::pod_address(west.octet, POD), 0)?;
        let process = format!("west-{service}");
        start_backend(lab, &process, west, &service, &process, address)?;
        // The start of the backend is not part of the measurement.
        let backend_start = Instant::now();
        while tokio::net::TcpStream::connect(address).await.is_err() {
            ensure!(
                backend_start.elapsed() < TIMEOUT,
                "the backend {process} does not listen"
            );
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let pod = PodEntry {
            name: process.clone(),
            address,
            ready: true,
        };
        let manifest = ServiceManifest::exported(west, &service, pod);

        let before = match &east.envoy {
            Some(envoy) => Some((
                envoy.outbound,
                AcknowledgedVersions::get(lab.observer(), east).await?,
            )),
            None => None,
        };
        let start = Instant::now();
        lab.save_manifest("west", &manifest)?;
        let through_envoy = async {
            let (outbound, before) = before.as_ref()?;
            Some(tokio::join!(
                probe::response_at(*outbound, &host, &service, start),
                before.all_replaced(lab.observer(), east, start),
            ))
        };
        let (gateway, envoy) = tokio::join!(
            probe::response_by_name(east, &host, &service, start),
            through_envoy
        );
        measured.add_gateway(gateway);
        if let Some((response, acknowledged)) = envoy {
            measured.add_envoy(response, acknowledged);
        }
        lab.stop(&process, true).await?;
    }

    Ok(measured)
}

fn results(case: &str, samples: &Samples) -> Vec<BenchResult> {
    let result = |metric, percent| {
        let value = samples.percentile_ms(percent);
        BenchResult::lower_is_better("propagation", case, metric, "ms", value, samples.count())
    };

    vec![
        result("p50", 50),
        result("p99", 99).with_target(TARGET_P99),
        result("max", 100),
    ]
}
