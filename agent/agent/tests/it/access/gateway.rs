//! A Gateway with policies.

use std::net::IpAddr;
use std::num::NonZeroU16;

use agent_testkit::gateway_api::hosts;
use serde_json::{Value, json};

use crate::support::ingress::{Gateway, to};
use crate::support::sidecar::Answer;

const HOST: &str = "shop.example.com";

/// The Gateway `edge`. Its requests go to the service `web`.
pub(super) struct Edge {
    pub(super) gateway: Gateway,
    port: NonZeroU16,
}

impl Edge {
    pub(super) async fn start() -> Self {
        let (mut gateway, port) = Gateway::start_http().await;
        gateway.cluster.extend(hosts(&[(HOST, to(&[("web", 1)]))]));
        gateway.apply_http(port, Vec::new()).await;
        Self { gateway, port }
    }

    /// Applies these documents. Those without a selector target the Gateway.
    pub(super) async fn apply(&mut self, documents: &[Value]) {
        let target =
            json!({ "group": "gateway.networking.k8s.io", "kind": "Gateway", "name": "edge" });
        let document = |(index, document): (usize, &Value)| {
            let mut document = document.clone();
            if document["apiVersion"].is_null() {
                document["apiVersion"] = "security.istio.io/v1".into();
            }

            document["metadata"] = json!({ "name": format!("p{index}") });
            if document["spec"]["selector"].is_null() {
                document["spec"]["targetRefs"] = json!([target]);
            }

            document
        };

        let documents: Vec<Value> = documents.iter().enumerate().map(document).collect();
        self.gateway.apply_http(self.port, documents).await;
    }

    pub(super) async fn get(&self, headers: &[(&str, &str)]) -> Answer {
        self.gateway.get(self.port, HOST, "/", headers).await
    }

    /// Sends a CORS preflight request with an additional header.
    pub(super) async fn send_preflight(&self, name: &str, value: &str) -> Answer {
        let client = self.gateway.client(&[HOST]).build().unwrap();
        let request = client
            .request(
                reqwest::Method::OPTIONS,
                format!("http://{HOST}:{}/", self.port),
            )
            .header("origin", "https://app.example.com")
            .header("access-control-request-method", "POST")
            .header(name, value);

        Answer::read(request.send().await.unwrap()).await
    }

    /// The status for a client with this address.
    pub(super) async fn status_for(&self, client: IpAddr) -> u16 {
        let client = self
            .gateway
            .client(&[HOST])
            .local_address(client)
            .build()
            .unwrap();

        client
            .get(format!("http://{HOST}:{}/", self.port))
            .send()
            .await
            .unwrap()
            .status()
            .as_u16()
    }

    pub(super) async fn get_path(&self, path: &str) -> Answer {
        self.gateway.get(self.port, HOST, path, &[]).await
    }

    pub(super) async fn get_with(&self, token: &str) -> Answer {
        self.get(&[("authorization", &format!("Bearer {token}"))])
            .await
    }
}
