//! The API of an agent over TLS, for clients in other pods. The token review is a fake.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use agent_agent::control::nodes::PodConditions;
use agent_agent::control::{LocalApi, ReviewToken, TlsListener, TokenOwner, TokenReviewError};
use agent_testkit::envoy::socket;
use agent_xds::MeshSender;
use federation_kit::grpc::connect_tls;
use federation_testkit::ca::{Ca, bundles};
use federation_trust::authorize::AllowOnly;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::{Identity, Lifetime, PrivateKey, SharedIdentity, csr, infra};
use futures::FutureExt;
use futures::future::BoxFuture;
use prometheus_client::registry::Registry;
use tonic::transport::Channel;

use crate::{LocalApiServer, request_limits};

/// Any free port.
pub const ANY: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0);
const GATEWAY_ACCOUNT: &str = "isthmus-system/isthmus-gateway";

/// The service account of each token, or the error of its review. `TOKEN@POD` is bound to a pod.
#[derive(Debug, Default)]
pub struct FakeReviewer(pub Mutex<BTreeMap<String, Result<&'static str, &'static str>>>);

impl ReviewToken for FakeReviewer {
    fn review<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<TokenOwner, TokenReviewError>> {
        let (token, pod) = token
            .split_once('@')
            .map_or((token, None), |(token, pod)| (token, Some(pod.to_owned())));

        let result = match self.0.lock().unwrap().get(token).copied() {
            Some(Ok(account)) => Ok(TokenOwner {
                account: account.parse().unwrap(),
                pod,
            }),
            Some(Err(error)) => Err(TokenReviewError::Unavailable(error.into())),
            None => Err(TokenReviewError::Invalid("unknown token".into())),
        };
        async move { result }.boxed()
    }
}

/// The local API with an additional TLS listener.
pub struct TlsServer {
    pub api: LocalApiServer,
    pub address: SocketAddr,
    pub reviewer: Arc<FakeReviewer>,
    pub registry: Registry,
    /// The cluster's own Services.
    pub mesh: MeshSender,
}

impl TlsServer {
    /// A client configuration that accepts only agents with a certificate of this CA.
    pub fn client_tls(trusted: &Ca) -> Arc<rustls::ClientConfig> {
        let authorize = Arc::new(AllowOnly(infra::cluster_agent_id(trusted.0.domain())));
        let server = ServerAuth::Bundles {
            bundles: bundles([trusted]),
            authorize,
        };

        client_config(ClientTls {
            identity: None,
            server,
            alpn: vec![b"h2".to_vec()],
        })
        .unwrap()
    }

    /// A connection with [`Self::client_tls`].
    pub fn connect(&self, trusted: &Ca) -> Channel {
        let name = "isthmus-agent.isthmus-system.svc".try_into().unwrap();
        connect_tls(self.address.to_string(), Self::client_tls(trusted), name)
    }
}

fn agent_identity(ca: &Ca) -> Identity {
    let key = PrivateKey::generate().unwrap();
    let request = csr::verify_csr(&key.csr().unwrap().0).unwrap();
    let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600));
    let id = infra::cluster_agent_id(ca.0.domain());
    Identity::new(ca.0.issue(&request, &id, lifetime).unwrap(), &key).unwrap()
}

pub async fn start(ca: &Ca, listen: SocketAddr) -> TlsServer {
    start_with_nodes(ca, listen, None, None).await
}

pub async fn start_with_nodes(
    ca: &Ca,
    listen: SocketAddr,
    pod_conditions: Option<PodConditions>,
    machines: Option<SocketAddr>,
) -> TlsServer {
    let dir = tempfile::tempdir().unwrap();
    let (config, receiver) = agent_xds::config::channel();
    let mut registry = Registry::default();
    let reviewer = Arc::new(FakeReviewer::default());

    reviewer.0.lock().unwrap().extend([
        ("gateway".to_owned(), Ok(GATEWAY_ACCOUNT)),
        ("node".to_owned(), Ok("kube-system/isthmus-node")),
        ("workload".to_owned(), Ok("demo/echo")),
        (
            "unreviewed".to_owned(),
            Err("the API server is unreachable"),
        ),
    ]);

    let mesh = MeshSender::default();
    let mesh_seen = mesh.subscribe();
    let limits = request_limits(&mesh_seen, &mut registry);

    let tls = TlsListener {
        machines,
        listen,
        identity: SharedIdentity::new(agent_identity(ca)),
        reviewer: Arc::clone(&reviewer) as Arc<dyn ReviewToken>,
        accounts: BTreeSet::from([GATEWAY_ACCOUNT.parse().unwrap()]),
        mesh: Some((mesh_seen, limits)),
        pod_conditions,
        node_namespace: "kube-system".to_owned(),
        max_connections: 16_384,
    };

    let api = LocalApi::bind(&socket(&dir), receiver, ca.issuer(), &mut registry)
        .await
        .unwrap();
    let api = api.with_tls(tls, &mut registry).await.unwrap();
    let address = api.tls_addr().unwrap();

    TlsServer {
        api: LocalApiServer::run(api, config, dir),
        address,
        reviewer,
        registry,
        mesh,
    }
}
