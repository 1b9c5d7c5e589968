//! A Prometheus server that scrapes a lab.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::TIMEOUT;
use serde_json::Value;
use url::form_urlencoded::Serializer;

use super::files::{Query, array, list, text};

/// Name of the program and of its process in the lab.
const NAME: &str = "prometheus";

/// A running Prometheus, which stops with its lab.
#[derive(Debug)]
pub(crate) struct Prometheus<'a> {
    lab: &'a Lab,
    address: SocketAddr,
}

impl<'a> Prometheus<'a> {
    /// Starts Prometheus with the configuration from the lab and the rules of the repository.
    pub(crate) async fn start(lab: &'a Lab) -> anyhow::Result<Self> {
        let config = lab.layout().prometheus();
        let rules = config.with_file_name("alerts");
        std::fs::create_dir(&rules)?;
        for path in list("deploy/alerts", "yaml")? {
            std::fs::copy(&path, rules.join(path.file_name().context("no name")?))?;
        }

        let ip = lab
            .topology()
            .servers
            .first()
            .context("a lab without servers")?
            .http
            .ip();

        let address = Ports::new(PortChoice::Random).pick(ip, 9090)?;
        let data = config.with_file_name("prometheus");

        let args = [
            format!("--config.file={}", config.display()),
            format!("--storage.tsdb.path={}", data.display()),
            format!("--web.listen-address={address}"),
        ];

        lab.launch(
            NAME,
            Binaries::prometheus(NAME)?,
            args.map(Into::into).into(),
        )?;

        let check = || async {
            Ok(Condition::from_result(
                lab.observer().get(address, "/-/ready").await,
            ))
        };

        wait_until("Prometheus to be ready", TIMEOUT, check)
            .await
            .with_context(|| lab.log_tail(NAME))?;
        Ok(Self { lab, address })
    }

    /// Sends a request to the HTTP API and returns `data` of the response.
    pub(crate) async fn get(
        &self,
        path: &str,
        parameters: &[(&str, &str)],
    ) -> anyhow::Result<Value> {
        let parameters = Serializer::new(String::new())
            .extend_pairs(parameters)
            .finish();

        let response = self
            .lab
            .observer()
            .get(self.address, &format!("/api/v1/{path}?{parameters}"))
            .await?;

        let mut response: Value = serde_json::from_str(&response)?;
        ensure!(response["status"] == "success", "{response}");
        Ok(response["data"].take())
    }

    /// Waits until a query returns a number. An invalid query fails immediately.
    pub(crate) async fn wait_data(&self, query: &Query, timeout: Duration) -> anyhow::Result<()> {
        let check = || async {
            let data = self.get("query", &[("query", &query.text)]).await?;
            let number = |sample: &Value| {
                text(sample, "/value/1")
                    .parse::<f64>()
                    .is_ok_and(f64::is_finite)
            };

            let has_number = array(&data, "/result").iter().any(number);
            Ok(if has_number {
                Condition::Met(())
            } else {
                Condition::NotMet(data.to_string())
            })
        };

        wait_until(
            &format!("data for {}: {}", query.origin, query.text),
            timeout,
            check,
        )
        .await
        .map(drop)
    }
}
