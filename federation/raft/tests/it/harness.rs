//! A group of servers with their certificates, addresses and data directories.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use federation_api::raft::RaftMessage;
use federation_api::raft::raft_client::RaftClient;
use federation_kit::grpc::{HandshakeMetrics, connect_tls};
use federation_model::backup::RESTORE_FILE;
use federation_model::testing;
use federation_model::{
    Bundle, ClusterId, Command, ServerId, SpiffeId, TokenHash, TrustDomain, UnixMillis,
};
use federation_raft::{
    Clock, DiskSpace, Member, Metrics, Node, NodeConfig, PeerListener, StartError, StoreError,
    Timing,
};
use federation_testkit::addresses::unused_address;
use federation_testkit::disks::Volume;
use federation_testkit::eventually;
use federation_trust::authorize::AllowAll;
use federation_trust::csr::verify_csr;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::{
    BundleSet, DomainCa, Identity, Lifetime, PrivateKey, SharedBundles, SharedIdentity, infra,
};
use rustls::pki_types::ServerName;
use tonic::{Response, Status};

/// Free bytes that a server needs.
pub(crate) const MIN_FREE_BYTES: u64 = 1_000;
/// Timeout for every condition that must occur.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Group {
    clusterset: TrustDomain,
    ca: DomainCa,
    bundles: SharedBundles,
    /// The last known addresses of all servers ever started.
    members: BTreeMap<ServerId, Member>,
    /// The servers that bootstrap the group. Others join it.
    initial_members: BTreeSet<ServerId>,
    nodes: BTreeMap<ServerId, Node>,
    dir: tempfile::TempDir,
    timing: Timing,
    /// Milliseconds by which all wall clocks are ahead.
    pub(crate) clock_error_ms: Arc<AtomicU64>,
    /// Free bytes on each server's disk.
    free: BTreeMap<ServerId, Arc<AtomicU64>>,
    /// The data directories on real volumes, whose free space is measured.
    volumes: BTreeMap<ServerId, (PathBuf, DiskSpace)>,
}

/// Callers of the Raft port.
#[derive(Debug)]
pub(crate) enum Caller {
    Agent,
    ForeignServer,
    Anonymous,
    Server,
}

fn lifetime() -> Lifetime {
    Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600))
}

fn identity(ca: &DomainCa, id: &SpiffeId) -> SharedIdentity {
    let key = PrivateKey::generate().unwrap();
    let csr = verify_csr(&key.csr().unwrap().0).unwrap();
    let chain = ca.issue(&csr, id, lifetime()).unwrap();
    SharedIdentity::new(Identity::new(chain, &key).unwrap())
}

pub(crate) fn registration(cluster: &ClusterId) -> Command {
    Command::RegisterCluster(testing::registration(cluster.as_str(), 0))
}

/// A command that creates the token with this number.
pub(crate) fn token(number: u64) -> Command {
    let mut hash = [0; 32];
    hash[..8].copy_from_slice(&number.to_be_bytes());
    Command::CreateToken {
        hash: TokenHash(hash),
        cluster: "east".parse().unwrap(),
        expires: UnixMillis(u64::MAX),
        by: None,
    }
}

/// A command of about `bytes` that changes nothing.
pub(crate) fn padding(bytes: usize) -> Command {
    let by = rmp_serde::from_slice(&rmp_serde::to_vec(&"x".repeat(bytes)).unwrap()).unwrap();
    Command::RevokeToken {
        hash: TokenHash([255; 32]),
        by,
    }
}

/// The numbers of all tokens that `node` has applied.
pub(crate) fn tokens(node: &Node) -> BTreeSet<u64> {
    let number = |hash: TokenHash| u64::from_be_bytes(hash.0[..8].try_into().unwrap());
    node.read(|state, _| state.tokens().map(|token| number(token.hash)).collect())
}

impl Group {
    pub(crate) async fn start(servers: u64) -> Self {
        Self::with_snapshots_every(servers, Timing::default().snapshot_every).await
    }

    pub(crate) async fn with_snapshots_every(servers: u64, snapshot_every: u64) -> Self {
        Self::create(
            servers,
            Timing {
                snapshot_every,
                ..Timing::default()
            },
            None,
        )
        .await
    }

    /// Starts new servers, each with a backup in its empty data directory.
    pub(crate) async fn restored_from(servers: u64, backup: &[u8]) -> Self {
        Self::create(servers, Timing::default(), Some(backup)).await
    }

    async fn create(servers: u64, timing: Timing, backup: Option<&[u8]>) -> Self {
        let clusterset: TrustDomain = "lab".parse().unwrap();
        let ca = DomainCa::create(&clusterset, lifetime()).unwrap();
        let bundle = Bundle::new(clusterset.clone(), vec![ca.ca_certificate()], 1, 0);
        let (set, problems) = BundleSet::from_bundles([&bundle]);
        assert!(problems.is_empty(), "{problems:?}");

        let mut group = Self {
            clusterset,
            ca,
            bundles: SharedBundles::new(set),
            members: BTreeMap::new(),
            initial_members: (1..=servers).map(ServerId).collect(),
            nodes: BTreeMap::new(),
            dir: tempfile::tempdir().unwrap(),
            timing,
            volumes: BTreeMap::new(),
            clock_error_ms: Arc::default(),
            free: (1..=9)
                .map(|id| (ServerId(id), Arc::new(AtomicU64::new(MIN_FREE_BYTES * 2))))
                .collect(),
        };

        let mut listeners = Vec::new();
        for id in (1..=servers).map(ServerId) {
            listeners.push((id, group.listen(id).await));
        }

        for (id, listener) in listeners {
            if let Some(backup) = backup {
                std::fs::create_dir_all(group.data_dir(id)).unwrap();
                std::fs::write(group.data_dir(id).join(RESTORE_FILE), backup).unwrap();
            }
            let node = group.start_node(id, id, listener).await.unwrap();
            group.nodes.insert(id, node);
        }

        group
    }

    /// Binds the listeners of the initial members without starting them.
    pub(crate) async fn bound(servers: u64) -> (Self, Vec<(ServerId, PeerListener)>) {
        let mut group = Self::with_snapshots_every(0, Timing::default().snapshot_every).await;
        group.initial_members = (1..=servers).map(ServerId).collect();
        let mut listeners = Vec::new();
        for id in group.initial_members.clone() {
            listeners.push((id, group.listen(id).await));
        }
        (group, listeners)
    }

    /// Starts a server on each volume, with the data that it holds.
    pub(crate) async fn on_volumes(volumes: &[Volume], min_free: u64) -> Self {
        let (mut group, listeners) = Self::bound(volumes.len() as u64).await;
        for ((id, listener), volume) in listeners.into_iter().zip(volumes) {
            group.volumes.insert(
                id,
                (
                    volume.path().join("data"),
                    DiskSpace::of(volume.path(), min_free),
                ),
            );

            match group.start_node(id, id, listener).await {
                Err(StartError::Store(StoreError::InUse { .. })) => group.start_server(id).await,
                started => drop(group.nodes.insert(id, started.unwrap())),
            }
        }

        group
    }

    pub(crate) async fn start_bound(&mut self, id: ServerId, listener: PeerListener) {
        let node = self.start_node(id, id, listener).await.unwrap();
        self.nodes.insert(id, node);
    }

    /// Starts an empty server that waits to be added.
    pub(crate) async fn start_joining(&mut self, id: ServerId) -> Member {
        self.initial_members.remove(&id);
        let listener = self.listen(id).await;
        self.start_bound(id, listener).await;
        self.members[&id].clone()
    }

    async fn listen(&mut self, id: ServerId) -> PeerListener {
        // On a shared address, another test could take the port while this server is stopped.
        let address = SocketAddr::new(unused_address(), 0);
        let listener = self.bind(id, address).await;
        let raft = listener.local_addr().to_string();
        self.members.insert(
            id,
            Member {
                api: format!("api-{id}:1"),
                raft,
            },
        );

        listener
    }

    /// Deletes the data directory of a stopped server.
    pub(crate) fn lose_data(&self, id: ServerId) {
        std::fs::remove_dir_all(self.data_dir(id)).unwrap();
    }

    /// Sets the free disk space of `id`.
    pub(crate) fn set_free_bytes(&self, id: ServerId, bytes: u64) {
        self.free[&id].store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn nodes(&self) -> Vec<Node> {
        self.nodes.values().cloned().collect()
    }

    pub(crate) fn ids(&self) -> Vec<ServerId> {
        self.members.keys().copied().collect()
    }

    pub(crate) fn node(&self, id: ServerId) -> &Node {
        &self.nodes[&id]
    }

    /// Waits until all running servers agree on the leader.
    pub(crate) async fn leader(&self) -> Node {
        let agreed = async || {
            let leader = self
                .nodes
                .values()
                .find(|node| node.leadership().borrow().is_leader())?;

            let knows = |node: &Node| node.leadership().borrow().leader == Some(leader.id());
            if self.nodes.values().all(knows) {
                Some(leader.clone())
            } else {
                None
            }
        };

        eventually(TIMEOUT, agreed).await.unwrap()
    }

    pub(crate) async fn stop_server(&mut self, id: ServerId) {
        self.nodes.remove(&id).unwrap().shutdown().await;
    }

    pub(crate) async fn start_server(&mut self, id: ServerId) {
        // The port and the data directory may stay in use for a moment after the shutdown.
        let node = eventually(TIMEOUT, async || self.try_start(id, id).await.ok())
            .await
            .unwrap();
        self.nodes.insert(id, node);
    }

    /// Starts server `claims` with the data directory and address of `id`.
    pub(crate) async fn try_start(
        &self,
        id: ServerId,
        claims: ServerId,
    ) -> Result<Node, StartError> {
        let address: SocketAddr = self.members[&id].raft.parse().unwrap();
        let listener = self.bind(claims, address).await;
        self.start_node(id, claims, listener).await
    }

    async fn bind(&self, id: ServerId, address: SocketAddr) -> PeerListener {
        let identity = identity(&self.ca, &infra::server_id(&self.clusterset, id));
        let metrics = HandshakeMetrics::default();
        PeerListener::bind(
            address,
            &self.clusterset,
            identity,
            self.bundles.clone(),
            metrics,
        )
        .await
        .unwrap()
    }

    async fn start_node(
        &self,
        id: ServerId,
        claims: ServerId,
        listener: PeerListener,
    ) -> Result<Node, StartError> {
        let joins = !self.initial_members.contains(&id);
        let mut members = self.members.clone();
        members.retain(|id, _| joins || self.initial_members.contains(id));
        members.entry(claims).or_default();

        let free = Arc::clone(&self.free[&id]);
        let disk_space =
            DiskSpace::measured_by(MIN_FREE_BYTES, move || Ok(free.load(Ordering::Relaxed)));

        Node::start(NodeConfig {
            id: claims,
            clusterset: self.clusterset.clone(),
            data_dir: self.data_dir(id),
            members,
            join: joins,
            identity: identity(&self.ca, &infra::server_id(&self.clusterset, claims)),
            bundles: self.bundles.clone(),
            listener,
            disk_space: self
                .volumes
                .get(&id)
                .map_or(disk_space, |(_, measured)| measured.clone()),
            timing: self.timing,
            clock: self.clock(),
            metrics: Metrics::default(),
        })
        .await
    }

    fn clock(&self) -> Clock {
        let system = Clock::system();
        let ahead = Arc::clone(&self.clock_error_ms);
        Clock::of(move || system.now().plus(ahead.load(Ordering::Relaxed)))
    }

    fn data_dir(&self, id: ServerId) -> PathBuf {
        match self.volumes.get(&id) {
            Some((dir, _)) => dir.clone(),
            None => self.dir.path().join(id.to_string()),
        }
    }

    pub(crate) async fn call_as(&self, caller: &Caller) -> Result<Response<RaftMessage>, Status> {
        let foreign = DomainCa::create(&self.clusterset, lifetime()).unwrap();
        let server = infra::server_id(&self.clusterset, ServerId(1));
        let identity = match caller {
            Caller::Agent => {
                let id = infra::agent_id(&self.clusterset, &"east".parse().unwrap());
                Some(identity(&self.ca, &id))
            }
            Caller::ForeignServer => Some(identity(&foreign, &server)),
            Caller::Anonymous => None,
            Caller::Server => Some(identity(&self.ca, &server)),
        };

        let bundles = self.bundles.clone();
        let server = ServerAuth::Bundles {
            bundles,
            authorize: Arc::new(AllowAll),
        };

        let tls = client_config(ClientTls {
            identity,
            server,
            alpn: vec![b"h2".to_vec()],
        })
        .unwrap();

        let name = ServerName::try_from("server").unwrap();
        let address = self.members[&ServerId(1)].raft.clone();

        RaftClient::new(connect_tls(address, tls, name))
            .vote(RaftMessage {
                payload: vec![9, 9],
            })
            .await
    }

    pub(crate) async fn stop(self) {
        for node in self.nodes.values() {
            node.shutdown().await;
        }
    }
}
