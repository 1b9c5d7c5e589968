//! The xDS server of an agent, and services at loopback addresses.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use agent_agent::control::Gateways;
use agent_envoy_api::envoy::service::accesslog::v3::access_log_service_server::AccessLogServiceServer;
use agent_envoy_api::envoy::service::metrics::v3::metrics_service_server::MetricsServiceServer;
use agent_envoy_api::envoy::service::ratelimit::v3::rate_limit_service_server::RateLimitServiceServer;
use agent_harness::{LocalApiServer, request_limits};
use agent_ir::Clusterset;
use agent_testkit::clusterset::config;
use agent_testkit::envoy::{Envoy, socket};
use agent_testkit::resources::{Resources, pod, resource, service, settings};
use agent_translate::{Translation, Translator};
use agent_xds::{
    AdsService, MeshSender, PlaintextClients, PlaintextLog, TrafficCollector, XdsServer, XdsStatus,
};
use axum::Router;
use axum::extract::Request;
use federation_kit::grpc::LocalIncoming;
use federation_testkit::addresses::unused_address;
use federation_testkit::ca::Ca;
use federation_testkit::within_deadline;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;

use super::backend::serve;

/// The port of all services: that of sidecars, because no connection is redirected.
pub const PORT: u16 = 15_001;

/// An agent of the cluster `east`.
pub struct Mesh {
    pub agent: LocalApiServer,
    pub sender: MeshSender,
    pub translator: Translator,
    /// The resources that all versions have: Services, EndpointSlices and pods.
    pub cluster: Vec<Value>,
    /// The addresses of services, by their name.
    pub addresses: BTreeMap<String, IpAddr>,
    pub gateways: Clusterset,
    changes: u32,
    /// What pods receive: their address, and the path.
    pub received: mpsc::UnboundedReceiver<(IpAddr, String)>,
    report: mpsc::UnboundedSender<(IpAddr, String)>,
    pub plain_text: PlaintextClients,
    pub east: Ca,
    pub west: Ca,
}

/// Limits for requests, without other clusters.
impl Mesh {
    pub async fn start() -> Self {
        let east = Ca::new("east");
        let west = Ca::new("west");
        let dir = tempfile::tempdir().unwrap();
        let address = socket(&dir);
        let (sender, receiver) = agent_xds::config::channel();
        let gateway_config = config([("east", &east), ("west", &west)]);
        sender.set(gateway_config.clone());

        let mesh = MeshSender::default();
        let mesh_seen = mesh.subscribe();
        let status = XdsStatus::default();
        let stop = CancellationToken::new();
        let registry = &mut Registry::default();
        let limits = request_limits(&mesh_seen, registry);

        let xds = XdsServer::new(
            receiver,
            east.issuer(),
            status.clone(),
            stop.clone(),
            registry,
        );

        let xds = xds.with_standalone_mesh(mesh_seen);
        let traffic = TrafficCollector::default();
        let incoming = LocalIncoming::bind(&address).await.unwrap();
        let plain_text = PlaintextClients::default();
        let log = PlaintextLog::new(plain_text.clone(), stop.clone());

        let server = Server::builder()
            .add_service(MetricsServiceServer::new(xds.stats(traffic.clone())))
            .add_service(AdsService::new(xds, usize::MAX))
            .add_service(AccessLogServiceServer::new(log))
            .add_service(RateLimitServiceServer::new(limits));

        let serving = server.serve_with_incoming_shutdown(incoming, stop.clone().cancelled_owned());
        let task = tokio::spawn(async move { serving.await.unwrap() });
        let gateways = Gateways::default();

        let agent = LocalApiServer {
            address,
            config: sender,
            status,
            gateways,
            traffic,
            stop,
            task,
            dir,
        };

        let (report, received) = mpsc::unbounded_channel();

        // No sidecar runs in front of the servers.
        let plaintext =
            json!({"selector": {"matchLabels": {"app": "server"}}, "mtls": {"mode": "DISABLE"}});

        Self {
            agent,
            sender: mesh,
            translator: Translator::new(settings()),
            cluster: vec![resource("PeerAuthentication", "servers", plaintext)],
            addresses: BTreeMap::new(),
            gateways: gateway_config,
            changes: 0,
            received,
            report,
            plain_text,
            east,
            west,
        }
    }

    /// Adds a service with pods: their names and the value of their label `version`. A pod `broken`
    /// returns only errors.
    pub async fn add_service(&mut self, name: &str, pods: &[(&'static str, &str)]) {
        self.add_service_with(name, "http", pods).await;
    }

    /// The same with another protocol, which is the name of the port.
    pub async fn add_service_with(
        &mut self,
        name: &str,
        protocol: &str,
        pods: &[(&'static str, &str)],
    ) {
        let mut endpoints = Vec::new();
        for (index, (answer, version)) in pods.iter().enumerate() {
            let address = self.start_pod(answer).await;
            self.cluster.push(pod(
                &format!("{name}-{index}"),
                "web",
                address.ip(),
                json!({"app": "server", "version": version}),
            ));
            endpoints.push(address);
        }

        self.add_endpoints(name, protocol, &endpoints);
    }

    /// Adds a service with one pod, which expects TLS.
    pub async fn add_tls_service(
        &mut self,
        name: &'static str,
        tls: rustls::ServerConfig,
    ) -> SocketAddr {
        let listener = TcpListener::bind((unused_address(), 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let acceptor = TlsAcceptor::from(Arc::new(tls));

        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                if let Ok(stream) = acceptor.accept(stream).await {
                    tokio::spawn(serve(stream, name, address));
                }
            }
        });

        self.add_endpoints(name, "undeclared", &[address]);
        address
    }

    /// Adds a Service whose endpoints have no sidecar.
    pub fn add_endpoints(&mut self, name: &str, protocol: &str, endpoints: &[SocketAddr]) {
        let address = unused_address();
        self.addresses.insert(name.to_owned(), address);
        self.cluster.extend(service(
            name,
            &address.to_string(),
            (protocol, PORT),
            endpoints,
        ));
    }

    /// Each pod has its own address, because labels belong to addresses.
    pub async fn start_pod(&self, name: &'static str) -> SocketAddr {
        let address = unused_address();
        let listener = TcpListener::bind((address, 0)).await.unwrap();
        let server = listener.local_addr().unwrap();
        let report = self.report.clone();

        let handler = async move |request: Request| {
            let text =
                |value: &http::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();

            let headers: BTreeMap<String, String> = request
                .headers()
                .iter()
                .map(|(name, value)| (name.to_string(), text(value)))
                .collect();

            let path = request.uri().to_string();
            let _ = report.send((address, path.clone()));
            if path == "/slow" {
                std::future::pending::<()>().await;
            }

            let status = path
                .strip_prefix("/status/")
                .and_then(|status| status.parse::<u16>().ok());

            match status.or_else(|| (name == "broken").then_some(500)) {
                Some(status) => (status.try_into().unwrap(), String::new()),
                None => {
                    let request = json!({"pod": name, "method": request.method().as_str(), "path": path, "headers": headers});
                    (http::StatusCode::OK, request.to_string())
                }
            }
        };

        let router = Router::new().fallback(handler);
        tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        server
    }

    /// Translates the cluster with these resources, and publishes the IR. Also returns its sequence
    /// number.
    pub fn translate(&mut self, resources: &[Value]) -> (Translation, u64) {
        // Only a new sequence number shows when Envoy has the IR.
        self.changes += 1;
        let domain = format!("change-{}.lab", self.changes).parse().unwrap();
        Arc::make_mut(&mut self.gateways.trust)
            .cluster_domains
            .insert(domain, "east".parse().unwrap());

        let sequence = self.agent.config.set(self.gateways.clone());
        let translation = Resources::decode(self.cluster.iter().chain(resources))
            .translate(&mut self.translator, self.gateways.clone());
        self.sender
            .set(Arc::clone(&translation.ir), sequence, Instant::now());
        (translation, sequence)
    }

    /// The same, and waits until Envoy has accepted the result.
    pub async fn publish(&mut self, envoy: &Envoy, resources: &[Value]) -> Translation {
        let (translation, sequence) = self.translate(resources);
        let status = within_deadline(self.agent.status.wait_applied(&envoy.node, sequence)).await;
        assert_eq!((status.rejected, status.last_error), (0, None));
        translation
    }
}
