//! Resources that were written for Istio, from YAML through real Envoys.

mod client_tls;
mod containment;
mod envoy_filters;
mod external;
mod gateway_tls;
mod gateways;
mod isolation;
mod lookup;
mod rate_limits;
mod sidecar_resource;
mod traffic_policy;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use agent_policy::Semantics;
use agent_testkit::resources::{parse, settings};
use agent_translate::{MeshSettings, Translator};
use federation_testkit::within_deadline;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::sidecar::Sidecar;

/// An address that belongs to no Service and to no range of pods.
const OUTSIDE: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 7, 7));

/// Resources from a YAML map with the entries `Kind namespace/name: spec`. `$0`, `$1` and so on
/// stand for the values.
fn yaml(text: &str, values: &[&dyn Display]) -> Vec<Value> {
    let text = values
        .iter()
        .zip(0..)
        .fold(text.to_owned(), |text, (value, index)| {
            text.replace(&format!("${index}"), &value.to_string())
        });

    let resource = |(title, spec): (&String, &Value)| {
        let (kind, name) = title.split_once(' ').unwrap();
        let (namespace, name) = name.split_once('/').unwrap_or(("demo", name));
        let version = spec.get("servers").map(|_| "networking.istio.io/v1");
        json!({"apiVersion": version, "kind": kind, "metadata": {"namespace": namespace, "name": name}, "spec": spec})
    };

    parse(&text)[0]
        .as_object()
        .unwrap()
        .iter()
        .map(resource)
        .collect()
}

/// The settings of the chart with `semantics: istio`.
fn istio() -> MeshSettings {
    MeshSettings {
        root: "isthmus-system,istio-system".parse().unwrap(),
        semantics: Semantics::Istio,
        ..settings()
    }
}

/// A sidecar with Istio's semantics, and the Service `web` with the pods `v1`, `v2` and `v3`.
async fn sidecar() -> Sidecar {
    let mut sidecar = Sidecar::start().await;
    sidecar.translator = Translator::new(istio());
    sidecar.add_service("idle", &[("idle", "v1")]).await;
    sidecar
        .add_service("web", &[("v1", "v1"), ("v2", "v2"), ("v3", "v3")])
        .await;
    sidecar.addresses.insert("outside".to_owned(), OUTSIDE);
    sidecar
}

/// Applies resources, and waits until the clusters that they change are in use.
async fn apply(sidecar: &mut Sidecar, resources: &[Value]) {
    sidecar.publish(resources).await;
    sidecar
        .envoy
        .wait_stat("cluster_manager.warming_clusters", 0)
        .await;

    // The end of a drain closes the client's idle connections, and could reset a request.
    for gauge in [
        "listener_manager.total_listeners_warming",
        "listener_manager.total_listeners_draining",
        "listener_manager.total_filter_chains_draining",
    ] {
        sidecar.envoy.wait_stat(gauge, 0).await;
    }

    exchange(sidecar.address("idle"), "", "/", "").await;
}

/// The pods or statuses that answer some requests, at most three. The load balancer selects at
/// random.
async fn pods(sidecar: &Sidecar, service: &str, headers: &[(&str, &str)]) -> String {
    let mut pods = BTreeSet::new();
    for sent in 0..60 {
        if pods.len() == 3 || (pods.len() == 1 && sent >= 15) {
            break;
        }
        pods.insert(sidecar.send("GET", service, "/", headers).await.pod());
    }
    Vec::from_iter(pods).join(" ")
}

/// The response to a request on a new connection; empty if Envoy closes it.
async fn exchange(server: SocketAddr, prefix: &str, path: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(server).await.unwrap();
    let request = format!(
        "{prefix}GET {path} HTTP/1.1\r\nhost: shop.example.com\r\nconnection: close\r\n{headers}\r\n"
    );
    let mut response = String::new();
    let _ = stream.write_all(request.as_bytes()).await;
    let _ = within_deadline(stream.read_to_string(&mut response)).await;
    response
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in {text:?}");
}
