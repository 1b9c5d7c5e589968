//! Throughput and latency on a long link with real packets and CUBIC, compared with direct TCP on
//! the same link.
//!
//! Each case has a new lab, so that it inherits no congestion window. The load needs little CPU
//! time, so only the gateway has to be a release build.

mod cases;
mod fleet;
mod http;
mod relays;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use clap::ValueEnum;
use futures::future::try_join_all;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::network::Quality;
use multi_cluster_e2e_lab::network::quality::{Bandwidth, Loss, delay};
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::PortChoice;
use multi_cluster_e2e_lab::render::manifests::{PodEntry, ServiceManifest};
use multi_cluster_e2e_lab::topology::SERVICE_PORT;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_lab::wan::LinkMode;

use self::cases::Case;
use self::http::{Client, HOST, SERVICE, Server};
use self::relays::RelayCase;
use crate::bench_result::BenchResult;
use crate::lab::interruptible;

const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// The link and the cases.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Round-trip time of the link.
    #[arg(long, value_name = "TIME", value_parser = delay, default_value = "80ms")]
    round_trip: Duration,
    /// Packet loss in each direction, for all cases [default: 0.1% in cases with several
    /// connections, otherwise 0%]
    #[arg(long, value_name = "PERCENT")]
    loss: Option<Loss>,
    /// Bandwidth of the link in each direction.
    #[arg(long, value_name = "RATE", default_value = "300mbit")]
    bandwidth: Bandwidth,
    /// Duration of a measurement in seconds, after a warm-up of 50 round trips. Loss is random, so
    /// longer is more exact.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Only these cases.
    #[arg(long, value_enum, value_delimiter = ',')]
    case: Vec<Case>,
    /// Measure relays and clusters behind NAT instead, which needs nft. Without a value: all of
    /// these cases.
    #[arg(long, value_name = "CASE", value_enum, value_delimiter = ',', num_args = 0.., conflicts_with_all = ["case", "loss"])]
    relays: Option<Vec<RelayCase>>,
    /// Numbers of clusters behind NAT in the case `fleet`.
    #[arg(long, value_delimiter = ',', default_values_t = [25, 50, 100, 200], requires = "relays", value_parser = clap::value_parser!(u16).range(2..=1_000))]
    clusters: Vec<u16>,
}

/// The addresses at which clients in east reach the server, by name: directly, through an Envoy,
/// and through the gateways.
type Paths = [(&'static str, SocketAddr); 3];

/// Measures each case directly, through an Envoy, and through two gateways.
///
/// # Errors
/// Without root or Envoy, or if a request fails.
pub async fn measure(options: &Options) -> anyhow::Result<Vec<BenchResult>> {
    let cases = if options.case.is_empty() {
        Case::value_variants()
    } else {
        &options.case
    };

    if cfg!(debug_assertions) {
        eprintln!("the results of `wan` are still valid if isthmus-gateway is a release build");
    }

    if let Some(cases) = &options.relays {
        return relays::measure(cases, options).await;
    }

    let mut results = Vec::new();
    for case in cases {
        let quality = Quality {
            round_trip: options.round_trip,
            loss: options
                .loss
                .map_or_else(|| case.default_loss().parse(), Ok)?,
            bandwidth: Some(options.bandwidth),
            ..Quality::default()
        };

        eprintln!("{}: {quality}", case.name());
        let spec = LabSpec {
            clusters: vec!["east".parse()?, "west".parse()?],
            wan: format!("east-west={quality}").parse()?,
            ..LabSpec::default()
        };

        results.extend(
            in_lab(spec, async |_, server, paths| {
                compare(*case, server, paths, options).await
            })
            .await?,
        );
    }

    Ok(results)
}

/// Runs `benchmark` in a new lab, in which west exports the server. Direct TCP takes the link from
/// east to the last cluster.
async fn in_lab(
    spec: LabSpec,
    benchmark: impl AsyncFnOnce(&Lab, &Server, &Paths) -> anyhow::Result<Vec<BenchResult>>,
) -> anyhow::Result<Vec<BenchResult>> {
    // The emulator has the same queue on all kernels.
    let spec = LabSpec {
        servers: 1,
        envoy: true,
        links: LinkMode::Emulator,
        ports: PortChoice::Random,
        ..spec
    };

    let lab = interruptible(Lab::temporary(spec)).await?;
    let measured = interruptible(async {
        let server = Server::start(lab.cluster("west")?.gateway.ip()).await?;
        benchmark(&lab, &server, &export(&lab, server.address).await?).await
    })
    .await;

    // A gateway would wait until the aborted transfers have drained.
    for cluster in &lab.topology().clusters {
        lab.stop(&cluster.gateway_name(), true).await?;
    }

    lab.down().await?;
    measured
}

async fn compare(
    case: Case,
    server: &Server,
    paths: &Paths,
    options: &Options,
) -> anyhow::Result<Vec<BenchResult>> {
    let runs = paths.iter().map(async |(path, address)| {
        let measured = case.measure(*address, server, options).await;
        anyhow::Ok((
            *path,
            measured.with_context(|| format!("{} failed on the path {path}", case.name()))?,
        ))
    });

    let mut measured = Vec::new();
    if case.loads_link() {
        for run in runs {
            measured.push(run.await?);
            // The link's queue empties.
            tokio::time::sleep(options.round_trip * 5).await;
        }
    } else {
        measured = try_join_all(runs).await?;
    }

    let ((_, direct), proxied) = measured.split_first().context("no path was measured")?;
    Ok(proxied
        .iter()
        .map(|(path, ours)| case.result(path, ours, direct))
        .collect())
}

/// Exports the server from west.
async fn export(lab: &Lab, server: SocketAddr) -> anyhow::Result<Paths> {
    let west = lab.cluster("west")?;
    let pod = PodEntry {
        name: format!("{SERVICE}-1"),
        address: server,
        ready: true,
    };

    lab.save_manifest("west", &ServiceManifest::exported(west, SERVICE, pod))?;
    let envoy = lab
        .cluster("east")?
        .envoy
        .as_ref()
        .context("east has no Envoy")?
        .outbound;

    let last = lab
        .topology()
        .clusters
        .last()
        .context("the lab has no clusters")?;

    let direct = SocketAddr::new(last.advertised_address().ip(), server.port());

    let call_all = async || {
        let vip = lab
            .dig("east", HOST, "A")
            .await?
            .addresses()
            .first()
            .copied();

        let vip = SocketAddr::new(vip.context("the service has no address")?, SERVICE_PORT);
        let paths = [("direct", direct), ("envoy", envoy), ("gateways", vip)];
        try_join_all(paths.map(async |(_, address)| Client::connect(address).await?.get(0).await))
            .await?;
        Ok(paths)
    };

    let check = || async { Ok(Condition::from_result(call_all().await)) };
    Ok(
        wait_until("the service to respond on all paths", READY_TIMEOUT, check)
            .await?
            .0,
    )
}
