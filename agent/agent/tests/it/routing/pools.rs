//! How long a sidecar keeps its idle connections to another sidecar. A TLS server stands for that
//! sidecar.

use std::sync::{Arc, Mutex};

use agent_testkit::resources::{pod, resource};
use agent_translate::NewPolicies;
use federation_model::testing::parse;
use federation_testkit::ca::bundles;
use serde_json::json;

use crate::support::peers::{ReceivedCall, remote_gateway};
use crate::support::sidecar::Sidecar;

/// A sidecar with the service `web`, whose pod has a sidecar, and the service `plain`.
struct Client {
    sidecar: Sidecar,
    handshakes: Arc<Mutex<Vec<ReceivedCall>>>,
    pauses: u64,
}

impl Client {
    async fn start() -> Self {
        let mut sidecar = Sidecar::start().await;
        let id = parse("spiffe://east.lab/ns/demo/sa/web");
        let trusted = bundles([&sidecar.east]);
        let (address, handshakes) = remote_gateway(&sidecar.east, &id, trusted, "web").await;

        let server = pod("web-0", "web", address.ip(), json!({"app": "web"}));
        sidecar.cluster.push(server);
        sidecar.add_endpoints("web", "http", &[address]);
        sidecar.add_service("plain", &[("plain", "v1")]).await;
        sidecar.publish(&[]).await;

        Self {
            sidecar,
            handshakes,
            pauses: 0,
        }
    }

    /// Sends a request, and pauses until Envoy has closed a later connection to an application.
    /// Returns the number of handshakes so far.
    async fn request_and_pause(&mut self) -> usize {
        const IDLE_TIMEOUTS: &str = "cluster.local/demo/plain_15001.upstream_cx_idle_timeout";

        assert_eq!(self.sidecar.get("web", "/").await.body, "web");
        assert_eq!(self.sidecar.get("plain", "/").await.pod(), "plain");

        self.pauses += 1;
        let envoy = &self.sidecar.envoy;
        envoy.wait_stat(IDLE_TIMEOUTS, self.pauses).await;
        self.handshakes.lock().unwrap().len()
    }

    async fn set_new_policies(&mut self, policies: NewPolicies) {
        self.sidecar.translator.set_new_policies(policies);
        self.sidecar.publish(&[]).await;
    }
}

#[tokio::test]
async fn occasional_requests_share_a_handshake_until_a_network_policy_changes() {
    let mut client = Client::start().await;
    assert_eq!(client.request_and_pause().await, 1);
    assert_eq!(client.request_and_pause().await, 1);

    // The namespace has no Envoy, and no service that the client calls.
    client
        .set_new_policies(NewPolicies {
            ingress: ["other".into()].into(),
            egress: ["other".into()].into(),
            telemetry: ["other".into()].into(),
        })
        .await;
    assert_eq!(client.request_and_pause().await, 1);

    client
        .set_new_policies(NewPolicies {
            ingress: ["demo".into()].into(),
            ..NewPolicies::default()
        })
        .await;
    assert_eq!(client.request_and_pause().await, 2);
    assert_eq!(client.request_and_pause().await, 3);

    client.set_new_policies(NewPolicies::default()).await;
    assert_eq!(client.request_and_pause().await, 4);
    assert_eq!(client.request_and_pause().await, 4);

    client
        .set_new_policies(NewPolicies {
            egress: ["demo".into()].into(),
            ..NewPolicies::default()
        })
        .await;
    assert_eq!(client.request_and_pause().await, 5);
}

#[tokio::test]
async fn changed_telemetry_ends_a_kept_connection() {
    let mut client = Client::start().await;
    assert_eq!(client.request_and_pause().await, 1);

    client
        .set_new_policies(NewPolicies {
            telemetry: ["demo".into()].into(),
            ..NewPolicies::default()
        })
        .await;
    assert_eq!(client.request_and_pause().await, 2);
}

#[tokio::test]
async fn sidecar_keeps_no_connection_to_a_sidecar_that_forwards_tcp() {
    let mut client = Client::start().await;
    let listener = json!({"port": {"number": 8080, "protocol": "TCP", "name": "tcp"}});
    let spec = json!({"workloadSelector": {"labels": {"app": "web"}}, "ingress": [listener]});
    let sidecar = resource("Sidecar", "web", spec);
    client.sidecar.publish(&[sidecar]).await;

    assert_eq!(client.request_and_pause().await, 1);
    assert_eq!(client.request_and_pause().await, 2);
}
