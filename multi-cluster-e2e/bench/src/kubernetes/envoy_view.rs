//! Reads the endpoints of an Envoy from its admin interface.

use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, bail};
use serde_json::Value;

use super::agent::GATEWAY_PORT;
use super::services::{NAMESPACE, PORT, Service, TARGET_PORT};

/// Pause between requests. It does not affect the result.
const PAUSE: Duration = Duration::from_millis(5);
/// Mean rounding error of `update_time`, which Envoy rounds down to milliseconds.
const ROUNDING_ERROR: Duration = Duration::from_micros(500);

/// Reads the current endpoints of an Envoy, and when it applied them.
#[derive(Debug)]
pub(super) struct EnvoyView {
    http: reqwest::Client,
    admin: SocketAddr,
    endpoint_count: EndpointCount,
}

/// Where the configuration shows whether the endpoints in `west` are ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EndpointCount {
    /// The number of listed endpoints behind the gateway of `west`.
    Listed,
    /// The number of endpoints with their own address.
    Endpoints,
}

impl EnvoyView {
    pub(super) fn new(admin: SocketAddr, endpoint_count: EndpointCount) -> anyhow::Result<Self> {
        let http = reqwest::Client::builder()
            .no_proxy()
            .tcp_nodelay(true)
            .timeout(Duration::from_secs(5));

        Ok(Self {
            http: http.build()?,
            admin,
            endpoint_count,
        })
    }

    /// Fails unless the Envoy is ready.
    pub(super) async fn check_ready(&self) -> anyhow::Result<()> {
        let url = format!("http://{}/ready", self.admin);
        self.http.get(url).send().await?.error_for_status()?;
        Ok(())
    }

    /// Waits until the Envoy has the present endpoints of a service. Returns when it applied them,
    /// to half a millisecond.
    pub(super) async fn wait_applied(
        &self,
        service: &Service,
        timeout: Duration,
    ) -> anyhow::Result<Instant> {
        let start = Instant::now();

        loop {
            let dump = self.endpoints(&service.name).await?;
            let current = match self.endpoint_count {
                EndpointCount::Listed => {
                    count(&dump, "/endpoint/additional_addresses/0", GATEWAY_PORT)
                }
                EndpointCount::Endpoints => count(&dump, "/endpoint", TARGET_PORT),
            };
            if current == service.ready() as u64 {
                return self.applied_at(&service.name).await;
            }

            if start.elapsed() > timeout {
                let name = &service.name;
                let time = timeout.as_millis();
                let ready = service.ready();
                bail!("{name} has {current} endpoints instead of {ready} after {time} ms");
            }

            tokio::time::sleep(PAUSE).await;
        }
    }

    /// When the Envoy applied the last endpoints of a service.
    async fn applied_at(&self, service: &str) -> anyhow::Result<Instant> {
        let name = match self.endpoint_count {
            EndpointCount::Listed => format!("cluster.{NAMESPACE}/{service}_{PORT}."),
            EndpointCount::Endpoints => format!("cluster.outbound|{PORT}||{service}.{NAMESPACE}."),
        };

        // The filter is a regular expression, in which a dot matches any character.
        let filter = format!("{}.*update_time$", name.replace('|', "."));
        let url = format!("http://{}/stats?format=json&filter={filter}", self.admin);

        let response = self
            .http
            .get(url)
            .send()
            .await
            .context("the Envoy does not respond")?;

        let stats: Value = serde_json::from_slice(&response.bytes().await?)?;
        let now = (Instant::now(), SystemTime::now());
        let applied = update_time(&stats, &name)
            .with_context(|| format!("the Envoy has no update_time of {service}"))?;
        let ago = now
            .1
            .duration_since(UNIX_EPOCH + applied + ROUNDING_ERROR)
            .unwrap_or_default();

        now.0
            .checked_sub(ago)
            .context("the update is older than the uptime of this machine")
    }

    async fn endpoints(&self, service: &str) -> anyhow::Result<Value> {
        // Percent-encoded `outbound\|80\|\|NAME\.bench\..*`.
        let name = format!("outbound%5C%7C{PORT}%5C%7C%5C%7C{service}%5C.{NAMESPACE}%5C..%2A");
        let url = format!(
            "http://{}/config_dump?include_eds&resource=dynamic_endpoint_configs&name_regex={name}",
            self.admin
        );

        let response = self
            .http
            .get(url)
            .send()
            .await
            .context("the Envoy does not respond")?;
        Ok(serde_json::from_slice(&response.bytes().await?)?)
    }
}

/// Counts the healthy endpoints whose address below the JSON pointer `at` has this port, anywhere
/// in a dump.
fn count(dump: &Value, at: &str, port: u16) -> u64 {
    let found_port = dump
        .pointer(&format!("{at}/address/socket_address/port_value"))
        .and_then(Value::as_u64);
    let health = dump.get("health_status").and_then(Value::as_str);

    match dump {
        _ if found_port == Some(port.into()) => {
            u64::from(matches!(health, None | Some("HEALTHY" | "UNKNOWN")))
        }
        Value::Array(items) => items.iter().map(|item| count(item, at, port)).sum(),
        Value::Object(fields) => fields.values().map(|field| count(field, at, port)).sum(),
        _ => 0,
    }
}

/// Time of the last update of the cluster with this prefix, since the Unix epoch.
fn update_time(stats: &Value, prefix: &str) -> Option<Duration> {
    let stats = stats.get("stats")?.as_array()?.iter();
    let matches = |stat: &&Value| {
        let name = stat.get("name").and_then(Value::as_str);
        name.is_some_and(|name| name.starts_with(prefix) && name.ends_with(".update_time"))
    };

    stats
        .filter(matches)
        .find_map(|stat| stat.get("value")?.as_u64())
        .map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn healthy_endpoints_are_found() {
        let endpoint = |port: u16, weight: u64| {
            json!({
                "endpoint": {"address": {"socket_address": {"address": "10.0.0.1", "port_value": port}}},
                "load_balancing_weight": weight,
            })
        };

        let dump = json!({"configs": [{"endpoint_config": {"endpoints": [
            {"lb_endpoints": [endpoint(1, 5)]}, {"lb_endpoints": [endpoint(2, 7)]},
        ]}}]});
        assert_eq!(
            (count(&dump, "/endpoint", 2), count(&dump, "/endpoint", 3)),
            (1, 0)
        );

        let mut unhealthy = endpoint(2, 7);
        unhealthy["health_status"] = json!("UNHEALTHY");
        assert_eq!(count(&unhealthy, "/endpoint", 2), 0);
    }

    #[test]
    fn update_time_of_a_cluster_is_found() {
        let stat = |name: &str, value: u64| json!({"name": name, "value": value});
        let stats = json!({"stats": [
            stat("cluster.outbound|80||s1.bench.svc.lb.update_time", 3),
            stat("cluster.outbound|80||s10.bench.svc.update_time", 4),
        ]});
        let of = |prefix: &str| update_time(&stats, prefix).map(|time| time.as_millis());
        assert_eq!(of("cluster.outbound|80||s10.bench."), Some(4));
        assert_eq!(of("cluster.outbound|80||s2.bench."), None);
    }
}
