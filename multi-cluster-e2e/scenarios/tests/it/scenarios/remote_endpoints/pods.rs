//! A service `web` whose pods run inside the test, and an Envoy in `east` that calls it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context;
use multi_cluster_e2e_lab::client::connection::Connection;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::TIMEOUT;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::error::Elapsed;

/// The number of requests in [`answers`].
pub(super) const REQUESTS: usize = 60;

/// Ends a request that a suspended gateway has received.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// An HTTP server that responds with its name. Dropping it closes its connections.
pub(super) struct Pod {
    name: &'static str,
    address: SocketAddr,
    pub(super) zone: &'static str,
    pub(super) ready: bool,
    is_failing: Arc<AtomicBool>,
    _server: JoinSet<()>,
}

impl Pod {
    /// `host` makes its address unique in its cluster.
    pub(super) async fn start(name: &'static str, host: u8) -> anyhow::Result<Self> {
        let listener = TcpListener::bind(SocketAddr::from(([127, 0, 33, host], 0))).await?;
        let address = listener.local_addr()?;
        let is_failing = Arc::new(AtomicBool::new(false));
        let mut server = JoinSet::new();
        let shared = Arc::clone(&is_failing);

        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(respond(stream, name, Arc::clone(&shared)));
            }
        });

        Ok(Self {
            name,
            address,
            zone: "a",
            ready: true,
            is_failing,
            _server: server,
        })
    }

    /// Whether it responds with status 500. It stays ready.
    pub(super) fn set_failing(&self, is_failing: bool) {
        self.is_failing.store(is_failing, Ordering::Relaxed);
    }
}

async fn respond(
    mut stream: TcpStream,
    name: &str,
    is_failing: Arc<AtomicBool>,
) -> std::io::Result<()> {
    let (read, mut write) = stream.split();
    let mut lines = BufReader::new(read).lines();

    while let Some(line) = lines.next_line().await? {
        if line.is_empty() {
            let status = if is_failing.load(Ordering::Relaxed) {
                500
            } else {
                200
            };

            write
                .write_all(
                    format!(
                        "HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{name}",
                        name.len()
                    )
                    .as_bytes(),
                )
                .await?;
        }
    }

    Ok(())
}

/// A resource with the name of the service.
pub(super) fn resource(version: &str, kind: &str, spec: Value) -> Value {
    json!({"apiVersion": version, "kind": kind, "metadata": {"name": "web", "namespace": "demo"}, "spec": spec})
}

/// Saves resources in the manifest directory of a cluster.
pub(super) fn save(
    lab: &Lab,
    cluster: &str,
    file: &str,
    resources: &[Value],
) -> anyhow::Result<()> {
    let documents: Vec<String> = resources.iter().map(Value::to_string).collect();
    lab.save_manifest_text(cluster, file, &documents.join("\n---\n"))
}

/// Exports the service with these pods.
pub(super) fn export(lab: &Lab, cluster: &str, pods: &[&Pod]) -> anyhow::Result<()> {
    let slices = pods.iter().map(|pod| {
        json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
            "metadata": {"name": pod.name, "namespace": "demo", "labels": {"kubernetes.io/service-name": "web"}},
            "ports": [{"name": "http", "port": pod.address.port()}],
            "endpoints": [{"addresses": [pod.address.ip()], "zone": pod.zone, "conditions": {"ready": pod.ready}}],
        })
    });

    let service = resource(
        "v1",
        "Service",
        json!({"ports": [{"name": "http", "port": 80}]}),
    );

    let export = resource("multicluster.x-k8s.io/v1beta1", "ServiceExport", json!({}));
    save(
        lab,
        cluster,
        "web.yaml",
        &slices.chain([service, export]).collect::<Vec<_>>(),
    )
}

/// Sets the traffic policy of the clients in `east`.
pub(super) fn set_traffic_policy(lab: &Lab, policy: Value) -> anyhow::Result<()> {
    let spec = json!({"host": "web.demo.svc.clusterset.local", "trafficPolicy": policy});
    save(
        lab,
        "east",
        "rule.yaml",
        &[resource("networking.istio.io/v1", "DestinationRule", spec)],
    )
}

/// Sends [`REQUESTS`] requests on one connection to the Envoy in `east`, and counts them by pod or
/// error.
pub(super) async fn answers(lab: &Lab) -> anyhow::Result<BTreeMap<String, usize>> {
    let envoy = lab
        .cluster("east")?
        .envoy
        .as_ref()
        .context("east has no Envoy")?;

    let mut connection = Connection::open(envoy.outbound).await?;
    let mut counts = BTreeMap::new();

    for _ in 0..REQUESTS {
        let body = connection
            .get("web.demo.svc.clusterset.local", REQUEST_TIMEOUT)
            .await;
        let is_stuck = body.as_ref().is_err_and(|error| error.is::<Elapsed>());
        let answer = body.map_or_else(
            |error| error.to_string(),
            |body| String::from_utf8_lossy(&body).into_owned(),
        );
        *counts.entry(answer).or_default() += 1;

        if is_stuck {
            break;
        }
    }

    Ok(counts)
}

/// Waits until exactly these pods respond, and no request fails.
pub(super) async fn wait_answered_by(lab: &Lab, pods: &[&Pod]) -> anyhow::Result<()> {
    let expected: BTreeSet<&str> = pods.iter().map(|pod| pod.name).collect();
    let check = || async {
        let counts = answers(lab).await?;
        Ok(if counts.keys().eq(&expected) {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("{counts:?}"))
        })
    };

    wait_until(&format!("only {expected:?} to respond"), TIMEOUT, check)
        .await
        .map(drop)
}
