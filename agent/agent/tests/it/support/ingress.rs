//! An Envoy of an ingress gateway, and its clients.

use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use agent_objects::GATEWAY_CONTROLLER;
use agent_testkit::envoy::Envoy;
use agent_testkit::gateway_api::edge;
use agent_testkit::resources::resource;
use agent_xds::NodeMeta;
use agent_xds::bootstrap::XdsProtocol;
use federation_testkit::addresses::{unused_address, unused_port};
use federation_testkit::within_deadline;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::mesh::{Mesh, PORT};
use super::sidecar::Answer;
use super::workload;

/// A running Gateway.
pub struct Gateway {
    mesh: Mesh,
    pub envoy: Envoy,
    /// An address at which clients reach it.
    pub address: IpAddr,
}

impl Deref for Gateway {
    type Target = Mesh;

    fn deref(&self) -> &Mesh {
        &self.mesh
    }
}

impl DerefMut for Gateway {
    fn deref_mut(&mut self) -> &mut Mesh {
        &mut self.mesh
    }
}

/// References to services with weights.
pub fn to(services: &[(&str, u32)]) -> Value {
    let references = services
        .iter()
        .map(|(name, weight)| json!({"name": name, "port": PORT, "weight": weight}));
    json!([{"backendRefs": references.collect::<Vec<_>>()}])
}

impl Gateway {
    /// Starts the Envoy of [`edge`].
    pub async fn start() -> Self {
        Self::start_as("demo", "edge-isthmus").await
    }

    /// Starts the Envoy of the pod `gateway`.
    pub async fn start_as(namespace: &str, account: &str) -> Self {
        let mut mesh = Mesh::start().await;
        mesh.cluster.push(resource(
            "GatewayClass",
            "isthmus",
            json!({"controllerName": GATEWAY_CONTROLLER}),
        ));

        mesh.translate(&[]);
        let address = unused_address();
        let meta = NodeMeta {
            pod_ips: Some(format!("{address},::1")),
            gateway: true,
            service_account: Some(account.to_owned()),
            namespace: namespace.parse().ok(),
            ..workload()
        };

        let envoy = mesh
            .agent
            .start_envoy(
                &format!("{namespace}/gateway"),
                XdsProtocol::Delta,
                meta,
                &["cds", "lds"],
            )
            .await;

        envoy.wait_ready(0).await;
        Self {
            mesh,
            envoy,
            address,
        }
    }

    /// Starts a Gateway with one port for HTTP, and the services `web` and `other` with one pod
    /// each.
    pub async fn start_http() -> (Self, NonZeroU16) {
        Self::start().await.with_services().await
    }

    /// The same for Istio Gateways with the selector `istio: ingressgateway`.
    pub async fn start_istio() -> (Self, NonZeroU16) {
        Self::start_as("isthmus-system", "istio-ingressgateway")
            .await
            .with_services()
            .await
    }

    pub async fn with_services(mut self) -> (Self, NonZeroU16) {
        self.add_service("web", &[("web", "v1")]).await;
        self.add_service("other", &[("other", "v1")]).await;
        (self, unused_port())
    }

    /// Applies resources, and removes earlier ones.
    pub async fn apply(&mut self, resources: &[Value]) {
        let translation = self.mesh.publish(&self.envoy, resources).await;
        assert_eq!(translation.ingresses.problems, []);

        let listeners = &translation
            .ingresses
            .gateways
            .values()
            .next()
            .unwrap()
            .ingress;

        self.envoy
            .wait_ready((listeners.tcp.len() + listeners.udp.len()) as u64)
            .await;

        // Envoy's worker has received the configuration before these bytes, and uses it afterwards.
        for port in listeners.tcp.keys() {
            let mut stream =
                TcpStream::connect(self.at(*listeners.target_ports.get(port).unwrap_or(port)))
                    .await
                    .unwrap();
            let _ = stream
                .write_all(b"GET / HTTP/1.1\r\nhost: none\r\n\r\n")
                .await;
            let _ = within_deadline(stream.read(&mut [0])).await;
        }
    }

    /// Applies these HTTP routes to a port without TLS.
    pub async fn apply_http(&mut self, port: NonZeroU16, mut resources: Vec<Value>) {
        resources.push(edge([json!({"port": port, "protocol": "HTTP"})]));
        self.apply(&resources).await;
    }

    pub fn at(&self, port: NonZeroU16) -> SocketAddr {
        (self.address, port.get()).into()
    }

    /// A client that knows the address of these hosts.
    pub fn client(&self, hosts: &[&str]) -> reqwest::ClientBuilder {
        let client = reqwest::Client::builder()
            .redirect(reqwest::redirect::Policy::none())
            .no_proxy()
            .timeout(Duration::from_secs(20));
        hosts.iter().fold(client, |client, host| {
            client.resolve(host, (self.address, 0).into())
        })
    }

    /// Sends a request without TLS.
    pub async fn get(
        &self,
        port: NonZeroU16,
        host: &str,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Answer {
        let client = self.client(&[host]).build().unwrap();
        let mut request = client.get(format!("http://{host}:{port}{path}"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        Answer::read(request.send().await.unwrap()).await
    }
}
