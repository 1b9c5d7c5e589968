//! Capacities, drains and global hosts, in Chromium.

use crate::harness::Federation;
use crate::sample::SampleClusterset;
use federation_testkit::browser::Browser;

const SAMPLE: SampleClusterset = SampleClusterset {
    clusters: 4,
    services: 8,
};

/// The position of the first mark within the capacity of its bar, in percent.
const MARK: &str = "{
    const [bar, mark] = ['span', 'b'].map((name) => document.querySelector(`.meter ${name}`).getBoundingClientRect());
    Math.round((100 * (mark.left - bar.left)) / bar.width)
}";

#[tokio::test(flavor = "multi_thread")]
async fn pages_show_capacities_losses_drains_and_hosts() -> anyhow::Result<()> {
    let Some(mut browser) = Browser::start().await? else {
        return Ok(());
    };

    let federation = Federation::start().await;
    let node = federation.servers[0].node.clone();
    SAMPLE.create(&node).await;
    SAMPLE.add_geo_failover(&node).await;

    let renewals = tokio::spawn(SAMPLE.renew_leases(node, &[]));

    let pages: [(&str, &[&str]); 5] = [
        (
            "",
            &[
                "The others could not absorb",
                "shop/checkout",
                "zone dublin-a",
                "+1 % failed",
            ],
        ),
        (
            "clusters/dublin",
            &[
                "could absorb the load",
                "www.example.com",
                "dublin 75 %, portland 25 %",
                "17 closing in",
            ],
        ),
        (
            "clusters/portland?drain=true",
            &[
                "would overload 1 service",
                "Not absorbed",
                "dublin at 170 % (340/s)",
            ],
        ),
        (
            "timeline",
            &[
                "drained zone dublin-a of dublin to 0 %",
                "granted www.example.com to dublin, portland",
            ],
        ),
        (
            "services/shop/checkout",
            &[
                "85 %",
                "170/s",
                "100 % without spill-over",
                "portland at 68 % (340/s)",
            ],
        ),
    ];

    for (path, texts) in pages {
        for width in [360, 1280] {
            federation
                .agent(0, "dublin")
                .measure(SAMPLE.geo_failover_report(0))
                .await?;
            browser.set_screen(width, 800, "light").await?;

            // A narrow screen hides some columns.
            let texts = if width == 360 { &texts[..1] } else { texts };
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

    assert_eq!(browser.evaluate(MARK).await?, 85);
    assert_eq!(browser.take_errors(), [""; 0]);

    renewals.abort();
    federation.stop().await;
    Ok(())
}
