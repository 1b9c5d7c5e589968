//! Test fixtures: CAs, data-plane configurations, and the local API of an agent.

pub mod ads;
pub mod agent;
pub mod backend;
pub mod certificates;
pub mod envoy;
pub mod ingress;
pub mod mesh;
pub mod peers;
pub mod resources;
pub mod routes_page;
pub mod scrape;
pub mod sidecar;
pub mod tls_api;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use agent_agent::control::{Gateways, LocalApi};
use agent_data_plane::{ExpectedPeer, ServicePortId, Trust, Via};
use agent_ir::{Clusterset, Endpoint, ImportedPort, PortEndpoints, Priority};
use agent_xds::{ConfigSender, NodeMeta, XdsStatus};
use federation_kit::grpc::LocalAddr;
use federation_model::{AppProtocol, Bundle, TrustDomain};
use federation_trust::{
    BundleSet, CertificateIssuer, DomainCa, Identity, Lifetime, LocalCa, SharedBundles, infra,
};
use prometheus_client::registry::Registry;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Limits how long a broken test hangs.
pub const DEADLINE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(86_400);

pub fn trust_domain(cluster: &str) -> TrustDomain {
    format!("{cluster}.lab").parse().unwrap()
}

/// The CA of a cluster.
pub struct Ca(pub Arc<DomainCa>);

impl Ca {
    pub fn new(cluster: &str) -> Self {
        let lifetime = Lifetime::starting_at(SystemTime::now(), DAY);
        Self(Arc::new(
            DomainCa::create(&trust_domain(cluster), lifetime).unwrap(),
        ))
    }

    pub fn issuer(&self) -> Arc<LocalCa> {
        Arc::new(LocalCa::new(
            Arc::clone(&self.0),
            Duration::from_secs(3_600),
        ))
    }

    pub fn identity(&self, id: &str) -> Identity {
        self.issuer().issue_identity(&id.parse().unwrap()).unwrap()
    }

    pub fn bundle(&self) -> Bundle {
        Bundle::new(
            self.0.domain().clone(),
            vec![self.0.ca_certificate()],
            1,
            60,
        )
    }
}

pub fn bundles<'a>(cas: impl IntoIterator<Item = &'a Ca>) -> SharedBundles {
    let bundles: Vec<Bundle> = cas.into_iter().map(Ca::bundle).collect();
    SharedBundles::new(BundleSet::from_bundles(&bundles).0)
}

/// A configuration for cluster `east` with the trust domains of these clusters.
pub fn config<'a>(clusters: impl IntoIterator<Item = (&'a str, &'a Ca)>) -> Clusterset {
    let clusters: Vec<_> = clusters.into_iter().collect();
    Clusterset::new(Trust {
        bundles: clusters
            .iter()
            .map(|(cluster, ca)| (trust_domain(cluster), ca.bundle()))
            .collect(),
        cluster_domains: clusters
            .iter()
            .map(|(name, _)| (trust_domain(name), name.parse().unwrap()))
            .collect(),
        ..Trust::new("east".parse().unwrap(), trust_domain("east"))
    })
}

pub fn port(service: &str, port: u16) -> ServicePortId {
    ServicePortId {
        service: service.parse().unwrap(),
        port: port.try_into().unwrap(),
    }
}

/// A target in this cluster, without TLS.
pub fn plain_target(address: SocketAddr) -> Endpoint {
    Endpoint {
        address,
        weight: 1,
        cluster: "east".parse().unwrap(),
        via: Via::Plain,
        remote: None,
        revoked: [].into(),
        zone: None,
        workload: None,
    }
}

/// The gateway of another cluster, as the target of a service port.
pub fn gateway_target(address: SocketAddr, cluster: &str, id: &ServicePortId) -> Endpoint {
    let via = Via::Mtls {
        sni: id.sni(),
        trust_domain: trust_domain(cluster),
        expect: ExpectedPeer::OneOf(BTreeSet::from([infra::gateway_id(&trust_domain(cluster))])),
    };

    Endpoint {
        address,
        weight: 1,
        cluster: cluster.parse().unwrap(),
        via,
        remote: None,
        revoked: [].into(),
        zone: None,
        workload: None,
    }
}

/// An imported service port with one priority per group of targets.
pub fn egress(
    vip: &str,
    app: AppProtocol,
    groups: impl IntoIterator<Item = Vec<Endpoint>>,
) -> Arc<ImportedPort> {
    let priorities = Arc::new(
        groups
            .into_iter()
            .map(|endpoints| Priority { endpoints })
            .collect(),
    );

    ImportedPort::new(PortEndpoints {
        vip: vec![vip.parse().unwrap()],
        priorities,
        ..PortEndpoints::new(app, Vec::new())
    })
    .into()
}

/// The settings of an Envoy with a certificate for `demo/client`.
pub fn workload() -> NodeMeta {
    NodeMeta {
        namespace: Some("demo".parse().unwrap()),
        service_account: Some("client".to_owned()),
        ..NodeMeta::default()
    }
}

/// The local API of an agent on a Unix socket. It stops with the runtime of the test.
pub struct LocalApiServer {
    pub address: LocalAddr,
    pub config: ConfigSender,
    pub status: XdsStatus,
    pub gateways: Gateways,
    pub traffic: agent_xds::TrafficCollector,
    pub stop: CancellationToken,
    pub task: JoinHandle<()>,
    pub dir: TempDir,
}

impl LocalApiServer {
    pub async fn start(ca: &Ca) -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), ca).await
    }

    /// Stops the server, and starts another one without a configuration on the same socket.
    pub async fn restart(self, ca: &Ca) -> Self {
        self.stop.cancel();
        self.task.await.unwrap();
        Self::start_in(self.dir, ca).await
    }

    async fn start_in(dir: TempDir, ca: &Ca) -> Self {
        let (config, receiver) = agent_xds::config::channel();
        let api = LocalApi::bind(
            &socket(&dir),
            receiver,
            ca.issuer(),
            &mut Registry::default(),
        )
        .await
        .unwrap();

        Self::run(api, config, dir)
    }

    /// Runs an API that is bound to the [`socket`] in `dir`.
    pub fn run(api: LocalApi, config: ConfigSender, dir: TempDir) -> Self {
        let status = api.xds_status();
        let gateways = api.gateways();
        let traffic = api.traffic();
        let stop = CancellationToken::new();
        let stopped = stop.clone().cancelled_owned();
        let task = tokio::spawn(async move { api.run(stopped).await.unwrap() });

        Self {
            address: socket(&dir),
            config,
            status,
            gateways,
            traffic,
            stop,
            task,
            dir,
        }
    }
}

pub fn socket(dir: &TempDir) -> LocalAddr {
    LocalAddr::Unix(dir.path().join("agent.sock"))
}

/// Returns the result of a future. Panics if it takes longer than [`DEADLINE`].
pub async fn within_deadline<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, future)
        .await
        .expect("no result before the deadline")
}
