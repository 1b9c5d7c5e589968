//! Clusters behind NAT and a cut link: the problems that a server reports, and its pages in
//! Chromium.

use std::sync::Arc;
use std::time::Duration;

use federation_api::federation::{MeasureRequest, StatusRequest};
use federation_health::measurements::{LinkSample, Measurements};
use federation_model::command::Registration;
use federation_model::link::Percentiles;
use federation_model::link_traffic::LinkCounters;
use federation_model::testing::{self, parse};
use federation_model::{Command, FailoverInputs, Link, SessionNumber};
use federation_testkit::eventually;

use crate::harness::Federation;
use federation_testkit::browser::Browser;

/// Registers the clusters, which also renews their leases. `east` reaches `west` only through
/// `south`. `shop` and `depot` have no inbound address, and `depot` has no relay.
async fn report(federation: &Federation) -> anyhow::Result<()> {
    let clusters = [
        (testing::behind_nat("depot", &[]), "eu"),
        (testing::with_relays("east", &[]), "eu"),
        (testing::behind_nat("shop", &["gone", "south"]), "us"),
        (testing::relay("south"), "sa"),
        (testing::with_relays("west", &["south"]), "us"),
    ];
    let register = clusters.map(|(cluster, region)| {
        let base = testing::registration(cluster.id.as_str(), 1);
        Command::RegisterCluster(Registration {
            connectivity: cluster.connectivity,
            region: Some(parse(region)),
            ..base
        })
    });
    let export = [("shop", "demo/till"), ("west", "demo/echo")].map(|(cluster, service)| {
        Command::PutExport {
            instance: testing::instance(1),
            session: SessionNumber(0),
            export: testing::export(cluster, service).into(),
        }
    });
    federation.servers[0]
        .node
        .propose(register.into_iter().chain(export).collect())
        .await?;

    let p50 = 39_000.into();
    let round_trip = Some(Percentiles {
        p50,
        p90: p50,
        p99: p50,
    });
    let link = Link {
        round_trip,
        relays: vec![parse("south")],
        ..Link::default()
    };
    let last_minute = LinkCounters {
        sent_bytes: 1_200_000,
        ..LinkCounters::default()
    };
    let sample = LinkSample {
        reachable: true,
        round_trip_micros: Some([39_000; 3]),
        last_minute,
        ..LinkSample::default()
    };
    let measurements = Measurements {
        inputs: Arc::new(FailoverInputs {
            links: [(parse("west"), link)].into(),
            ..FailoverInputs::default()
        }),
        links: [(parse("west"), sample)].into(),
        ..testing::measured_imports([]).into()
    };
    let request = MeasureRequest {
        instance: testing::instance(1).to_string(),
        measurements: Some((&measurements).into()),
    };
    federation.agent(0, "east").measure(request).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn status_reports_missing_paths_cut_links_and_unusable_relays() -> anyhow::Result<()> {
    let federation = Federation::start().await;
    eventually(Duration::from_secs(60), async || {
        report(&federation).await.unwrap();
        let status = federation
            .admin(0)
            .status(StatusRequest {})
            .await
            .unwrap()
            .into_inner();

        let calls = status
            .calls
            .iter()
            .map(|calls| format!("{} {}", calls.cause, calls.callers.join(",")));

        let failures = status.proxy_problems.iter().flat_map(|problems| {
            problems
                .failures
                .iter()
                .map(move |failure| format!("{} {}", failure.code, problems.cluster))
        });

        calls
            .chain(failures)
            .eq(["direct_link_cut east", "relay_unusable shop"])
    })
    .await?;

    federation.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_show_paths_with_round_trips_and_bytes() -> anyhow::Result<()> {
    let Some(mut browser) = Browser::start().await? else {
        return Ok(());
    };

    let federation = Federation::start().await;

    let pages: [(&str, &[&str]); 5] = [
        ("map", &["A square marks", "east → west"]),
        (
            "map?cluster=east",
            &["relay south · 39 ms · 20 kB/s", "1 service · reverse"],
        ),
        (
            "latency?from=east&to=west",
            &["relay south", "20 kB/s", "no path", "no inbound address"],
        ),
        (
            "clusters/shop",
            &[
                "has no inbound address",
                "Its relays: gone, south",
                "no cluster named gone",
            ],
        ),
        (
            "clusters/east",
            &["relay south", "the direct link to west is cut"],
        ),
    ];

    for (path, texts) in pages {
        for width in [360, 1280] {
            report(&federation).await?;
            browser.set_screen(width, 800, "light").await?;

            browser
                .open(
                    &format!("http://{}/dashboard/{path}", federation.servers[0].http),
                    texts,
                )
                .await?;

            assert_eq!(
                browser
                    .evaluate("document.documentElement.scrollWidth")
                    .await?,
                width,
                "{path}"
            );
        }
    }

    assert_eq!(browser.take_errors(), [""; 0]);

    federation.stop().await;
    Ok(())
}
