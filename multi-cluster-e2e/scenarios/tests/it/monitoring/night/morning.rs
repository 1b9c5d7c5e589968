//! What the outlets say about the night afterwards.

use std::time::{Duration, SystemTime};

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::client::caller::{Call, unavailable_time};
use serde_json::Value;

use super::Incident;
use super::outlets::{Outlets, eventually, find};
use crate::monitoring::files::{array, text};

/// For the length of an outage. Other tests share the CPU, so this is twice the guarantee.
const TOLERANCE: Duration = Duration::from_secs(10);

pub(super) async fn check_metrics(
    outlets: &Outlets<'_>,
    night: &[Incident],
    web: &[Call],
) -> anyhow::Result<()> {
    let labels = [
        ("/metric/client_cluster", "east"),
        ("/metric/import", "demo/web"),
    ];
    let shown = outlets.panel("services: Unavailable time", &labels).await?;

    let seen: Duration = night.iter().filter_map(|it| it.outage).sum();
    println!("unavailable: {shown:.1} s in Grafana, {seen:.1?} for the client");
    let shown = Duration::from_secs_f64(shown);
    ensure!(shown + 2 * TOLERANCE >= seen && shown <= unavailable_time(web) + 2 * TOLERANCE);

    let fired = outlets.query(
        "last_over_time(ALERTS[1h])",
        &[("/metric/alertname", "IsthmusUnavailabilityFast")],
    );
    fired.await.map(drop)
}

pub(super) async fn check_transfers(
    outlets: &Outlets<'_>,
    web: &[Call],
    shop: &[Call],
) -> anyhow::Result<()> {
    let routes = [
        ("demo/web", web, "west"),
        ("demo/shop", shop, "west"),
        ("demo/shop", shop, "south"),
    ];

    eventually("the transfers to be within 2 %", async || {
        let transfers = outlets.json("transfers --since 1h").await?;
        for (service, calls, server) in routes {
            let fields = [
                ("/service", service),
                ("/client_cluster", "east"),
                ("/server_cluster", server),
            ];
            compare_transfer(find(&transfers, "/transfers", &fields)?, calls)?;
        }
        Ok(())
    })
    .await
}

/// A call that has timed out can be counted or not.
fn compare_transfer(row: &Value, calls: &[Call]) -> anyhow::Result<()> {
    let served = calls
        .iter()
        .filter(|it| it.served_by.as_deref() == row["server_cluster"].as_str());
    let connections = served.clone().count() as f64;
    let bytes = served.map(|call| call.bytes).sum::<u64>() as f64;

    let number = |name: &str| row[name].as_f64().unwrap_or(0.0);
    let ratios = [
        number("connections") / connections,
        (number("sent_bytes") + number("received_bytes")) / bytes,
    ];

    let timed_out = calls.iter().filter(|call| call.has_timed_out).count() as f64;
    let expected = 0.98..=1.02 + timed_out / connections;
    let summary = format!("{row}: the client had {connections} connections with {bytes} bytes");
    ensure!(ratios.iter().all(|it| expected.contains(it)), "{summary}");
    println!("{summary}");
    Ok(())
}

pub(super) async fn check_incidents(
    outlets: &Outlets<'_>,
    night: &[Incident],
) -> anyhow::Result<()> {
    println!(
        "{}",
        outlets
            .cli_shows("incidents --since 12h", &["charts:"])
            .await?
    );
    let listed = outlets.json("incidents --since 12h").await?;

    for truth in night {
        compare_incident(&listed, truth).with_context(|| format!("{truth:?}"))?;
    }

    // A link that becomes slower or faster loses no packets.
    let loss = night
        .iter()
        .find(|it| it.problem == "link_lossy")
        .context("no loss")?;
    let slow = night
        .iter()
        .find(|it| it.problem == "link_slow")
        .context("no slow link")?;
    for incident in array(&listed, "/incidents") {
        let start = time(incident, "start_unix_millis")?;
        let is_false = incident["problem"] == loss.problem && start < slow.end + TOLERANCE;
        ensure!(!is_false, "{incident}");
    }

    let cut = find(&listed, "/incidents", &[("/problem", "link_down")])?;
    ensure!(
        find(cut, "/impacts", &[("/service", "demo/reports")]).is_err(),
        "{cut}"
    );
    let shop = find(cut, "/impacts", &[("/service", "demo/shop")])?;
    ensure!(array(shop, "/served_by").contains(&"south".into()), "{cut}");
    find(cut, "/changes", &[("/actor", "operator lab")])?;

    let slow = find(&listed, "/incidents", &[("/problem", "link_slow")])?;
    let shop = find(slow, "/impacts", &[("/service", "demo/shop")])?;
    ensure!(
        array(shop, "/served_by").contains(&"south".into()),
        "{slow}"
    );

    let deleted = find(&listed, "/incidents", &[("/problem", "not_exported")])?;
    find(deleted, "/changes", &[("/action", "export_removed")]).map(drop)
}

fn compare_incident(listed: &Value, truth: &Incident) -> anyhow::Result<()> {
    let began_within = |incident: &&Value| {
        let start = time(incident, "start_unix_millis");
        incident["problem"] == truth.problem
            && start.is_ok_and(|start| (truth.start - TOLERANCE..truth.end).contains(&start))
    };
    let mut incidents = array(listed, "/incidents").iter().filter(began_within);

    let fields = [("/service", truth.service), ("/client_cluster", "east")];
    let (incident, impact) = incidents
        .find_map(|incident| Some((incident, find(incident, "/impacts", &fields).ok()?)))
        .context("no incident has hit the service")?;
    ensure!(
        time(incident, "end_unix_millis")? >= truth.end - TOLERANCE,
        "{incident}"
    );

    if let Some(seen) = truth.outage {
        let shown = Duration::from_millis(impact["unavailable_millis"].as_u64().unwrap_or(0));
        println!(
            "{}: unavailable for {shown:.1?}, {seen:.1?} for the client",
            truth.problem
        );
        let expected = seen.saturating_sub(TOLERANCE)..=truth.failed + TOLERANCE;
        ensure!(expected.contains(&shown), "{incident}");
    }
    Ok(())
}

pub(super) async fn check_pages(outlets: &Outlets<'_>) -> anyhow::Result<()> {
    let texts = [
        "is slow",
        "denies connections",
        "unavailable for",
        "served by",
        "Charts of that time",
    ];
    outlets.page_shows("timeline", &texts, "timeline").await?;
    outlets
        .page_shows("transfers", &["demo/web", "demo/shop"], "transfers")
        .await?;
    outlets
        .cli_shows("transfers --csv", &["sent_bytes", ",demo/shop,east,"])
        .await?;

    let listed = outlets.json("incidents").await?;
    let charts_of = |problem| {
        let incident = find(&listed, "/incidents", &[("/problem", problem)])?;
        anyhow::Ok(text(incident, "/dashboard_path").trim_start_matches("/dashboard/"))
    };
    outlets
        .page_shows(
            charts_of("link_slow")?,
            &["network p50", "response p50"],
            "link",
        )
        .await?;
    outlets
        .page_shows(
            charts_of("policy_denied")?,
            &["failed or unavailable", "policy_denied"],
            "service",
        )
        .await?;

    // The chart has the slow time from before the restart.
    let server = outlets
        .lab
        .topology()
        .servers
        .first()
        .context("no server")?;
    let page = outlets
        .lab
        .observer()
        .get(server.http, "/dashboard/api/v1/latency?from=east&to=west");
    let page: Value = page.await?.parse()?;
    let mut medians = array(&page, "/pair/0/history")
        .iter()
        .filter_map(|it| it[1].as_u64());
    ensure!(
        medians.any(|micros| (540_000..710_000).contains(&micros)),
        "{page}"
    );
    Ok(())
}

fn time(incident: &Value, field: &str) -> anyhow::Result<SystemTime> {
    let millis = incident[field]
        .as_u64()
        .with_context(|| format!("no {field}: {incident}"))?;
    Ok(SystemTime::UNIX_EPOCH + Duration::from_millis(millis))
}
