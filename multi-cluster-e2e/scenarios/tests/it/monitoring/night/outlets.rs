//! Reads what an operator sees.

use std::time::Duration;

use anyhow::{Context, ensure};
use federation_testkit::browser::Browser;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{isthmus_json, run_isthmus};
use serde_json::Value;
use tokio::sync::Mutex;

use crate::monitoring::files::{array, dashboards, text};
use crate::monitoring::prometheus::Prometheus;

const TIMEOUT: Duration = Duration::from_secs(150);

pub(super) struct Outlets<'a> {
    pub(super) lab: &'a Lab,
    prometheus: Prometheus<'a>,
    pub(super) browser: Mutex<Browser>,
}

/// Repeats `check` until it succeeds.
pub(super) async fn eventually<T>(
    what: &str,
    check: impl AsyncFn() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    // Most checks start a process, so they are less frequent than usual.
    let ticks = Mutex::new(tokio::time::interval(Duration::from_millis(500)));
    let poll = || async {
        ticks.lock().await.tick().await;
        Ok(Condition::from_result(check().await))
    };
    Ok(wait_until(what, TIMEOUT, poll).await?.0)
}

/// The first element of a list that has these fields.
pub(super) fn find<'a>(
    value: &'a Value,
    list: &str,
    fields: &[(&str, &str)],
) -> anyhow::Result<&'a Value> {
    let has_fields = |row: &&Value| fields.iter().all(|(name, it)| text(row, name) == *it);
    let found = array(value, list).iter().find(has_fields);
    found.with_context(|| format!("nothing has {fields:?} in {value}"))
}

impl<'a> Outlets<'a> {
    pub(super) fn new(lab: &'a Lab, prometheus: Prometheus<'a>, browser: Browser) -> Self {
        Self {
            lab,
            prometheus,
            browser: Mutex::new(browser),
        }
    }

    pub(super) async fn json(&self, command: &str) -> anyhow::Result<Value> {
        isthmus_json(self.lab, &Vec::from_iter(command.split(' '))).await
    }

    /// Waits until the output of a command has all `texts`, and returns it.
    pub(super) async fn cli_shows(&self, command: &str, texts: &[&str]) -> anyhow::Result<String> {
        let arguments = Vec::from_iter(command.split(' '));
        eventually(
            &format!("isthmus {command} to show {texts:?}"),
            async || {
                let output = run_isthmus(self.lab, &arguments).await?.to_string();
                ensure!(texts.iter().all(|text| output.contains(text)), "{output}");
                Ok(output)
            },
        )
        .await
    }

    /// Waits until a page has all `texts`, and returns its text.
    pub(super) async fn page_shows(
        &self,
        path: &str,
        texts: &[&str],
        picture: &str,
    ) -> anyhow::Result<String> {
        let server = self.lab.topology().servers.first().context("no server")?;
        let url = format!("http://{}/dashboard/{path}", server.http);

        let mut browser = self.browser.lock().await;
        let mut shown = String::new();
        for (width, screen) in [(390, "phone"), (1_280, "desktop")] {
            browser.set_screen(width, 800, "light").await?;
            shown = browser.open(&url, texts).await?;
            browser
                .save_screenshot(&format!("{picture}-{screen}"))
                .await?;

            let overflow = browser.evaluate(OVERFLOWING_TEXTS).await?;
            ensure!(overflow == "", "{path} on a {screen}: {overflow}");
            let needed = browser
                .evaluate("document.documentElement.scrollWidth")
                .await?;
            ensure!(needed == width, "{path} on a {screen} is {needed} px wide");
        }

        let errors = browser.take_errors();
        ensure!(errors.is_empty(), "{path}: {errors:?}");
        // An open page would refresh for the rest of the night.
        browser.open("about:blank", &[]).await?;
        Ok(shown)
    }

    /// The value of the series with `labels` in a Grafana panel, named as `dashboard: title`.
    pub(super) async fn panel(&self, name: &str, labels: &[(&str, &str)]) -> anyhow::Result<f64> {
        let mut queries = Vec::new();
        for dashboard in dashboards()? {
            queries.extend(dashboard.queries()?);
        }

        let query = queries.iter().find(|it| it.origin == format!("{name} A"));
        self.query(&query.context("no such panel")?.text, labels)
            .await
    }

    /// Waits until an alert is pending or fires.
    pub(super) async fn alert_is_active(&self, name: &str) -> anyhow::Result<()> {
        let labels = [("/metric/alertname", name)];
        eventually(name, async || self.query("ALERTS", &labels).await.map(drop)).await
    }

    pub(super) async fn query(&self, query: &str, labels: &[(&str, &str)]) -> anyhow::Result<f64> {
        let data = self.prometheus.get("query", &[("query", query)]).await?;
        Ok(text(find(&data, "/result", labels)?, "/value/1").parse()?)
    }

    /// The access log of a cluster's gateway, as a list.
    pub(super) fn access_log(&self, cluster: &str) -> anyhow::Result<Value> {
        let log = std::fs::read_to_string(self.lab.layout().log(&format!("{cluster}-gateway")))?;
        let lines = log.lines().filter_map(|line| line.parse::<Value>().ok());
        Ok(lines.filter(|line| line.get("verdict").is_some()).collect())
    }
}

/// The texts of the latency matrix that are wider than their cell, and so cover others.
const OVERFLOWING_TEXTS: &str = "[...document.querySelectorAll('.matrix td span')]
    .filter((half) => half.scrollWidth > half.clientWidth).map((half) => half.textContent).join()";
