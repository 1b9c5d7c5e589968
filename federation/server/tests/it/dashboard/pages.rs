//! Every page in Chromium: its texts, its layout, and no script errors or violations of the
//! Content-Security-Policy.

use std::time::Duration;

use federation_api::federation::{
    self as wire, DrainRequest, OpenDashboardRequest, publish_request,
};
use federation_model::endpoint_list::{EndpointState, ListedEndpoint};
use federation_model::{Command, EndpointId, Export, Operator, SessionNumber, Traffic, testing};
use federation_testkit::eventually;
use serde_json::Value;
use tokio::task::AbortHandle;

use crate::harness::{Federation, hello, instance};
use crate::sample::SampleClusterset;
use crate::streams::Publisher;
use federation_testkit::browser::Browser;

const SAMPLE: SampleClusterset = SampleClusterset {
    clusters: 6,
    services: 130,
};

/// Every page, and texts that it must show.
const PAGES: [(&str, &[&str]); 14] = [
    ("transfers", &["No traffic between clusters was recorded"]),
    (
        "",
        &[
            "lab needs attention",
            "no ready endpoints",
            "isthmus explain",
            "Runbook",
            "dublin",
            "server",
        ],
    ),
    ("graph", &["No traffic within this time range"]),
    (
        "map",
        &["No traffic at present", "eu-west", "dublin", "boston"],
    ),
    (
        "map?cluster=oslo",
        &["Outbound", "Inbound", "oslo.lab", "198.51.100.2:15443"],
    ),
    (
        "clusters/oslo",
        &[
            "Agent",
            "Gateways",
            "Preview a drain",
            "Links to other clusters",
        ],
    ),
    (
        "clusters/oslo?drain=true",
        &["Its clients would use", "no other cluster serves it"],
    ),
    (
        "latency?from=oslo&to=boston",
        &[
            "median round trip",
            "oslo to boston",
            "boston to oslo",
            "100, ",
        ],
    ),
    ("services?q=cart", &["shop/cart", "fleet/cart", "Down"]),
    (
        "services/shop/cart",
        &[
            "Client clusters",
            "cart.shop.svc.clusterset.local",
            "If a cluster failed",
            "100 %",
        ],
    ),
    ("timeline", &["ongoing", "no ready endpoints", "UTC"]),
    ("trust", &["Clusterset CA", "recife.lab", "expires in"]),
    (
        "servers",
        &[
            "is the leader",
            "server 2",
            "server 3",
            "Raft log",
            "takes part in Raft",
        ],
    ),
    (
        "runbooks/problems",
        &[
            "Traffic fails or is degraded",
            "isthmus check",
            "no_gateway",
        ],
    ),
];

/// Three servers with sample data, whose leases are renewed until the end of the test.
struct TestDashboard {
    federation: Federation,
    renewals: AbortHandle,
}

impl TestDashboard {
    async fn new() -> Self {
        let federation = Federation::start().await;
        let node = federation.servers[0].node.clone();
        SAMPLE.create(&node).await;
        let renewals = tokio::spawn(SAMPLE.renew_leases(node, &[])).abort_handle();
        Self {
            federation,
            renewals,
        }
    }

    fn url(&self, path: &str) -> String {
        format!(
            "http://{}/dashboard/{path}",
            self.federation.servers[0].http
        )
    }

    async fn end(self) {
        self.renewals.abort();
        self.federation.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_page_renders_on_any_screen_size() -> anyhow::Result<()> {
    let Some(mut browser) = Browser::start().await? else {
        return Ok(());
    };

    let dashboard = TestDashboard::new().await;

    for (width, scheme) in [(1280, "light"), (360, "dark"), (2560, "light")] {
        browser.set_screen(width, 800, scheme).await?;

        for (path, texts) in PAGES {
            browser.open(&dashboard.url(path), texts).await?;
            // The page must not need horizontal scrolling.
            let width_needed = browser
                .evaluate("document.documentElement.scrollWidth")
                .await?;
            assert_eq!(width_needed, width, "{path} at {width}");
            assert_eq!(browser.take_errors(), [""; 0], "{path} at {width}");
        }
    }

    browser
        .open(&dashboard.url("nothing/here"), &["Page not found"])
        .await?;
    dashboard.end().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_update_live_and_work_with_the_keyboard() -> anyhow::Result<()> {
    let Some(mut browser) = Browser::start().await? else {
        return Ok(());
    };
    let dashboard = TestDashboard::new().await;
    browser
        .open(&dashboard.url(""), &["lab needs attention", "live"])
        .await?;
    let cluster = "oslo".to_owned();
    let gateway = String::new();
    let drain = DrainRequest {
        cluster,
        percent: 30,
        over_seconds: 0,
        force: true,
        gateway,
    };
    dashboard.federation.admin(0).drain(drain).await?;
    browser
        .wait_for_texts(&["30 %", "operator ana drained oslo to 30 %"])
        .await?;

    // Opens the services page, searches, and opens the first result.
    browser.press("5").await?;
    browser.wait_for_texts(&["130 services"]).await?;
    browser.press("/").await?;
    for key in ["q", "u", "o", "t"] {
        browser.press(key).await?;
    }
    browser
        .wait_for_texts(&["8 services", "shop/quotes"])
        .await?;
    browser.press("Escape").await?;
    browser.press("j").await?;
    let row = browser
        .evaluate("document.activeElement.textContent")
        .await?;
    browser.evaluate("document.activeElement.click()").await?;
    browser.wait_for_texts(&["Planned routing"]).await?;
    let title = browser
        .evaluate("document.querySelector('h1').textContent")
        .await?;
    assert!(
        row.as_str()
            .is_some_and(|row| row.ends_with(title.as_str().unwrap())),
        "{row} and {title}"
    );
    assert_eq!(browser.take_errors(), [""; 0]);
    dashboard.end().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn envoys_of_a_cluster_are_listed() -> anyhow::Result<()> {
    let Some(mut browser) = Browser::start().await? else {
        return Ok(());
    };

    let federation = Federation::start().await;
    let mut agent = Publisher::open(federation.agent(0, "east")).await?;
    agent
        .commit(publish_request::Message::Hello(hello("east", 'a')))
        .await;

    let proxy = |name: &str, problem: &str| wire::ProxyState {
        name: name.to_owned(),
        connected_millis: 1_000,
        problem: problem.to_owned(),
    };

    let page = format!(
        "http://{}/dashboard/clusters/east",
        federation.servers[0].http
    );
    browser.open(&page, &["Gateways", "live"]).await?;

    let measurements = wire::Measurements {
        outlook: Some(wire::Outlook::default()),
        envoys: 2,
        proxies: vec![
            proxy("shop/web-1", ""),
            proxy("shop/cart-1", "lds: invalid"),
        ],
        pods_without_sidecar: vec!["shop/old-1".to_owned()],
        ..wire::Measurements::default()
    };

    let request = wire::MeasureRequest {
        instance: instance('a'),
        measurements: Some(measurements),
    };
    federation.agent(0, "east").measure(request).await?;

    let texts = [
        "2 Envoys",
        "shop/web-1",
        "rejected: lds: invalid",
        "restart shop/old-1",
    ];
    browser.wait_for_texts(&texts).await?;

    // The cluster bar follows the health, although the catalog has not changed.
    let is_marked = "document.querySelector('#clusters :is(.weak, .lost)') !== null";
    eventually(Duration::from_secs(60), async || {
        browser
            .evaluate(is_marked)
            .await
            .is_ok_and(|found| found == true)
    })
    .await?;

    assert_eq!(browser.take_errors(), [""; 0]);

    federation.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_of_client_clusters_are_listed() -> anyhow::Result<()> {
    let Some(mut browser) = Browser::start().await? else {
        return Ok(());
    };

    let dashboard = TestDashboard::new().await;
    let rule = wire::RouteRule {
        source: "VirtualService shop/cart, rule 1".to_owned(),
        clients: "all clients".to_owned(),
        conditions: "path starts with /<b>".to_owned(),
        action: "75 % cart.shop subset v1, 25 % subset v2".to_owned(),
    };

    let service = Some(wire::ServiceId {
        namespace: "shop".to_owned(),
        name: "cart".to_owned(),
    });

    let measurements = wire::Measurements {
        outlook: Some(wire::Outlook::default()),
        rules: vec![wire::PortRules {
            service,
            port: 8080,
            rules: vec![rule.clone()],
        }],
        ..wire::Measurements::default()
    };

    let request = wire::MeasureRequest {
        instance: instance('0'),
        measurements: Some(measurements),
    };

    dashboard
        .federation
        .agent(0, "oslo")
        .measure(request)
        .await?;

    let texts = ["HTTP routes", &rule.conditions, &rule.action, &rule.source];
    browser
        .open(&dashboard.url("services/shop/cart"), &texts)
        .await?;
    assert_eq!(browser.take_errors(), [""; 0]);

    dashboard.end().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn endpoints_are_listed_with_their_state() -> anyhow::Result<()> {
    let Some(mut browser) = Browser::start().await? else {
        return Ok(());
    };

    let dashboard = TestDashboard::new().await;
    let endpoint = ListedEndpoint {
        state: EndpointState::Terminating,
        ..testing::listed_endpoint(&[("track", "<b>new")])
    };
    let endpoint_list = Some([(EndpointId(1), endpoint)].into_iter().collect());

    let export = Export {
        endpoint_list,
        ..testing::export("oslo", "demo/listed")
    }
    .into();

    let put = Command::PutExport {
        instance: instance('0').parse()?,
        session: SessionNumber(0),
        export,
    };

    dashboard.federation.servers[0]
        .node
        .propose(vec![put])
        .await?;

    browser
        .open(
            &dashboard.url("services/demo/listed"),
            &["terminating", "track=<b>new"],
        )
        .await?;
    assert_eq!(browser.take_errors(), [""; 0]);

    dashboard.end().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn names_are_never_parsed_as_html() -> anyhow::Result<()> {
    let Some(mut browser) = Browser::start().await? else {
        return Ok(());
    };

    let dashboard = TestDashboard::new().await;
    let name = "<img src=x onerror=alert(1)><b>ana</b>";
    let by = Operator::from_certificate(name);

    let drain = Command::Drain {
        cluster: "oslo".parse()?,
        to: Traffic::NONE,
        duration_ms: 0,
        force: true,
        by,
    };

    dashboard.federation.servers[0]
        .node
        .propose(vec![drain])
        .await?;

    for path in ["", "timeline", "audit"] {
        browser.open(&dashboard.url(path), &[name]).await?;
    }

    // The Content-Security-Policy stops scripts that would do it.
    let markup =
        "try { document.body.innerHTML = '<i>x</i>'; 'read' } catch (error) { error.name }";
    assert_eq!(browser.evaluate(markup).await?, Value::from("TypeError"));

    dashboard.end().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn sign_in_link_works_once_in_a_browser() -> anyhow::Result<()> {
    let Some(mut browser) = Browser::start().await? else {
        return Ok(());
    };

    let dashboard = TestDashboard::new().await;
    let url = format!(
        "https://{}/dashboard/",
        dashboard.federation.servers[0].dashboard
    );
    browser
        .open(&url, &["Sign in", "isthmus dashboard"])
        .await?;

    let secret = dashboard
        .federation
        .admin(0)
        .open_dashboard(OpenDashboardRequest {})
        .await?
        .into_inner()
        .secret;

    browser.open("about:blank", &[]).await?;
    browser
        .open(
            &format!("{url}#link={secret}"),
            &["lab needs attention", "live"],
        )
        .await?;

    let address = browser.evaluate("location.href + document.cookie").await?;
    assert_eq!(
        address,
        Value::from(url.clone()),
        "the URL does not keep the link, and scripts cannot read the session cookie"
    );

    browser.open("about:blank", &[]).await?;
    browser
        .open(
            &format!("{url}#link={secret}"),
            &["the sign-in link was used"],
        )
        .await?;

    dashboard.end().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_drains_a_cluster_from_its_page() -> anyhow::Result<()> {
    let Some(mut browser) = Browser::start().await? else {
        return Ok(());
    };

    let dashboard = TestDashboard::new().await;
    let secret = dashboard
        .federation
        .admin(0)
        .open_dashboard(OpenDashboardRequest {})
        .await?
        .into_inner()
        .secret;

    let url = format!(
        "https://{}/dashboard/",
        dashboard.federation.servers[0].dashboard
    );
    browser
        .open(&format!("{url}#link={secret}"), &["lab needs attention"])
        .await?;

    browser
        .open(&format!("{url}clusters/oslo"), &["Not drained", "Drain…"])
        .await?;
    browser
        .evaluate("document.querySelector('.panel a.button').click()")
        .await?;

    browser
        .wait_for_texts(&["A drain would make", "Its clients would use", "Drain oslo"])
        .await?;
    browser
        .evaluate("document.querySelector('form.traffic button').click()")
        .await?;

    browser
        .wait_for_texts(&["no other cluster serves", "Drain anyway"])
        .await?;
    browser
        .evaluate("document.querySelector('form.traffic select').value = 0")
        .await?;

    browser
        .evaluate("document.querySelector('form.traffic button[name=force]').click()")
        .await?;
    browser
        .wait_for_texts(&["Drained to 0 % of its normal traffic", "Undrain oslo"])
        .await?;

    browser
        .open(
            &format!("{url}timeline"),
            &["operator ana drained oslo to 0 %"],
        )
        .await?;

    dashboard.end().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn page_keeps_its_data_when_the_server_stops() -> anyhow::Result<()> {
    let Some(mut browser) = Browser::start().await? else {
        return Ok(());
    };

    let dashboard = TestDashboard::new().await;
    browser
        .open(&dashboard.url("map"), &["No traffic at present", "live"])
        .await?;
    dashboard.end().await;

    browser
        .wait_for_texts(&[
            "This page shows old data",
            "No traffic at present",
            "dublin",
        ])
        .await?;

    let announced = browser
        .evaluate("document.getElementById('announcement').textContent")
        .await?;
    assert!(
        announced
            .as_str()
            .is_some_and(|text| text.starts_with("This page shows old data")),
        "{announced}"
    );

    Ok(())
}
