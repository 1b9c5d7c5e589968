//! The pages with traffic of 200 services, in Chromium.

use crate::harness::Federation;
use crate::sample::SampleClusterset;
use federation_testkit::browser::Browser;

const SAMPLE: SampleClusterset = SampleClusterset {
    clusters: 6,
    services: 200,
};

/// The texts in diagrams that cover another one, or are less than 9 pixels high.
const UNREADABLE: &str = "{
    const texts = [...document.querySelectorAll('main svg text')].map((it) => [it.textContent, it.getBoundingClientRect()]);
    const overlap = (a, b) => a !== b && a.left < b.right && b.left < a.right && a.top + 2 < b.bottom && b.top + 2 < a.bottom;
    texts.filter(([, a]) => a.height < 9 || texts.some(([, b]) => overlap(a, b))).map(([text]) => text).join()
}";

/// The pages show the last minute, so each step needs new reports.
async fn report_traffic(federation: &Federation) -> anyhow::Result<()> {
    for n in 0..SAMPLE.clusters {
        federation
            .agent(0, &SAMPLE.cluster(n))
            .measure(SAMPLE.report(n))
            .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn graph_of_200_services_is_readable_and_has_filters() -> anyhow::Result<()> {
    let Some(mut browser) = Browser::start().await? else {
        return Ok(());
    };
    let federation = Federation::start().await;
    let node = federation.servers[0].node.clone();
    SAMPLE.create(&node).await;
    let renewals = tokio::spawn(SAMPLE.renew_leases(node, &[]));
    // The pages come from another server than the one that gets the reports.
    let url = |path: &str| format!("http://{}/dashboard/{path}", federation.servers[1].http);
    // shop/images gets 72 requests in five seconds, and 9 of them fail.
    let figures = ["864", "12.5 %"];
    let pages: [(&str, &[&str]); 9] = [
        ("graph", &["15 edges", "Select a namespace"]),
        (
            "graph?by=workload&window=24h",
            &["199 edges", "The diagram has the 60 edges"],
        ),
        ("graph?show=plaintext", &["7 edges", "no mTLS"]),
        ("graph?by=service&node=svc/shop/images", &figures),
        ("services/shop/images", &figures),
        ("services?q=shop/images", &figures),
        ("map", &["per minute between clusters"]),
        (
            "latency?from=dublin&to=oslo",
            &["p95", "requests p50", "B/s", "retransmissions"],
        ),
        ("", &["Full mTLS", "Sent/min"]),
    ];
    for (path, texts) in pages {
        report_traffic(&federation).await?;

        for width in [360, 1280] {
            browser.set_screen(width, 800, "light").await?;
            browser.open(&url(path), texts).await?;
            assert_eq!(
                browser
                    .evaluate("document.documentElement.scrollWidth")
                    .await?,
                width,
                "{path}"
            );
        }

        assert_eq!(browser.evaluate(UNREADABLE).await?, "", "{path}");
    }

    report_traffic(&federation).await?;
    browser.open(&url("graph"), &["15 edges"]).await?;
    browser.evaluate("document.querySelector('[data-key=\"ns/shop\"]').dispatchEvent(new MouseEvent('click', { bubbles: true, cancelable: true }))").await?;
    browser
        .wait_for_texts(&["27 edges", "svc/shop/images"])
        .await?;
    assert_eq!(browser.evaluate(UNREADABLE).await?, "");
    let select = "{ const it = document.querySelector('[name=show]'); it.value = 'failing'; it.dispatchEvent(new Event('input', { bubbles: true })) }";
    report_traffic(&federation).await?;
    browser.evaluate(select).await?;
    browser
        .wait_for_texts(&["1 edge", "--namespace shop"])
        .await?;
    assert_eq!(browser.take_errors(), [""; 0]);
    renewals.abort();
    federation.stop().await;
    Ok(())
}
