//! The pages of the dashboard and the CLI agree about traffic, and about a cluster whose only
//! gateway is killed.

use anyhow::Context;
use multi_cluster_e2e_lab::client::connection::Connection;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::PortChoice;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{TIMEOUT, run_isthmus};
use serde_json::{Value, json};

use super::files::array;

const HOST: &str = "echo.demo.svc.clusterset.local:8080";

async fn page(lab: &Lab, path: &str) -> anyhow::Result<Value> {
    let http = lab.topology().servers.first().context("no server")?.http;
    Ok(lab
        .observer()
        .get(http, &format!("/dashboard/api/v1/{path}"))
        .await?
        .parse()?)
}

async fn cli(lab: &Lab, arguments: &[&str]) -> anyhow::Result<Value> {
    Ok(run_isthmus(lab, &[arguments, &["-o", "json"]].concat())
        .await?
        .stdout
        .parse()?)
}

/// The first element of a list that has this value.
fn find<'a>(page: &'a Value, list: &str, field: &str, value: &str) -> &'a Value {
    array(page, list)
        .iter()
        .find(|row| row[field] == value)
        .unwrap_or(&Value::Null)
}

async fn wait_for(
    what: &str,
    check: impl AsyncFn() -> anyhow::Result<(bool, Value)>,
) -> anyhow::Result<()> {
    let condition = || async {
        let (is_met, seen) = check().await?;
        Ok(if is_met {
            Condition::Met(())
        } else {
            Condition::NotMet(seen.to_string())
        })
    };
    wait_until(what, 3 * TIMEOUT, condition).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_and_cli_show_the_same_numbers() -> anyhow::Result<()> {
    let clusters = vec!["east".parse()?, "west".parse()?];
    let lab = Lab::temporary(LabSpec {
        servers: 1,
        clusters,
        envoy: true,
        ports: PortChoice::Random,
        ..LabSpec::default()
    })
    .await?;
    let mut envoy = Connection::open(
        lab.cluster("east")?
            .envoy
            .as_ref()
            .context("no Envoy")?
            .outbound,
    )
    .await?;
    for _ in 0..85 {
        envoy.get(HOST, TIMEOUT).await?;
        lab.curl("east", &format!("http://{HOST}/")).await?;
    }
    wait_for(
        "the calls through Envoy and the gateway to have one rate",
        async || {
            let top = cli(&lab, &["top", "services", "--cluster", "east"]).await?;
            let echo = &find(&top, "/rows", "name", "echo")["inbound"];

            let rates = json!([
                echo["per_minute"],
                find(
                    &cli(&lab, &["traffic", "demo/echo", "--from", "east"]).await?,
                    "/calls",
                    "served_by",
                    "west"
                )["per_minute"],
                find(
                    &page(&lab, "graph?cluster=east").await?,
                    "/nodes",
                    "name",
                    "echo"
                )["inbound"]["per_minute"],
                find(
                    &page(&lab, "services/demo/echo").await?,
                    "/calls",
                    "from",
                    "east"
                )["per_minute"],
                find(&page(&lab, "map").await?, "/flows", "from", "east")["calls"],
                page(&lab, "latency").await?["calls"][0][1]["per_minute"],
            ]);

            let rounded = |rate: &Value| rate.as_f64().map(f64::round);
            let agree = array(&rates, "")
                .iter()
                .all(|rate| rounded(rate) == rounded(&rates[0]));

            // The lab makes calls too while it starts.
            Ok((
                agree && echo["total"].as_u64() >= Some(170),
                json!([echo, rates]),
            ))
        },
    )
    .await?;

    lab.stop("west-gateway", true).await?;
    wait_for("all pages to show west without a gateway", async || {
        let _refused = lab.curl("east", &format!("http://{HOST}/")).await;
        let latency = page(&lab, "latency").await?;
        let seen = json!([
            find(&page(&lab, "overview").await?, "/clusters", "id", "west")["running_gateways"],
            page(&lab, "clusters/west").await?["links"],
            page(&lab, "services/demo/whoami").await?["callers"]["west"]["state"],
            [latency["rows"][0][1][2], latency["rows"][1][0]],
        ]);
        Ok((seen == json!([0, [], "down", [false, null]]), seen))
    })
    .await?;
    lab.down().await
}
