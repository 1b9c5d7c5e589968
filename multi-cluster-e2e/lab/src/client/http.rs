//! HTTP requests as a pod of a cluster sends them: it resolves the name with the cluster's DNS
//! server and connects to the result.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use serde::Serialize;

use super::dns;
use crate::backend::BackendResponse;
use crate::topology::LabCluster;

/// Timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The response to a request.
#[derive(Debug, Clone, Serialize)]
pub struct HttpResponse {
    /// The address that the client connected to.
    pub dialed: SocketAddr,
    /// The status code.
    pub status: u16,
    /// The headers, in order.
    pub headers: Vec<(String, String)>,
    /// The body as text.
    pub body: String,
    /// The duration including name resolution, in microseconds.
    pub micros: u128,
}

impl HttpResponse {
    /// Parses the response of a sample backend. An error if the status is not 200.
    pub fn backend(&self) -> anyhow::Result<BackendResponse> {
        if self.status != 200 {
            bail!(
                "HTTP {} from {}: {}",
                self.status,
                self.dialed,
                self.body.trim()
            );
        }

        serde_json::from_str(&self.body)
            .with_context(|| format!("the response is not from a sample backend: {}", self.body))
    }
}

/// Sends a GET request from `cluster`, without a proxy.
pub async fn get(cluster: &LabCluster, url: &str) -> anyhow::Result<HttpResponse> {
    let started = Instant::now();
    let url = parse(url)?;
    let host = url
        .host_str()
        .context("the URL contains no host")?
        .to_owned();
    let port = url
        .port_or_known_default()
        .context("the URL contains no port")?;

    let answer = dns::query(cluster.dns, &host, "A").await?;
    let Some(ip) = answer.addresses().first().copied() else {
        bail!(
            "cluster {} cannot resolve {host}: {}",
            cluster.id,
            answer.brief()
        );
    };

    send(url, &host, SocketAddr::new(ip, port), None, started).await
}

/// Sends a GET request through a cluster's Envoy, as a pod with a proxy does.
pub async fn get_through_envoy(cluster: &LabCluster, url: &str) -> anyhow::Result<HttpResponse> {
    let started = Instant::now();
    let Some(envoy) = &cluster.envoy else {
        bail!(
            "cluster {} has no Envoy: start the lab with --envoy",
            cluster.id
        );
    };

    let mut url = parse(url)?;
    let host = url
        .host_str()
        .context("the URL contains no host")?
        .to_owned();
    let authority = match url.port() {
        Some(port) => format!("{host}:{port}"),
        None => host.clone(),
    };

    let outbound = envoy.outbound;
    if url.set_port(Some(outbound.port())).is_err() {
        bail!("{url} cannot be requested through a proxy");
    }

    send(url, &host, outbound, Some(authority), started).await
}

/// Sends a GET request on a new connection to `dial`. `authority` replaces the Host header.
async fn send(
    url: reqwest::Url,
    host: &str,
    dial: SocketAddr,
    authority: Option<String>,
    started: Instant,
) -> anyhow::Result<HttpResponse> {
    // Only http:// URLs get here, and reading the system's root certificates takes longer than a
    // request.
    let client = reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .redirect(reqwest::redirect::Policy::none())
        .timeout(REQUEST_TIMEOUT)
        .resolve(host, dial)
        .build()?;

    let mut request = client.get(url.clone());
    if let Some(authority) = authority {
        request = request.header("host", authority);
    }

    let response = request
        .send()
        .await
        .with_context(|| format!("the request for {url} to {dial} failed"))?;
    let status = response.status().as_u16();
    let text = |value: &reqwest::header::HeaderValue| {
        String::from_utf8_lossy(value.as_bytes()).into_owned()
    };

    let headers = response
        .headers()
        .iter()
        .map(|(name, value)| (name.to_string(), text(value)))
        .collect();

    let body = response
        .text()
        .await
        .with_context(|| format!("the response for {url} from {dial} was interrupted"))?;

    Ok(HttpResponse {
        dialed: dial,
        status,
        headers,
        body,
        micros: started.elapsed().as_micros(),
    })
}

fn parse(url: &str) -> anyhow::Result<reqwest::Url> {
    let parsed = reqwest::Url::parse(url).with_context(|| format!("{url:?} is not a URL"))?;
    if parsed.scheme() != "http" {
        bail!("{url:?} must begin with http://: the gateways add TLS between clusters");
    }
    Ok(parsed)
}
