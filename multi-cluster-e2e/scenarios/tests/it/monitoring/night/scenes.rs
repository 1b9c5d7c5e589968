//! The incidents, and what the outlets show while each one lasts.

use std::time::{Duration, SystemTime};

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::client::caller::{Caller, longest_outage, unavailable_time};
use multi_cluster_e2e_lab::wan::LinkStatus;
use multi_cluster_e2e_scenarios::failover::set_link;

use super::outlets::{Outlets, eventually, find};
use super::{Clients, Incident};
use crate::wan::set_quality;

const LINK: [&str; 2] = ["east", "west"];
/// Far more than the tolerance for its length.
const MIN_OUTAGE: Duration = Duration::from_secs(20);
/// On a busy machine, the emulator adds this much to a round trip.
const EMULATOR_DELAY_MILLIS: f64 = 50.0;

const DENY_EAST: &str = "
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: no-strangers, namespace: demo}
spec:
  selector: {matchLabels: {app: web}}
  rules: [{from: [{source: {principals: [cluster.local/*]}}]}]
";

pub(super) async fn calm(outlets: &Outlets<'_>, clients: &Clients) -> anyhow::Result<()> {
    served_by(&clients.web, "west").await?;
    served_by(&clients.shop, "west").await?;
    round_trip_is(outlets, 60.0).await?;

    outlets.cli_shows("check", &["All healthy"]).await?;
    let page = outlets
        .page_shows("latency", &["connections", "ago"], "calm")
        .await?;
    ensure!(!page.contains("is slow"), "{page}");
    Ok(())
}

pub(super) async fn slow_link(
    outlets: &Outlets<'_>,
    clients: &Clients,
) -> anyhow::Result<Incident> {
    let start = SystemTime::now();
    set_quality(outlets.lab, LINK, "600ms")?;

    round_trip_is(outlets, 600.0).await?;
    outlets
        .cli_shows("check", &["east and west is slow", "[link_slow]"])
        .await?;
    outlets.alert_is_active("IsthmusLinkSlow").await?;
    served_by(&clients.shop, "south").await?;

    // An incident lacks the traffic that is reported after its end.
    outlets.cli_shows("incidents", &["served by south"]).await?;

    let path = "latency?from=east&to=west";
    let page = outlets
        .page_shows(path, &["The network is slow"], "slow")
        .await?;
    ensure!(
        !page.contains("services are slow") && !page.contains("All healthy"),
        "{page}"
    );

    set_quality(outlets.lab, LINK, "60ms")?;
    let incident = repaired(outlets, clients, "link_slow", start).await?;
    round_trip_is(outlets, 60.0).await?;
    Ok(incident)
}

pub(super) async fn cut(outlets: &Outlets<'_>, clients: &Clients) -> anyhow::Result<Incident> {
    let start = SystemTime::now();
    set_link(outlets.lab, LINK, LinkStatus::Down)?;

    web_is_unavailable(outlets, "link_down").await?;
    outlets.cli_shows("latency", &["down"]).await?;
    outlets.page_shows("map", &["✕ cut"], "cut").await?;
    outlets
        .page_shows("services", &["unavailable"], "unavailable")
        .await?;
    outlets.alert_is_active("IsthmusOutage").await?;

    let round_trip = outlets
        .panel("latency: Round-trip time, median", &LINK_LABELS)
        .await;
    ensure!(
        round_trip.is_err(),
        "a cut link has a round trip: {round_trip:?}"
    );

    outlets
        .json("drain south --service demo/counter --over 1s --force")
        .await?;
    outlets
        .cli_shows("status", &["demo/counter of south is drained"])
        .await?;
    outlets
        .json("undrain south --service demo/counter --over 1s")
        .await?;

    last_long_enough(start).await?;
    set_link(outlets.lab, LINK, LinkStatus::Up)?;
    repaired(outlets, clients, "link_down", start).await
}

pub(super) async fn denial(outlets: &Outlets<'_>, clients: &Clients) -> anyhow::Result<Incident> {
    let start = SystemTime::now();
    outlets
        .lab
        .save_manifest_text("west", "deny.yaml", DENY_EAST)?;

    web_is_unavailable(outlets, "policy_denied").await?;
    let explained = outlets
        .cli_shows("explain web.demo --from east", &["demo/no-strangers"])
        .await?;
    ensure!(!explained.contains("targetPort"), "{explained}");

    let denied = [
        ("/verdict", "denied"),
        ("/client_cluster", "east"),
        ("/server_cluster", "west"),
    ];
    find(&outlets.access_log("east")?, "", &denied)?;
    let log = outlets.access_log("west")?;
    let line = find(&log, "", &denied)?;
    ensure!(
        line["policy"] == "demo/no-strangers" && line["path"] == "direct",
        "{line}"
    );
    ensure!(line["service"].to_string().contains("web"), "{line}");

    last_long_enough(start).await?;
    outlets.lab.save_manifest_text("west", "deny.yaml", "")?;
    repaired(outlets, clients, "policy_denied", start).await
}

pub(super) async fn deleted_export(
    outlets: &Outlets<'_>,
    clients: &Clients,
) -> anyhow::Result<Incident> {
    let directory = &outlets.lab.cluster("west")?.manifests;
    let manifest = std::fs::read_to_string(directory.join("web.yaml"))?;
    let (without_export, _) = manifest.rsplit_once("---").context("no export")?;

    let start = SystemTime::now();
    outlets
        .lab
        .save_manifest_text("west", "web.yaml", without_export)?;

    web_is_unavailable(outlets, "not_exported").await?;
    let texts = ["No cluster exports this service", "export removed"];
    outlets
        .page_shows("services/demo/web", &texts, "deleted")
        .await?;

    last_long_enough(start).await?;
    outlets
        .lab
        .save_manifest_text("west", "web.yaml", &manifest)?;
    repaired(outlets, clients, "not_exported", start).await
}

/// The client stops before the repair, which must be noticed without traffic.
pub(super) async fn loss(outlets: &Outlets<'_>, echo: Caller) -> anyhow::Result<Incident> {
    served_by(&echo, "west").await?;
    let start = SystemTime::now();
    set_quality(outlets.lab, LINK, "60ms,20%")?;

    outlets.cli_shows("check", &["[link_lossy]"]).await?;
    outlets
        .cli_shows("incidents", &["packets to or from west"])
        .await?;
    echo.stop().await?;

    set_quality(outlets.lab, LINK, "60ms")?;
    let end = SystemTime::now();
    outlets.cli_shows("check", &["All healthy"]).await?;

    Ok(Incident {
        problem: "link_lossy",
        start,
        end,
        service: "demo/echo",
        outage: None,
        failed: Duration::ZERO,
    })
}

const LINK_LABELS: [(&str, &str); 2] = [("/metric/cluster", "east"), ("/metric/peer", "west")];

/// Waits until the CLI and Grafana are within 10 % of the round trip of the link.
async fn round_trip_is(outlets: &Outlets<'_>, millis: f64) -> anyhow::Result<()> {
    eventually(&format!("a round trip of {millis} ms"), async || {
        let latency = outlets.json("latency").await?;
        let link = find(&latency, "/links", &[("/from", "east"), ("/to", "west")])?;
        let micros = link["round_trip_micros"]["p50"]
            .as_f64()
            .context("no round trip")?;
        let seconds = outlets
            .panel("latency: Round-trip time, median", &LINK_LABELS)
            .await?;

        for shown in [micros / 1_000.0, seconds * 1_000.0] {
            let expected = 0.9 * millis..1.1 * millis + EMULATOR_DELAY_MILLIS;
            ensure!(expected.contains(&shown), "{shown} ms");
        }
        ensure!(link["age_millis"].is_u64(), "{link}");
        Ok(())
    })
    .await
}

async fn web_is_unavailable(outlets: &Outlets<'_>, problem: &str) -> anyhow::Result<()> {
    let code = format!("[{problem}]");
    let texts = ["demo/web was unavailable in east", "still is", &code];

    outlets.cli_shows("check", &[&code]).await?;
    outlets.cli_shows("traffic", &texts).await?;
    outlets.cli_shows("top", &texts).await.map(drop)
}

async fn served_by(caller: &Caller, cluster: &str) -> anyhow::Result<()> {
    eventually(&format!("{cluster} to serve the calls"), async || {
        ensure!(caller.is_served_by(cluster), "another result");
        Ok(())
    })
    .await
}

async fn last_long_enough(start: SystemTime) -> anyhow::Result<()> {
    eventually("the outage to last long enough", async || {
        ensure!(start.elapsed()? >= MIN_OUTAGE);
        Ok(())
    })
    .await
}

/// Waits until the clients and `check` see the repair, which has just happened.
async fn repaired(
    outlets: &Outlets<'_>,
    clients: &Clients,
    problem: &'static str,
    start: SystemTime,
) -> anyhow::Result<Incident> {
    let end = SystemTime::now();
    served_by(&clients.web, "west").await?;
    outlets.cli_shows("check", &["All healthy"]).await?;

    let calls = clients.web.calls_since(start);
    Ok(Incident {
        problem,
        start,
        end,
        service: "demo/web",
        outage: Some(longest_outage(&calls)),
        failed: unavailable_time(&calls),
    })
}
