//! Connections from outside of the mesh, through the Envoy of a Gateway. Here: HTTP without TLS.

mod backends;
mod https;
mod istio;
mod streams;
mod untrusted_clients;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use agent_testkit::gateway_api::hosts;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::routing::{SAMPLE, assert_share, call_until};
use crate::support::ingress::{Gateway, to};

#[tokio::test]
async fn host_of_a_request_selects_its_rules() {
    let (mut gateway, port) = Gateway::start_http().await;
    gateway.add_service("stopped", &[]).await;

    let redirect =
        |filter| json!([{"filters": [{"type": "RequestRedirect", "requestRedirect": filter}]}]);
    let rules = hosts(&[
        ("www.example.com", to(&[("web", 1)])),
        ("*.example.com", to(&[("other", 1)])),
        ("missing.example.com", to(&[("missing", 1)])),
        ("stopped.example.com", to(&[("stopped", 1)])),
        ("secure.example.com", redirect(json!({"scheme": "https"}))),
        (
            "old.example.com",
            redirect(json!({"hostname": "new.example.com"})),
        ),
    ]);

    gateway.apply_http(port, rules).await;

    for (host, expected) in [
        ("www.example.com", "web"),
        ("a.b.example.com", "other"),
        ("example.com", "404"),
        ("other.com", "404"),
        ("missing.example.com", "500"),
        ("stopped.example.com", "503"),
    ] {
        assert_eq!(
            gateway.get(port, host, "/", &[]).await.pod(),
            expected,
            "{host}"
        );
    }

    for (host, location) in [
        (
            "secure.example.com",
            "https://secure.example.com:443/a".to_owned(),
        ),
        (
            "old.example.com",
            format!("http://new.example.com:{port}/a"),
        ),
    ] {
        assert_eq!(
            gateway.get(port, host, "/a", &[]).await.headers["location"],
            location
        );
    }

    gateway.envoy.assert_no_rejections().await;
}

/// Clients lose no request while a new service gets more and more of them, and each step is one
/// message to Envoy.
#[tokio::test]
async fn changed_weights_cost_no_request_and_no_listener() {
    let (mut gateway, port) = Gateway::start_http().await;
    let split = |first| hosts(&[("*", to(&[("web", first), ("other", 100 - first)]))]);
    gateway
        .apply_http(port, hosts(&[("*", to(&[("web", 1)]))]))
        .await;

    let listeners = gateway
        .envoy
        .stats("^listener_manager.lds.update_success$")
        .await;
    let address = gateway.at(port);
    let stop = CancellationToken::new();
    let clients: Vec<_> = (0..8)
        .map(|_| tokio::spawn(call_until(address, stop.clone())))
        .collect();

    for first in [90, 70, 50, 20, 0] {
        gateway.apply_http(port, split(first)).await;
        count(address, 200).await;
    }

    assert_eq!(
        count(address, 20).await,
        BTreeMap::from([("other".to_owned(), 20)])
    );

    stop.cancel();
    for client in clients {
        let statuses = client.await.unwrap();
        assert!(statuses.keys().eq([&200]), "{statuses:?}");
    }

    assert_eq!(
        gateway
            .envoy
            .stats("^listener_manager.lds.update_success$")
            .await,
        listeners
    );

    gateway.apply_http(port, split(75)).await;
    assert_share(0.75, async || count(address, SAMPLE).await["web"]).await;
}

/// How many of `total` requests each pod answers.
async fn count(address: SocketAddr, total: usize) -> BTreeMap<String, usize> {
    let client = reqwest::Client::builder().no_proxy().build().unwrap();

    let mut counts = BTreeMap::new();
    for _ in 0..total {
        let response = client
            .get(format!("http://{address}/"))
            .send()
            .await
            .unwrap();

        let request: serde_json::Value = response.json().await.unwrap();
        *counts
            .entry(request["pod"].as_str().unwrap().to_owned())
            .or_default() += 1;
    }

    counts
}
