//! Three servers in one process, and clients for agents and operators.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use federation_api::convert::registration::registration;
use federation_api::federation as wire;
use federation_api::federation::admin_client::AdminClient;
use federation_api::federation::federation_client::FederationClient;
use federation_kit::build_info::VERSION;
use federation_kit::daemon::Process;
use federation_kit::drain::DrainTrigger;
use federation_kit::grpc::connect_tls;
use federation_model::command::COMMAND_SET;
use federation_model::token::KeyHash;
use federation_model::{
    Bundle, ClusterId, Command, Owner, ServerId, SessionNumber, SpiffeId, State, StreamId,
    TrustDomain, User,
};
use federation_raft::{Node, Timing};
use federation_server::config::{CaFiles, MemberConfig, VipConfig};
use federation_server::https::HttpsConfig;
use federation_server::limits::Limits;
use federation_server::metrics::Metrics;
use federation_server::{App, Config, Listeners};
use federation_testkit::eventually;
use federation_trust::authorize::FederationServers;
use federation_trust::csr::verify_csr;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::user::UserSubject;
use federation_trust::{
    BundleSet, DomainCa, Identity, JoinTokenText, Lifetime, PrivateKey, SharedBundles,
    SharedIdentity, infra,
};
use rustls::pki_types::{CertificateDer, ServerName};
use tonic::transport::Channel;

/// Timeout; only a failing test reaches it.
pub(crate) const LONG: Duration = Duration::from_secs(60);

pub(crate) struct Federation {
    pub(crate) clusterset: TrustDomain,
    pub(crate) ca: DomainCa,
    pub(crate) servers: Vec<RunningServer>,
    pub(crate) bundles: SharedBundles,
    _dir: tempfile::TempDir,
}

pub(crate) struct RunningServer {
    pub(crate) id: ServerId,
    pub(crate) api: String,
    pub(crate) http: String,
    pub(crate) bundles: SocketAddr,
    pub(crate) dashboard: SocketAddr,
    pub(crate) node: Node,
    pub(crate) metrics: Metrics,
    trigger: DrainTrigger,
    process: Process,
}

pub(crate) fn lifetime() -> Lifetime {
    Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600))
}

/// Writes the files that [`config`] names.
pub(crate) fn create_ca(clusterset: &TrustDomain, dir: &Path) -> DomainCa {
    let ca = DomainCa::create(clusterset, lifetime()).unwrap();
    std::fs::write(dir.join("ca.pem"), ca.cert_pem()).unwrap();
    std::fs::write(dir.join("ca.key"), ca.key_pem().as_bytes()).unwrap();
    ca
}

pub(crate) fn config(id: ServerId, dir: &Path) -> Config {
    let any_port = "127.0.0.1:0".parse().unwrap();
    Config {
        id,
        clusterset: "lab".parse().unwrap(),
        data_dir: dir.join(id.to_string()),
        api_listen: any_port,
        raft_listen: any_port,
        http_listen: any_port,
        bundle_endpoint: Some(HttpsConfig {
            listen: any_port,
            web: None,
        }),
        dashboard: Some(HttpsConfig {
            listen: any_port,
            web: None,
        }),
        grafana_url: None,
        web_roots: None,
        ca: CaFiles {
            cert: dir.join("ca.pem"),
            key: dir.join("ca.key"),
            trusted: None,
            issuer: None,
        },
        members: Vec::new(),
        vips: VipConfig {
            v4: Some("127.240.0.0/16".parse().unwrap()),
            keep_hours: 0,
            ..VipConfig::default()
        },
        join: false,
        min_free_mib: 0,
        advertise_servers: None,
        limits: Limits::default(),
        timing: Timing::default(),
        await_restore: false,
        drains_are_last_resort: None,
        max_offline_days: 0,
        declaration: None,
    }
}

impl Federation {
    pub(crate) async fn start() -> Self {
        Self::start_with(Limits::default()).await
    }

    pub(crate) async fn start_with(limits: Limits) -> Self {
        Self::start_configured(|config| Config { limits, ..config }).await
    }

    pub(crate) async fn start_configured(configure: impl Fn(Config) -> Config) -> Self {
        Self::start_at(COMMAND_SET, configure).await
    }

    /// With an earlier `command_set`, one of the servers is down, so that the others do not raise
    /// it.
    pub(crate) async fn start_at(command_set: u32, configure: impl Fn(Config) -> Config) -> Self {
        let clusterset: TrustDomain = "lab".parse().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let ca = create_ca(&clusterset, dir.path());

        let mut bound = Vec::new();
        for id in (1..=3).map(ServerId) {
            let (trigger, process) = Process::new("isthmus-server");
            let config = configure(config(id, dir.path()));
            let listeners = Listeners::bind(&config, &process).await.unwrap();
            bound.push((config, listeners, trigger, process));
        }
        let members: Vec<MemberConfig> = bound
            .iter()
            .map(|(config, listeners, ..)| MemberConfig {
                id: config.id,
                api: listeners.api_addr().to_string(),
                raft: listeners.raft_addr().to_string(),
            })
            .collect();
        let mut servers = Vec::new();
        let mut apps = Vec::new();
        for (mut config, listeners, trigger, process) in bound {
            config.members = members.clone();

            let id = config.id;
            let api = listeners.api_addr().to_string();
            let http = listeners.http_addr().to_string();
            let bundles = listeners.bundles_addr().unwrap();
            let dashboard = listeners.dashboard_addr().unwrap();
            let app = App::build(config, listeners, &process).await.unwrap();
            let node = app.node();
            let metrics = app.metrics();
            apps.push(app);

            servers.push(RunningServer {
                id,
                api,
                http,
                bundles,
                dashboard,
                node,
                metrics,
                trigger,
                process,
            });
        }
        let bundle = Bundle::new(clusterset.clone(), vec![ca.ca_certificate()], 1, 0);
        let bundles = SharedBundles::new(BundleSet::from_bundles([&bundle]).0);
        let mut federation = Self {
            clusterset,
            ca,
            servers,
            bundles,
            _dir: dir,
        };
        if command_set < COMMAND_SET {
            federation.raise_command_set(command_set).await;
            let follower = federation.follower().await;
            federation.servers.remove(follower).node.shutdown().await;
            apps.remove(follower);
        }
        apps.into_iter()
            .zip(&federation.servers)
            .for_each(|(app, server)| app.run(&server.process));
        federation.leader().await;
        // Otherwise, this log entry could come between those of a test.
        federation
            .wait_for_state(|state| state.command_set() == command_set)
            .await;
        federation
    }

    pub(crate) async fn raise_command_set(&self, to: u32) {
        let raise = async || {
            self.servers[0]
                .node
                .propose(vec![Command::RaiseCommandSet { to }])
                .await
                .is_ok()
        };
        eventually(LONG, raise).await.unwrap();
    }

    /// Stores a cluster with a session and without an owner, as release 0.3 has left it.
    pub(crate) async fn store_unowned_cluster(&self, cluster: &str, digit: char) {
        let id: ClusterId = cluster.parse().unwrap();
        let command = Command::OpenSession {
            session: SessionNumber(1),
            stream: StreamId(1),
            registration_seq: 0,
            registration: registration(id.clone(), hello(cluster, digit)).unwrap(),
        };

        self.servers[0].node.propose(vec![command]).await.unwrap();
        self.wait_for_state(|state| state.session(&id).is_some())
            .await;
    }

    /// Waits until the state of each server fulfills `condition`.
    pub(crate) async fn wait_for_state(&self, condition: impl Fn(&State) -> bool) {
        let is_reached = |server: &RunningServer| server.node.read(|state, _| condition(state));
        eventually(LONG, async || self.servers.iter().all(is_reached))
            .await
            .unwrap();
    }

    /// The index of the leader, once all servers agree on it.
    pub(crate) async fn leader(&self) -> usize {
        let find_leader = async || {
            let leader = self
                .servers
                .iter()
                .position(|s| s.node.leadership().borrow().is_leader())?;
            let agrees = |s: &RunningServer| {
                s.node.leadership().borrow().leader == Some(self.servers[leader].id)
            };

            if self.servers.iter().all(agrees) {
                Some(leader)
            } else {
                None
            }
        };

        eventually(LONG, find_leader).await.unwrap()
    }

    /// The index of a follower.
    pub(crate) async fn follower(&self) -> usize {
        (self.leader().await + 1) % self.servers.len()
    }

    /// The certificates of agents all name the same owner, like the renewed certificates of one agent.
    pub(crate) fn identity(&self, id: &SpiffeId) -> SharedIdentity {
        let is_agent = matches!(infra::role(id, None), infra::Role::Agent(_));
        let owner = is_agent.then(|| Owner::implied_by(KeyHash([1; 32])).to_string());

        self.described_identity(id, owner.as_deref())
    }

    pub(crate) fn user(&self, server: usize, user: &User) -> AdminClient<Channel> {
        let subject = UserSubject::new(&self.clusterset, user).unwrap();
        let identity = self.described_identity(&subject.id, subject.description.as_deref());

        AdminClient::new(self.channel(server, Some(identity)))
    }

    fn described_identity(&self, id: &SpiffeId, description: Option<&str>) -> SharedIdentity {
        let key = PrivateKey::generate().unwrap();
        let csr = verify_csr(&key.csr().unwrap().0).unwrap();
        let chain = self
            .ca
            .issue_described(&csr, id, description, lifetime())
            .unwrap();
        SharedIdentity::new(Identity::new(chain, &key).unwrap())
    }

    pub(crate) fn channel(&self, server: usize, identity: Option<SharedIdentity>) -> Channel {
        self.channel_to(&self.servers[server].api, identity)
    }

    pub(crate) fn channel_to(&self, address: &str, identity: Option<SharedIdentity>) -> Channel {
        let authorize = Arc::new(FederationServers {
            clusterset: Some(self.clusterset.clone()),
        });
        let server_is = ServerAuth::Bundles {
            bundles: self.bundles.clone(),
            authorize,
        };
        let alpn = vec![b"h2".to_vec()];

        let tls = client_config(ClientTls {
            identity,
            server: server_is,
            alpn,
        })
        .unwrap();

        let name = ServerName::try_from("server").unwrap();
        connect_tls(address.to_owned(), tls, name)
    }

    pub(crate) fn admin(&self, server: usize) -> AdminClient<Channel> {
        let id = infra::admin_id(&self.clusterset, "ana").unwrap();
        AdminClient::new(self.channel(server, Some(self.identity(&id))))
    }

    /// An agent with a certificate that the test issued, without joining.
    pub(crate) fn agent(&self, server: usize, cluster: &str) -> FederationClient<Channel> {
        let id = infra::agent_id(&self.clusterset, &cluster.parse().unwrap());
        FederationClient::new(self.channel(server, Some(self.identity(&id))))
    }

    pub(crate) fn anonymous(&self, server: usize) -> FederationClient<Channel> {
        FederationClient::new(self.channel(server, None))
    }

    pub(crate) async fn token(&self, cluster: &str) -> JoinTokenText {
        let request = wire::CreateTokenRequest {
            cluster: cluster.to_owned(),
            ttl_seconds: 60,
            ..Default::default()
        };

        let created = self
            .admin(self.follower().await)
            .create_token(request)
            .await
            .unwrap()
            .into_inner();
        created.token.parse().unwrap()
    }

    pub(crate) async fn stop(self) {
        for RunningServer {
            trigger,
            process,
            node,
            ..
        } in self.servers
        {
            let tasks = process.tasks.clone();
            drop(process);
            trigger.drain(Duration::from_secs(10)).await;
            assert_eq!(
                tasks.stop(Duration::from_secs(5)).await,
                0,
                "tasks of {node:?} did not stop"
            );
        }
    }
}

pub(crate) fn join_request(
    token: &JoinTokenText,
    cluster: &str,
    key: &PrivateKey,
) -> wire::JoinRequest {
    wire::JoinRequest {
        token_secret: token.secret_text().to_string(),
        cluster: cluster.to_owned(),
        csr: key.csr().unwrap().0,
        ..wire::JoinRequest::default()
    }
}

pub(crate) fn identity_from(answer: &wire::JoinResponse, key: &PrivateKey) -> Identity {
    let chain = answer
        .chain
        .iter()
        .map(|der| CertificateDer::from(der.clone()))
        .collect();
    Identity::new(chain, key).unwrap()
}

pub(crate) fn instance(digit: char) -> String {
    digit.to_string().repeat(32)
}

pub(crate) fn hello(cluster: &str, instance_digit: char) -> wire::Registration {
    wire::Registration {
        instance: instance(instance_digit),
        network: format!("net-{cluster}"),
        trust_domain: format!("{cluster}.lab"),
        gateways: vec![wire::Gateway {
            address: "127.0.0.1:15443".to_owned(),
            zone: String::new(),
            weight: 1,
        }],
        version: VERSION.to_owned(),
        ..wire::Registration::default()
    }
}

pub(crate) fn service(name: &str) -> wire::ServiceId {
    wire::ServiceId {
        namespace: "demo".to_owned(),
        name: name.to_owned(),
    }
}

/// An export of TCP port 80, visible to `scope`, or to all clusters if it is empty.
pub(crate) fn export(name: &str, generation: u64, scope: &[ClusterId]) -> wire::Export {
    use wire::export::{Mtls, Scope};

    let scope = match scope {
        [] => Scope::All(wire::AllClusters {}),
        named => Scope::Clusters(wire::ClusterList {
            clusters: named.iter().map(ToString::to_string).collect(),
        }),
    };

    wire::Export {
        service: Some(service(name)),
        generation,
        kind: wire::ExportKind::ClusterSetIp.into(),
        ports: vec![wire::ServicePort {
            name: "http".to_owned(),
            protocol: wire::Protocol::Tcp.into(),
            app_protocol: String::new(),
            port: 80,
        }],
        scope: Some(scope),
        mtls: Some(Mtls::Gateway(wire::GatewayMtls {})),
        localities: vec![wire::Locality {
            zone: String::new(),
            ready: 1,
            total: 1,
        }],
        ..wire::Export::default()
    }
}
