//! Prometheus scrapes a lab with traffic: all panels have data, all rules can be evaluated, and no
//! alert fires.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::client::load::{Load, LoadSpec};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::PortChoice;
use multi_cluster_e2e_lab::render::manifests::{PodEntry, ServiceManifest};

use super::alerts::rules;
use super::files::{Query, array, dashboards, text};
use super::prometheus::Prometheus;

const HOST: &str = "echo.demo.svc.clusterset.local:8080";
/// Maximum time to wait for data. Gateways probe each other every 10 seconds, and a rate needs two
/// samples.
const DATA_TIMEOUT: Duration = Duration::from_secs(60);
/// Labels whose names look like those of metrics.
const LABELS: [&str; 2] = ["envoy_cluster_name", "envoy_response_code_class"];
/// A healthy lab has no series of this metric.
const SLOW_LINKS: &str = "isthmus_slow_link_round_trip_seconds";

#[tokio::test(flavor = "multi_thread")]
async fn healthy_lab_fills_all_panels_and_fires_no_alert() -> anyhow::Result<()> {
    let clusters = vec!["east".parse()?, "west".parse()?];
    let spec = LabSpec {
        servers: 1,
        clusters,
        envoy: true,
        ports: PortChoice::Random,
        ..LabSpec::default()
    };
    let lab = Lab::temporary(spec).await?;
    let prometheus = Prometheus::start(&lab).await?;
    let scraped = Query {
        origin: "all processes".to_owned(),
        text: "count(up == 1) == 7".to_owned(),
    };
    prometheus.wait_data(&scraped, DATA_TIMEOUT).await?;
    let load = start_traffic(&lab).await?;

    let end = Instant::now() + DATA_TIMEOUT;
    let mut panels = 0;
    let mut empty = Vec::new();
    // This lab has no sidecars. `multi-cluster-e2e/pods/soak/test_alerts.py` tests the dashboards
    // and rules of the mesh.
    for dashboard in dashboards()?
        .into_iter()
        .filter(|dashboard| !dashboard.name.starts_with("mesh-"))
    {
        for query in dashboard.queries()? {
            // The timeout is for all queries together, because they wait for the same data.
            let left = end
                .saturating_duration_since(Instant::now())
                .max(Duration::from_secs(1));

            empty.extend(
                prometheus
                    .wait_data(&query, left)
                    .await
                    .err()
                    .map(|error| format!("{error:#}")),
            );
            panels += 1;
        }

        for (series, label) in dashboard.variable_sources()? {
            let values = prometheus
                .get(&format!("label/{label}/values"), &[("match[]", &series)])
                .await?;
            ensure!(
                values.as_array().is_some_and(|values| !values.is_empty()),
                "no values for {series} {label}"
            );
        }
    }
    ensure!(
        empty.is_empty(),
        "{} of {panels} queries have no data: {empty:#?}",
        empty.len()
    );
    println!("{panels} queries of panels have data");
    check_rules(&prometheus).await?;
    let status = lab.operator()?.status().await?;
    ensure!(
        status.ending.is_empty() && status.expired.is_empty(),
        "{status:?}"
    );
    let result = load.stop().await;
    ensure!(result.failed == 0 && result.answered > 0, "{result:?}");
    lab.down().await
}

/// Starts requests through an Envoy, sends one through a gateway, and changes the configuration of
/// the Envoys.
async fn start_traffic(lab: &Lab) -> anyhow::Result<Load> {
    let envoy = lab.cluster("east")?.envoy.as_ref().context("no Envoy")?;
    let spec = LoadSpec {
        dial: envoy.outbound,
        host: HOST.to_owned(),
        connections: 4,
        rate: 40,
    };

    let load = Load::start(spec).await?;
    lab.curl("east", &format!("http://{HOST}/")).await?;

    let west = lab.cluster("west")?;
    let pod = west.backends_of("echo").next().context("no backend")?;
    let pod = PodEntry {
        name: pod.pod.clone(),
        address: pod.address,
        ready: true,
    };

    lab.save_manifest("west", &ServiceManifest::exported(west, "late", pod))?;
    Ok(load)
}

/// Checks that all metrics in rules exist, that all rules are evaluated without errors, and that no
/// alert is pending.
async fn check_rules(prometheus: &Prometheus<'_>) -> anyhow::Result<()> {
    let rules = rules()?;
    let in_name = |c: char| c.is_ascii_alphanumeric() || "_:".contains(c);
    let metrics: BTreeSet<&str> = rules
        .iter()
        .filter(|rule| rule.group != "isthmus-mesh")
        .flat_map(|rule| rule.expr.split(|c| !in_name(c)))
        .filter(|name| {
            ["isthmus_", "isthmus:", "envoy_"]
                .iter()
                .any(|prefix| name.starts_with(prefix))
        })
        .filter(|name| !LABELS.contains(name) && *name != SLOW_LINKS)
        .collect();

    for name in metrics {
        let query = Query {
            origin: "a rule".to_owned(),
            text: format!("count({name})"),
        };
        prometheus.wait_data(&query, DATA_TIMEOUT).await?;
    }

    let loaded = prometheus.get("rules", &[]).await?;
    let loaded: Vec<_> = array(&loaded, "/groups")
        .iter()
        .flat_map(|group| array(group, "/rules"))
        .collect();

    ensure!(
        loaded.len() == rules.len(),
        "{} of {} rules are loaded",
        loaded.len(),
        rules.len()
    );

    for rule in loaded {
        ensure!(text(rule, "/health") == "ok", "{rule}");
        ensure!(
            matches!(text(rule, "/state"), "" | "inactive"),
            "an alert in a healthy lab: {rule}"
        );
    }

    Ok(())
}
