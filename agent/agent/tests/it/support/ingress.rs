//! An Envoy of the Gateway `demo/gateway`, and its clients.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::num::NonZeroU16;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use agent_policy::{Destination, Domain, Hostname, HttpHosts, Ingress, PortRoutes, ServiceRef, TcpPort};
use agent_xds::NodeMeta;
use agent_xds::bootstrap::Protocol;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::envoy::Envoy;
use super::mesh::{Mesh, PORT, routing};
use super::sidecar::Answer;
use super::{unused_address, within_deadline, workload};

/// A running Gateway.
pub struct Gateway {
    mesh: Mesh,
    pub envoy: Envoy,
    pub ingress: Ingress,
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

/// A TCP and UDP port that is free on all addresses.
pub fn unused_port() -> NonZeroU16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    // Below the ports that the kernel selects for connections.
    let first = 25_000 + (std::process::id() % 250) as u16 * 20;
    let is_free = |port: &u16| {
        let address = (Ipv4Addr::UNSPECIFIED, *port);
        TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
    };
    let mut ports = std::iter::repeat_with(|| first + NEXT.fetch_add(1, Ordering::Relaxed));
    ports.find(is_free).unwrap().try_into().unwrap()
}

pub fn hostname(name: &str) -> Hostname {
    name.to_owned().try_into().unwrap()
}

/// A service in the namespace `demo`.
pub fn service(name: &str) -> Destination {
    let id = format!("demo/{name}").parse().unwrap();
    let service = ServiceRef { id, domain: Some(Domain::Cluster) };
    Destination { service, port: PORT.try_into().ok(), subset: None }
}

/// The rules of an HTTPRoute or GRPCRoute.
pub fn rules(kind: &str, rules: &Value) -> Arc<PortRoutes> {
    let document = json!({
        "apiVersion": "gateway.networking.k8s.io/v1", "kind": kind, "metadata": {"name": "route"},
        "spec": {"parentRefs": [{"group": "", "kind": "Service", "name": "web"}], "rules": rules},
    });
    let routing = routing(&[document]);
    Arc::new(PortRoutes::merge(routing.http.values().next().unwrap(), NonZeroU16::MIN))
}

/// HTTPRoutes by host.
pub fn hosts(hosts: &[(&str, Value)]) -> HttpHosts {
    hosts.iter().map(|(host, of_host)| (hostname(host), rules("HTTPRoute", of_host))).collect()
}

/// References to services with weights.
pub fn to(services: &[(&str, u32)]) -> Value {
    let references =
        services.iter().map(|(name, weight)| json!({"name": name, "port": PORT, "weight": weight}));
    json!([{"backendRefs": references.collect::<Vec<_>>()}])
}

impl Gateway {
    /// Starts a Gateway without ports.
    pub async fn start() -> Self {
        let mesh = Mesh::start().await;
        let address = unused_address();
        let meta = NodeMeta {
            pod_ips: Some(format!("{address},::1")),
            gateway: true,
            service_account: Some("gateway".to_owned()),
            ..workload()
        };
        let envoy = Envoy::start(&mesh.agent, "gateway", Protocol::Delta, meta, &["cds", "lds"]).await;
        envoy.wait_ready(0).await;
        Self { mesh, envoy, ingress: Ingress::default(), address }
    }

    /// Starts a Gateway with one port for HTTP, and the services `web` and `other` with one pod each.
    pub async fn start_http() -> (Self, NonZeroU16) {
        let mut gateway = Self::start().await;
        gateway.add_service("web", &[("web", "v1")]).await;
        gateway.add_service("other", &[("other", "v1")]).await;
        (gateway, unused_port())
    }

    /// Applies [`Gateway::ingress`] and the configuration of the mesh.
    pub async fn apply(&mut self) {
        let ingress = Arc::new(self.ingress.clone());
        self.mesh.config.ingresses = BTreeMap::from([("demo/gateway".to_owned(), ingress)]);
        self.mesh.publish(&self.envoy).await;
        self.envoy.wait_ready((self.ingress.tcp.len() + self.ingress.udp.len()) as u64).await;
        // Envoy's worker has received the configuration before these bytes, and uses it afterwards.
        for port in self.ingress.tcp.keys() {
            let mut stream = TcpStream::connect(self.at(*port)).await.unwrap();
            let _ = stream.write_all(b"GET / HTTP/1.1\r\nhost: none\r\n\r\n").await;
            let _ = within_deadline(stream.read(&mut [0])).await;
        }
    }

    /// Applies these rules for requests to a port without TLS.
    pub async fn apply_http(&mut self, port: NonZeroU16, hosts: HttpHosts) {
        self.ingress.tcp.insert(port, TcpPort::Http(hosts));
        self.apply().await;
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
        hosts.iter().fold(client, |client, host| client.resolve(host, (self.address, 0).into()))
    }

    /// Sends a request without TLS.
    pub async fn get(&self, port: NonZeroU16, host: &str, path: &str, headers: &[(&str, &str)]) -> Answer {
        let client = self.client(&[host]).build().unwrap();
        let mut request = client.get(format!("http://{host}:{port}{path}"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        Answer::read(request.send().await.unwrap()).await
    }
}
