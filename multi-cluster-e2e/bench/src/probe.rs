//! Measures when a service becomes reachable, with repeated HTTP requests on new connections.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Context;
use multi_cluster_e2e_lab::backend::BackendResponse;
use multi_cluster_e2e_lab::client::dns;
use multi_cluster_e2e_lab::observe::Observer;
use multi_cluster_e2e_lab::topology::{LabCluster, SERVICE_PORT};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Pause between attempts, and so the resolution of the results.
const PAUSE: Duration = Duration::from_millis(1);
/// Maximum size of a response in bytes.
const MAX_RESPONSE: u64 = 16 * 1024;
/// Maximum time of a measurement.
pub const TIMEOUT: Duration = Duration::from_secs(10);

/// Time from `start` until `service` responds at the address that DNS returns for `host`. `None`
/// after a timeout.
pub async fn response_by_name(
    cluster: &LabCluster,
    host: &str,
    service: &str,
    start: Instant,
) -> Option<Duration> {
    let attempt = || async {
        let response = dns::query(cluster.dns, host, "A").await.ok()?;
        let ip = response.addresses().first().copied()?;
        request((ip, SERVICE_PORT).into(), host, service).await
    };
    repeat(attempt, start).await
}

/// Time from `start` until `service` responds through the proxy at `address`. `None` after a
/// timeout.
pub async fn response_at(
    address: SocketAddr,
    host: &str,
    service: &str,
    start: Instant,
) -> Option<Duration> {
    repeat(|| request(address, host, service), start).await
}

/// The configuration that an Envoy has acknowledged: the versions of its clusters, endpoints and
/// routes. A new service changes all three.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcknowledgedVersions([String; 3]);

impl AcknowledgedVersions {
    /// Reads the versions from the status of the agent.
    pub async fn get(observer: &Observer, cluster: &LabCluster) -> anyhow::Result<Self> {
        let status = observer.status(cluster.agent_http).await?;
        let acked = status
            .pointer("/xds/0/acked")
            .context("no Envoy is connected to the agent")?;

        let version = |kind: &str| {
            let version = acked.get(kind).and_then(Value::as_str);
            version
                .map(str::to_owned)
                .with_context(|| format!("the Envoy has not acknowledged {kind}"))
        };
        Ok(Self([version("cds")?, version("eds")?, version("rds")?]))
    }

    fn all_differ(&self, other: &Self) -> bool {
        self.0
            .iter()
            .zip(&other.0)
            .all(|(version, other)| version != other)
    }

    /// Time from `start` until the Envoy has acknowledged other versions of all types. `None` after
    /// a timeout.
    pub async fn all_replaced(
        &self,
        observer: &Observer,
        cluster: &LabCluster,
        start: Instant,
    ) -> Option<Duration> {
        let attempt = || async {
            let now = Self::get(observer, cluster).await.ok()?;
            if now.all_differ(self) { Some(()) } else { None }
        };
        repeat(attempt, start).await
    }
}

async fn repeat<Fut: Future<Output = Option<()>>>(
    attempt: impl Fn() -> Fut,
    start: Instant,
) -> Option<Duration> {
    while start.elapsed() < TIMEOUT {
        let left = TIMEOUT.saturating_sub(start.elapsed());
        if let Ok(Some(())) = tokio::time::timeout(left, attempt()).await {
            return Some(start.elapsed());
        }
        tokio::time::sleep(PAUSE).await;
    }
    None
}

/// Sends one request. Only a complete response with status 200 from `service` counts.
async fn request(address: SocketAddr, host: &str, service: &str) -> Option<()> {
    let mut stream = TcpStream::connect(address).await.ok()?;
    let head =
        format!("GET / HTTP/1.1\r\nhost: {host}:{SERVICE_PORT}\r\nconnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).await.ok()?;
    let mut stream = stream.take(MAX_RESPONSE);
    let mut bytes = Vec::new();

    // Does not wait for the end of the connection, because a proxy may keep it open.
    while stream.read_buf(&mut bytes).await.ok()? > 0 {
        let text = String::from_utf8_lossy(&bytes);
        if let Some(responding) = responding_service(&text) {
            return if responding == service {
                Some(())
            } else {
                None
            };
        }

        if text.contains("\r\n\r\n") && !text.starts_with(SUCCESS) {
            return None;
        }
    }

    None
}

/// First bytes of a successful response.
const SUCCESS: &str = "HTTP/1.1 200 ";

fn responding_service(response: &str) -> Option<String> {
    let body = response.strip_prefix(SUCCESS)?.split_once("\r\n\r\n")?.1;
    // The body may be chunked, so the JSON starts at the first brace and ends at the last one.
    let json = body.get(body.find('{')?..=body.rfind('}')?)?;
    Some(serde_json::from_str::<BackendResponse>(json).ok()?.service)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BODY: &str = r#"{"cluster":"west","service":"p1","pod":"p1-1","path":"/","headers":{}}"#;

    #[test]
    fn only_complete_successful_responses_count() {
        let response = format!("HTTP/1.1 200 OK\r\nx: y\r\n\r\n{BODY}");
        let chunked = format!(
            "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n46\r\n{BODY}\r\n0\r\n\r\n"
        );
        assert_eq!(responding_service(&response).as_deref(), Some("p1"));
        assert_eq!(responding_service(&chunked).as_deref(), Some("p1"));

        for invalid in [
            "",
            "HTTP/1.1 503 no\r\n\r\n",
            "HTTP/1.1 200 OK\r\n\r\n",
            "HTTP/1.1 200 OK\r\n\r\n{\"clu",
        ] {
            assert_eq!(responding_service(invalid), None, "{invalid:?}");
        }

        assert_eq!(responding_service(&response.replace("200", "404")), None);
    }
}
