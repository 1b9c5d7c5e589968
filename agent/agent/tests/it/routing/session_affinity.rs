//! `sessionAffinity: ClientIP` for the client of a sidecar.

use std::net::SocketAddr;

use agent_testkit::resources::service;
use federation_testkit::addresses::unused_address;
use federation_testkit::{DEADLINE, eventually};

use crate::support::mesh::PORT;
use crate::support::peers::closed_address;
use crate::support::sidecar::Sidecar;

/// Publishes the Service `web` with these endpoints.
async fn scale(sidecar: &mut Sidecar, protocol: &str, endpoints: &[SocketAddr]) {
    let address = *sidecar
        .addresses
        .entry("web".to_owned())
        .or_insert_with(unused_address);

    let mut resources = service("web", &address.to_string(), (protocol, PORT), endpoints);
    resources.last_mut().unwrap()["spec"]["sessionAffinity"] = "ClientIP".into();
    sidecar.publish(&resources).await;
}

/// Envoy updates its uptime with each report.
async fn wait_for_reports(sidecar: &Sidecar, count: usize) {
    for _ in 0..count {
        let before = sidecar.envoy.stat("server.uptime").await;
        let has_changed = async || sidecar.envoy.stat("server.uptime").await != before;
        eventually(DEADLINE, has_changed).await.unwrap();
    }
}

async fn keeps_the_first_pod(protocol: &str) {
    // This Envoy filters its reports as in a pod.
    let mut sidecar = Sidecar::start_with(Some(&[])).await;
    let mut endpoints = vec![sidecar.start_pod("first").await];
    scale(&mut sidecar, protocol, &endpoints).await;
    assert_eq!(sidecar.get_on_new_connection("web").await, "first");

    for _ in 0..50 {
        endpoints.push(sidecar.start_pod("later").await);
    }
    scale(&mut sidecar, protocol, &endpoints).await;
    wait_for_reports(&sidecar, 2).await;
    assert_eq!(sidecar.get_on_new_connection("web").await, "first");

    scale(&mut sidecar, protocol, &endpoints[1..]).await;
    let has_moved = async || sidecar.get_on_new_connection("web").await == "later";
    eventually(DEADLINE, has_moved).await.unwrap();
    sidecar.envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn requests_keep_their_pod_while_pods_are_added() {
    keeps_the_first_pod("http").await;
}

#[tokio::test]
async fn connections_keep_their_pod_while_pods_are_added() {
    keeps_the_first_pod("tcp").await;
}

#[tokio::test]
async fn request_reaches_another_pod_if_its_own_refuses() {
    let mut sidecar = Sidecar::start().await;
    let closed = closed_address().await;
    scale(&mut sidecar, "http", &[closed]).await;
    assert_eq!(sidecar.get("web", "/").await.status, 503);

    let open = sidecar.start_pod("open").await;
    scale(&mut sidecar, "http", &[closed, open]).await;
    let is_answered = async || sidecar.get("web", "/").await.pod() == "open";
    eventually(DEADLINE, is_answered).await.unwrap();
}
