//! Federation servers in this process: real TLS and gRPC, but a shared catalog instead of Raft.
//! Each server has its own runtime, so that a test can stop it without a shutdown.

mod admin_service;
mod federation_service;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use federation_api::federation::admin_server::AdminServer;
use federation_api::federation::federation_server::FederationServer;
use federation_client::{Servers, Timing};
use federation_kit::grpc::{HandshakeMetrics, TlsIncoming};
use federation_model::token::KeyHash;
use federation_model::{Bundle, Item, ItemKey, ServerId, SpiffeId, TrustDomain};
use federation_trust::authorize::AllowAll;
use federation_trust::csr::verify_csr;
use federation_trust::infra::{agent_id, server_id};
use federation_trust::tls::{ClientAuth, ServerTls, server_config};
use federation_trust::{
    BundleSet, DomainCa, Identity, Lifetime, PrivateKey, SharedBundles, SharedIdentity,
};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tonic::transport::Server;

use federation_service::Service;

/// Limits how long a broken test hangs.
pub const LONG: Duration = Duration::from_secs(30);

/// The state that all servers share.
pub struct Federation {
    pub ca: DomainCa,
    pub catalog: watch::Sender<Catalog>,
    requests: Mutex<Requests>,
    behavior: Mutex<Behavior>,
}

/// Items with the revision of their last change.
#[derive(Clone, Default)]
pub struct Catalog {
    pub revision: u64,
    pub items: BTreeMap<ItemKey, (u64, Item)>,
    pub removed: Vec<(u64, ItemKey)>,
}

impl Catalog {
    pub fn put(&mut self, item: Item) -> u64 {
        self.revision += 1;
        self.items.insert(item.key(), (self.revision, item));
        self.revision
    }

    pub fn remove(&mut self, key: &ItemKey) -> u64 {
        self.revision += 1;
        self.items.remove(key);
        self.removed.push((self.revision, key.clone()));
        self.revision
    }
}

/// The requests that all servers received, in order.
#[derive(Default)]
pub struct Requests {
    /// Server id and message: `1 hello`, `1 put demo/echo`, `1 patch demo/echo`,
    /// `1 remove demo/echo`, `1 bundle`, `1 offer` or `1 sync`.
    pub published: Vec<String>,
    /// Server id and revision to resume from.
    pub watched: Vec<(u64, u64)>,
    /// Server id and applied revision.
    pub reported: Vec<(u64, u64)>,
    /// Number of open report streams.
    pub report_streams: usize,
    /// Server id and client.
    pub renewed: Vec<(u64, SpiffeId)>,
}

/// Configurable behavior of the servers.
#[derive(Default)]
pub struct Behavior {
    /// Rejects these messages (`demo/echo` or `hello`) with a reason code.
    pub rejections: BTreeMap<String, String>,
    /// Servers that accept calls but do not respond.
    pub unresponsive: Vec<u64>,
    /// Servers whose leader clock does not advance.
    pub stalled: Vec<u64>,
    /// The servers answer reports only while more report streams than this are open.
    pub stalled_report_streams: usize,
    /// The key that has used the join token.
    pub token_used_by: Option<KeyHash>,
    /// Issues joining clusters a certificate for this cluster instead.
    pub issue_for: Option<String>,
}

pub fn clusterset() -> TrustDomain {
    "lab".parse().unwrap()
}

fn lifetime(seconds: u64) -> Lifetime {
    Lifetime::starting_at(SystemTime::now(), Duration::from_secs(seconds))
}

impl Federation {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            ca: DomainCa::create(&clusterset(), lifetime(3_600)).unwrap(),
            catalog: watch::Sender::new(Catalog::default()),
            requests: Mutex::default(),
            behavior: Mutex::default(),
        })
    }

    pub fn bundle(&self) -> Bundle {
        Bundle::new(clusterset(), vec![self.ca.ca_certificate()], 1, 300)
    }

    pub fn bundles(&self) -> SharedBundles {
        SharedBundles::new(BundleSet::from_bundles([&self.bundle()]).0)
    }

    /// Issues a certificate that is valid for so many seconds.
    pub fn identity(&self, id: &SpiffeId, seconds: u64) -> Identity {
        let key = PrivateKey::generate().unwrap();
        let csr = verify_csr(&key.csr().unwrap().0).unwrap();
        Identity::new(self.ca.issue(&csr, id, lifetime(seconds)).unwrap(), &key).unwrap()
    }

    /// Issues an agent's certificate that is valid for so many seconds.
    pub fn agent(&self, cluster: &str, seconds: u64) -> SharedIdentity {
        SharedIdentity::new(
            self.identity(&agent_id(&clusterset(), &cluster.parse().unwrap()), seconds),
        )
    }

    /// Starts the server with this id.
    pub async fn start(self: &Arc<Self>, id: u64) -> FakeServer {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();

        let config = server_config(ServerTls {
            identity: SharedIdentity::new(
                self.identity(&server_id(&clusterset(), ServerId(id)), 600),
            ),
            bundles: self.bundles(),
            client_auth: ClientAuth::Optional,
            authorize: Arc::new(AllowAll),
            alpn: vec![b"h2".to_vec()],
        })
        .unwrap();

        let bind = TlsIncoming::bind(
            "127.0.0.1:0".parse().unwrap(),
            config,
            HandshakeMetrics::default(),
        );

        let incoming = runtime.spawn(bind).await.unwrap().unwrap();
        let address = incoming.local_addr().to_string();

        let service = Arc::new(Service {
            id,
            federation: Arc::clone(self),
            addresses: vec![address.clone()],
        });

        let serve = Server::builder()
            .add_service(FederationServer::from_arc(Arc::clone(&service)))
            .add_service(AdminServer::from_arc(service))
            .serve_with_incoming(incoming);
        runtime.spawn(serve);

        FakeServer {
            address,
            runtime: Some(runtime),
        }
    }

    /// Reads the received requests.
    pub fn requests<T>(&self, read: impl FnOnce(&Requests) -> T) -> T {
        read(&self.requests.lock().unwrap())
    }

    fn record(&self, record: impl FnOnce(&mut Requests)) {
        record(&mut self.requests.lock().unwrap());
    }

    /// Reads or changes the behavior of the servers.
    pub fn configure<T>(&self, change: impl FnOnce(&mut Behavior) -> T) -> T {
        change(&mut self.behavior.lock().unwrap())
    }
}

/// A running server; stopped without a shutdown when dropped.
pub struct FakeServer {
    pub address: String,
    runtime: Option<Runtime>,
}

impl Drop for FakeServer {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

pub fn servers(all: &[&FakeServer]) -> Servers {
    Servers::new(all.iter().map(|server| server.address.clone()).collect()).unwrap()
}

/// The default timing with shorter timeouts and intervals.
pub fn timing() -> Timing {
    Timing {
        response_timeout: Duration::from_secs(2),
        watch_idle_timeout: Duration::from_secs(2),
        leader_stall_timeout: Duration::from_secs(2),
        report_interval: Duration::from_millis(50),
        reconnect_backoff: (Duration::from_millis(10), Duration::from_millis(100)),
        rejected_backoff: (Duration::from_millis(20), Duration::from_millis(50)),
        save_interval: Duration::from_millis(10),
        ..Timing::default()
    }
}
