//! An Envoy that is configured as a sidecar, with services at loopback addresses.
//!
//! No connection is redirected to it. A client connects to its port at the address of a service,
//! which Envoy then takes for the original destination.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use agent_inject::scrape::ScrapeTarget;
use agent_testkit::clusterset::{egress, gateway_target, plain_target, port};
use agent_testkit::envoy::Envoy;
use agent_testkit::resources;
use agent_testkit::routes_page::RoutesPage;
use agent_xds::NodeMeta;
use agent_xds::bootstrap::XdsProtocol;
use federation_model::AppProtocol;
use federation_testkit::addresses::{PortLock, lock_port, unused_address};
use federation_testkit::ca::{bundles, trust_domain};
use federation_testkit::http::http_get;
use federation_trust::infra;
use serde_json::{Value, json};

use super::mesh::{Mesh, PORT};
use super::peers::{ReceivedCall, remote_gateway};
use super::scrape::add_metrics_listener;
use super::workload;

/// Waits until no other test runs a sidecar, whose ports are fixed.
pub async fn lock_sidecar_ports() -> PortLock {
    lock_port(PORT).await
}

/// A sidecar of the pod `demo/client`, which has the labels `app=client`.
pub struct Sidecar {
    mesh: Mesh,
    /// The address of the pod.
    pub pod: IpAddr,
    pub envoy: Envoy,
    client: reqwest::Client,
    _port: PortLock,
}

impl Deref for Sidecar {
    type Target = Mesh;

    fn deref(&self) -> &Mesh {
        &self.mesh
    }
}

impl DerefMut for Sidecar {
    fn deref_mut(&mut self) -> &mut Mesh {
        &mut self.mesh
    }
}

/// A response.
#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

impl Answer {
    pub async fn read(response: reqwest::Response) -> Self {
        let text = |value: &reqwest::header::HeaderValue| {
            String::from_utf8_lossy(value.as_bytes()).into_owned()
        };

        Self {
            status: response.status().as_u16(),
            headers: response
                .headers()
                .iter()
                .map(|(name, value)| (name.to_string(), text(value)))
                .collect(),
            body: response.text().await.unwrap(),
        }
    }

    /// What a pod received: its `pod`, `method`, `path` and `headers`.
    pub fn request(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("no pod answered: {self:?}"))
    }

    /// The name of the pod that answered, or the status.
    pub fn pod(&self) -> String {
        match serde_json::from_str::<Value>(&self.body) {
            Ok(request) if self.status == 200 => {
                request["pod"].as_str().unwrap_or_default().to_owned()
            }
            _ => self.status.to_string(),
        }
    }
}

impl Sidecar {
    pub async fn start() -> Self {
        Self::start_with(None).await
    }

    /// With `telemetry`, Envoy has the metrics listener of a pod, and merges the metrics of these
    /// targets.
    pub async fn start_with(telemetry: Option<&[ScrapeTarget]>) -> Self {
        Self::start_edited(telemetry, |_| {}).await
    }

    /// The same with a change of the bootstrap for telemetry.
    pub async fn start_edited(
        telemetry: Option<&[ScrapeTarget]>,
        change: impl FnOnce(&mut Value),
    ) -> Self {
        let port = lock_sidecar_ports().await;
        let mut mesh = Mesh::start().await;
        let pod = unused_address();
        let meta = NodeMeta {
            pod_ips: Some(pod.to_string()),
            ..workload()
        };

        mesh.cluster.push(resources::pod(
            "client",
            "client",
            pod,
            json!({"app": "client"}),
        ));

        mesh.translate(&[]);

        let node = "demo/client";
        let types = ["cds", "lds", "rds", "vhds"];
        let envoy = match telemetry {
            Some(targets) => {
                let edit = |bootstrap: &mut Value| {
                    add_metrics_listener(bootstrap, pod, targets);
                    change(bootstrap);
                };
                mesh.agent
                    .start_envoy_with(edit, node, XdsProtocol::Delta, meta, &types)
                    .await
            }
            None => {
                mesh.agent
                    .start_envoy(node, XdsProtocol::Delta, meta, &types)
                    .await
            }
        };

        envoy.wait_ready(2 + u64::from(telemetry.is_some())).await;
        let client = reqwest::Client::builder()
            .redirect(reqwest::redirect::Policy::none())
            .no_proxy()
            .tls_certs_only([])
            .timeout(Duration::from_secs(20))
            .build()
            .unwrap();

        Self {
            mesh,
            pod,
            envoy,
            client,
            _port: port,
        }
    }

    /// Adds a service of the clusterset with one pod here, and the gateway of `west`. Returns the
    /// calls that the gateway gets.
    pub async fn add_import(
        &mut self,
        name: &str,
        pod: &'static str,
    ) -> Arc<std::sync::Mutex<Vec<ReceivedCall>>> {
        let id = port(&format!("demo/{name}"), PORT);
        let trusted = bundles([&self.east, &self.west]);
        let gateway = infra::gateway_id(&trust_domain("west"));
        let (address, calls) = remote_gateway(&self.west, &gateway, trusted, "west").await;
        let local = plain_target(self.start_pod(pod).await);
        let targets = vec![local, gateway_target(address, "west", &id)];
        let listener = egress(&unused_address().to_string(), AppProtocol::Http, [targets]);
        self.addresses
            .entry(name.to_owned())
            .or_insert(listener.port.vip[0]);

        self.gateways.imports.insert(id, listener);
        calls
    }

    /// Where clients reach a service.
    pub fn address(&self, service: &str) -> SocketAddr {
        (self.addresses[service], PORT).into()
    }

    /// Applies documents in the namespace `demo`, and removes earlier ones.
    pub async fn publish(&mut self, documents: &[Value]) {
        self.mesh.publish(&self.envoy, documents).await;
    }

    /// The same, and waits until requests follow them.
    pub async fn apply(&mut self, documents: &[Value]) {
        self.publish(documents).await;
        // Envoy's worker has received the rules before this request, and uses them afterwards.
        if let Some(service) = self.addresses.keys().next() {
            self.get(service, "/").await;
        }
    }

    /// The agent's page about requests to a service.
    pub async fn routes_page(&self) -> RoutesPage {
        RoutesPage::start(self.sender.subscribe()).await
    }

    /// A request to a service.
    pub fn request(
        &self,
        method: &str,
        service: &str,
        path: &str,
        headers: &[(&str, &str)],
    ) -> reqwest::RequestBuilder {
        let url = format!("http://{}{path}", self.address(service));
        let mut request = self.client.request(method.parse().unwrap(), url);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request
    }

    /// Sends a request to a service.
    pub async fn send(
        &self,
        method: &str,
        service: &str,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Answer {
        Answer::read(
            self.request(method, service, path, headers)
                .send()
                .await
                .unwrap(),
        )
        .await
    }

    /// The name of the pod that answers.
    pub async fn get_on_new_connection(&self, service: &str) -> String {
        let (_, body) = http_get(self.address(service), service, "/").await.unwrap();
        let request: Value = serde_json::from_str(&body).unwrap();
        request["pod"].as_str().unwrap().to_owned()
    }

    pub async fn get(&self, service: &str, path: &str) -> Answer {
        self.send("GET", service, path, &[]).await
    }
}
