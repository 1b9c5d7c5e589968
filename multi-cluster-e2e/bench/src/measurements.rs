//! How fast and how exactly the servers' figures and problems follow what links and clients do.
//!
//! Each case has a new lab. Clients in `east` call `web`, which `west` exports, and `shop`, which
//! the more distant `south` exports too.

mod cases;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use clap::ValueEnum;
use multi_cluster_e2e_lab::client::caller::Caller;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::launch::add_exporter;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::PortChoice;
use multi_cluster_e2e_lab::wan::{LinkChange, LinkMode, QualityChange};
use serde_json::Value;

use self::cases::Case;
use crate::bench_result::BenchResult;
use crate::lab::interruptible;

const TIMEOUT: Duration = Duration::from_secs(180);
/// The links have a baseline after this time.
const CALM: Duration = Duration::from_secs(30);

/// The cases and their sizes.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Only these cases.
    #[arg(long, value_enum, value_delimiter = ',')]
    case: Vec<Case>,
    /// Number of clusters in the case `idle`.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(3..=10))]
    clusters: u8,
    /// Duration of the case `noise`.
    #[arg(long, default_value_t = 600)]
    seconds: u64,
}

/// A lab with its clients.
struct Clusterset {
    lab: Arc<Lab>,
    web: Caller,
    shop: Caller,
}

/// Runs the cases, one after the other.
pub async fn measure(options: &Options) -> anyhow::Result<Vec<BenchResult>> {
    let mut results = Vec::new();
    for case in Case::value_variants() {
        if !options.case.is_empty() && !options.case.contains(case) {
            continue;
        }

        let lab = start_lab(if *case == Case::Idle {
            options.clusters
        } else {
            3
        })
        .await?;
        let measured = interruptible(async {
            let clusterset = Clusterset::start(&lab).await?;
            case.measure(clusterset, options).await
        })
        .await;

        lab.down().await?;
        results.extend(measured?);
    }
    Ok(results)
}

async fn start_lab(clusters: u8) -> anyhow::Result<Arc<Lab>> {
    let named = ["east", "west", "south"].map(str::to_owned);
    let names = named
        .into_iter()
        .chain((3..clusters).map(|n| format!("c{n}")));

    Lab::temporary(LabSpec {
        servers: 1,
        clusters: names.map(|name| name.parse()).collect::<Result<_, _>>()?,
        wan: "east-west=30ms,east-south=150ms,west-south=60ms".parse()?,
        links: LinkMode::detect(),
        // The first calls to the samples would put all links in use.
        samples: false,
        ports: PortChoice::Random,
        ..LabSpec::default()
    })
    .await
}

impl Clusterset {
    async fn start(lab: &Arc<Lab>) -> anyhow::Result<Self> {
        for (cluster, service) in [("west", "web"), ("west", "shop"), ("south", "shop")] {
            add_exporter(lab, cluster, service)?;
        }

        let web = Caller::start(lab, "east", "web");
        let shop = Caller::start(lab, "east", "shop");
        time_until(async || Ok(web.is_served_by("west") && shop.is_served_by("west"))).await?;
        tokio::time::sleep(CALM).await;

        Ok(Self {
            lab: Arc::clone(lab),
            web,
            shop,
        })
    }
}

/// The seconds until `condition` holds.
async fn time_until(condition: impl AsyncFn() -> anyhow::Result<bool>) -> anyhow::Result<f64> {
    let started = Instant::now();
    while !condition().await? {
        ensure!(started.elapsed() < TIMEOUT, "timed out");
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
    Ok(started.elapsed().as_secs_f64())
}

fn set_round_trip(lab: &Lab, ends: [&str; 2], millis: u32, jitter_ms: u32) -> anyhow::Result<()> {
    let change = QualityChange {
        delay: Some(Duration::from_millis(millis.into())),
        jitter: Some(Duration::from_millis(jitter_ms.into())),
        ..QualityChange::default()
    };
    lab.wan()?
        .change(ends, &LinkChange::Quality(change))
        .map(drop)
}

/// The difference between the reported median round trip and `millis`, in percent.
async fn round_trip_error(lab: &Lab, [from, to]: [&str; 2], millis: u32) -> anyhow::Result<f64> {
    let clusters = lab.operator()?.links().await?.clusters;
    let own = clusters.iter().filter(|it| it.cluster == from);
    let link = own.flat_map(|it| &it.links).find(|it| it.cluster == to);

    let reported = f64::from(link.map_or(0, |link| link.p50_micros)) / 1_000.0;
    Ok(100.0 * (reported / f64::from(millis) - 1.0).abs())
}

/// The codes of the present problems.
async fn problems(lab: &Lab) -> anyhow::Result<Vec<String>> {
    let mut codes = Vec::new();
    for server in &lab.topology().servers {
        let page = lab
            .observer()
            .get(server.http, "/dashboard/api/v1/overview");
        let overview: Value = page.await?.parse()?;

        let listed = overview.get("problems").and_then(Value::as_array);
        let listed = listed.into_iter().flatten();
        codes.extend(listed.filter_map(|it| Some(it.get("code")?.as_str()?.to_owned())));
    }
    Ok(codes)
}
