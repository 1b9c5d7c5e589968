//! The metrics listener of a pod, and its page.

use std::collections::BTreeMap;
use std::net::IpAddr;

use agent_inject::bootstrap::{METRICS_PORT, Pod, render};
use agent_inject::scrape::{NODE_KEY, ScrapeTarget};
use serde_json::{Value, json};

/// Copies what telemetry needs from the bootstrap that the injector writes for a pod.
pub fn add_metrics_listener(bootstrap: &mut Value, pod: IpAddr, targets: &[ScrapeTarget]) {
    let settings = json!({
        "cluster": "east", "trust_domain": "east.lab", "agent": "agent:15012", "ca_config_map": "", "proxy_image": "",
        "telemetry": true,
    });

    let text = render(
        &serde_json::from_value(settings).unwrap(),
        &Pod {
            scrape_targets: targets.into(),
            ..Pod::default()
        },
    );

    // Each test has its own address.
    let text = text
        .replace("$(POD_IP)", &pod.to_string())
        .replace("127.0.0.1", &pod.to_string());
    let injected: Value = text.parse().unwrap();

    let named = |kind: &str, prefixes: &[&str]| -> Vec<Value> {
        let all = injected["static_resources"][kind]
            .as_array()
            .unwrap()
            .iter();

        all.filter(|one| {
            prefixes
                .iter()
                .any(|prefix| one["name"].as_str().unwrap().starts_with(prefix))
        })
        .cloned()
        .collect()
    };

    bootstrap["static_resources"]["listeners"] = named("listeners", &["metrics"]).into();
    bootstrap["static_resources"]["listeners"][0]["additional_addresses"] = json!([]);
    bootstrap["static_resources"]["clusters"]
        .as_array_mut()
        .unwrap()
        .extend(named("clusters", &["admin", "application"]));

    // Without the first filter, which adds the token.
    let options =
        "/typed_extension_protocol_options/envoy.extensions.upstreams.http.v3.HttpProtocolOptions";
    let options = format!("/static_resources/clusters/0{options}");
    let filters = injected.pointer(&options).unwrap()["http_filters"]
        .as_array()
        .unwrap();
    bootstrap.pointer_mut(&options).unwrap()["http_filters"] = filters[1..].into();

    bootstrap["admin"] = injected["admin"].clone();
    bootstrap["stats_eviction_interval"] = injected["stats_eviction_interval"].clone();
    for key in ["isthmus_telemetry", NODE_KEY] {
        bootstrap["node"]["metadata"][key] = injected["node"]["metadata"][key].clone();
    }
}

/// The series of a scrape, with their values.
#[derive(Debug)]
pub struct Page(pub BTreeMap<String, f64>);

impl Page {
    /// Fails if the page is not UTF-8 or has a series twice, as Prometheus would.
    pub async fn scrape(pod: IpAddr) -> Self {
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let accept = "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited";
        let request = client
            .get(format!("http://{pod}:{METRICS_PORT}/metrics"))
            .header("accept", accept);
        let text =
            String::from_utf8(request.send().await.unwrap().bytes().await.unwrap().into()).unwrap();
        let mut series = BTreeMap::new();

        for line in text
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            let (name, value) = line.rsplit_once(' ').unwrap();
            assert_eq!(
                series.insert(name.to_owned(), value.parse().expect(line)),
                None,
                "{line}"
            );
        }

        Self(series)
    }

    /// The series of a metric that have all these labels, which are written as `name="value"`.
    pub fn series<'a>(
        &'a self,
        metric: &'a str,
        labels: &'a [&str],
    ) -> impl Iterator<Item = (&'a String, &'a f64)> {
        self.0.iter().filter(move |(name, _)| {
            name.split('{').next() == Some(metric)
                && labels.iter().all(|label| name.contains(label))
        })
    }

    #[expect(
        clippy::cast_possible_truncation,
        reason = "counters are small integers"
    )]
    pub fn sum(&self, metric: &str, labels: &[&str]) -> u64 {
        self.series(metric, labels)
            .map(|(_, value)| *value as u64)
            .sum()
    }
}
