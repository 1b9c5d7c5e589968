//! A scripted night on links with real packets. Two clients and the script keep the truth. The CLI,
//! the dashboard in a browser, the access log, and the Grafana queries and alerts on a Prometheus
//! must agree with it. `isthmus-bench measurements` has the delays.
//!
//! `ISTHMUS_SCREENSHOTS` names a directory for pictures of the pages.

mod morning;
mod outlets;
mod scenes;

use std::time::{Duration, SystemTime};

use federation_testkit::browser::Browser;
use multi_cluster_e2e_lab::client::caller::Caller;
use multi_cluster_e2e_lab::launch::add_exporter;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_scenarios::{start_lab, stop_lab};

use self::outlets::Outlets;
use super::prometheus::Prometheus;
use crate::wan::real_links;

/// What really happened in one scene.
#[derive(Debug)]
struct Incident {
    problem: &'static str,
    start: SystemTime,
    /// When the cause was repaired.
    end: SystemTime,
    /// A service that it hit.
    service: &'static str,
    /// The longest outage that the client of that service saw. `None` if single calls fail.
    outage: Option<Duration>,
    /// All its failed calls. On a busy machine, some time out without an outage.
    failed: Duration,
}

/// The clients in `east`.
#[derive(Debug)]
struct Clients {
    /// Only `west` exports it.
    web: Caller,
    /// The more distant `south` exports it too.
    shop: Caller,
}

#[tokio::test(flavor = "multi_thread")]
async fn all_outlets_agree_with_a_scripted_night() -> anyhow::Result<()> {
    let Some(links) = real_links() else {
        return Ok(());
    };
    let Some(browser) = Browser::start().await? else {
        return Ok(());
    };

    let spec = LabSpec {
        wan: "east-west=60ms,east-south=200ms".parse()?,
        links,
        // The clients use no Envoy, but agents read policies only in a lab with Envoys.
        envoy: true,
        ..LabSpec::default()
    };
    let lab = start_lab(&["east", "west", "south"], spec).await?;
    for (cluster, service) in [("west", "web"), ("west", "shop"), ("south", "shop")] {
        add_exporter(&lab, cluster, service)?;
    }

    let outlets = Outlets::new(&lab, Prometheus::start(&lab).await?, browser);
    let clients = Clients {
        web: Caller::start(&lab, "east", "web"),
        shop: Caller::start(&lab, "east", "shop"),
    };

    scenes::calm(&outlets, &clients).await?;
    let mut night = vec![
        scenes::slow_link(&outlets, &clients).await?,
        scenes::cut(&outlets, &clients).await?,
        scenes::denial(&outlets, &clients).await?,
        scenes::deleted_export(&outlets, &clients).await?,
    ];

    let web = clients.web.stop().await?;
    let shop = clients.shop.stop().await?;
    morning::check_metrics(&outlets, &night, &web).await?;
    morning::check_transfers(&outlets, &web, &shop).await?;

    let echo = Caller::start(&lab, "east", "echo");
    night.push(scenes::loss(&outlets, echo).await?);

    lab.stop("server-1", false).await?;
    lab.start("server-1").await?;
    morning::check_transfers(&outlets, &web, &shop).await?;
    morning::check_incidents(&outlets, &night).await?;
    morning::check_pages(&outlets).await?;
    stop_lab(&lab).await
}
