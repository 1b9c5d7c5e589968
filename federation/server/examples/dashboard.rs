//! Runs three servers with sample data, to view their dashboard:
//!
//! ```text
//! cargo run -p federation-server --example dashboard -- [CLUSTERS] [SERVICES] [DIRECTORY]
//! ```
//!
//! It prints the URL and runs until Ctrl-C. One cluster is disconnected and one is being drained.
//! With DIRECTORY it saves screenshots of all pages there, in the light and dark theme and for a
//! phone, and exits.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "an example may panic"
)]
#![allow(dead_code, reason = "the harness has more than is needed here")]

#[path = "../tests/it/harness.rs"]
mod harness;
#[path = "../tests/it/sample.rs"]
mod sample;

use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use federation_api::federation as wire;
use federation_testkit::browser::Browser;
use sample::SampleClusterset;
use serde_json::json;

/// Longer than a lease.
const LEASE_EXPIRY: Duration = Duration::from_secs(13);

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let size = |at: usize, default| {
        arguments
            .get(at)
            .map_or(default, |size| size.parse().unwrap())
    };

    let sample = SampleClusterset {
        clusters: size(0, 7),
        services: size(1, 60),
    };
    let screenshots = arguments.get(2).map(PathBuf::from);
    tokio::runtime::Runtime::new()
        .unwrap()
        .block_on(show(sample, screenshots));
}

async fn show(sample: SampleClusterset, screenshots: Option<PathBuf>) {
    let federation = harness::Federation::start().await;
    let node = federation.servers[0].node.clone();
    sample.create(&node).await;
    sample.add_geo_failover(&node).await;

    let drain = |n, percent, over_seconds| wire::DrainRequest {
        cluster: sample.cluster(n),
        percent,
        over_seconds,
        force: true,
        gateway: String::new(),
    };

    federation.admin(0).drain(drain(1, 0, 600)).await.unwrap();
    let address = format!("http://{}/dashboard/", federation.servers[0].http);
    println!("{address}");
    println!(
        "https://{}/dashboard/ (requires a link from isthmus dashboard)",
        federation.servers[0].dashboard
    );

    let until = async {
        match &screenshots {
            None => tokio::signal::ctrl_c().await.unwrap(),
            Some(directory) => {
                tokio::time::sleep(LEASE_EXPIRY).await;
                save_screenshots(&address, sample, directory).await.unwrap();
            }
        }
    };

    let report = async {
        loop {
            for n in (0..sample.clusters).filter(|n| *n != 2) {
                federation
                    .agent(0, &sample.cluster(n))
                    .measure(sample.geo_failover_report(n))
                    .await
                    .unwrap();
            }
            tokio::time::sleep(Duration::from_secs(5)).await;
        }
    };

    tokio::select! {
        () = report => {}
        () = sample.renew_leases(node, &[2]) => {}
        () = until => {}
    }

    federation.stop().await;
}

async fn save_screenshots(
    address: &str,
    sample: SampleClusterset,
    directory: &Path,
) -> anyhow::Result<()> {
    let mut browser = Browser::start().await?.unwrap();
    let cluster = sample.cluster(0);
    let service = sample.service(11);

    let pages = [
        ("overview", String::new()),
        ("graph", "graph".to_owned()),
        ("namespace", "graph?namespace=shop".to_owned()),
        ("map", "map".to_owned()),
        ("cluster", format!("map?cluster={cluster}")),
        (
            "latency",
            format!("latency?from={cluster}&to={}", sample.cluster(3)),
        ),
        ("services", "services".to_owned()),
        ("service", format!("services/{service}")),
        ("capacity", "services/shop/checkout".to_owned()),
        ("drains", format!("clusters/{cluster}?drain=true")),
        ("timeline", "timeline".to_owned()),
        ("trust", "trust".to_owned()),
        ("servers", "servers".to_owned()),
        ("audit", "audit".to_owned()),
    ];

    for (kind, width, height, scheme) in [
        ("light", 1280, 860, "light"),
        ("dark", 1280, 860, "dark"),
        ("phone", 360, 780, "light"),
    ] {
        browser.set_screen(width, height, scheme).await?;

        for (name, path) in &pages {
            browser
                .open(&format!("{address}{path}"), &["Command line"])
                .await?;

            let first_paint =
                "performance.getEntriesByName('first-contentful-paint')[0]?.startTime";
            println!(
                "{kind} {name}: first paint after {} ms",
                browser.evaluate(first_paint).await?
            );

            let taken = browser
                .call("Page.captureScreenshot", json!({ "format": "png" }))
                .await?;
            let png = STANDARD.decode(taken["data"].as_str().unwrap_or_default())?;
            std::fs::write(directory.join(format!("{name}-{kind}.png")), png)?;
        }
    }

    println!("browser errors: {:?}", browser.take_errors());
    Ok(())
}
