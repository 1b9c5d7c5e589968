//! Starts what an agent with replicas needs: the election, the link between the replicas, and the
//! copy of the state.

mod nodes;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_api::replica::leader_client::LeaderClient;
use agent_kubernetes::lease::{Election, Replica, Role};
use agent_kubernetes::system_pods::{Component, SystemPod};
use federation_health::measurements::Measurements;
use federation_health::{FailureKind, LocalFailures};
use federation_kit::channel::wait_until;
use federation_kit::daemon::Process;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::{Exit, Failure, OrExit};
use federation_kit::grpc::{HandshakeMetrics, TlsIncoming};
use federation_model::Revision;
use federation_trust::authorize::AllowOnly;
use federation_trust::infra::cluster_agent_id;
use federation_trust::tls::{
    ClientAuth, ClientTls, ServerAuth, ServerTls, client_config, server_config,
};
use federation_trust::{BundleSet, CertificateIssuer, SharedBundles};
use prometheus_client::registry::Registry;
use rustls::ClientConfig;
use tokio::sync::watch;
use tonic::transport::Channel;

use self::nodes::Nodes;
use crate::api_server::ApiServer;
use crate::ca::ClusterTrust;
use crate::ca::agent_certificate::AgentCertificate;
use crate::config::ReplicaConfig;
use crate::control::RequestLimits;
use crate::replicas::DataPlane;
use crate::replicas::follower::Follower;
use crate::replicas::followers::Followers;
use crate::replicas::leader::LeaderService;
use crate::replicas::leadership::Leadership;
use crate::replicas::state_backup::StateBackup;
use crate::status::replica::ReplicaStatus;
use crate::storage::DataDir;

/// Exists in the data directory while this replica leads.
const LEADER_FILE: &str = "leader";
/// How long a new pod waits for a federation server before it serves the stored state.
const SERVER_TIMEOUT: Duration = Duration::from_secs(3);

/// What the tasks are built from.
#[derive(Debug)]
pub(crate) struct Parts {
    pub(crate) config: ReplicaConfig,
    pub(crate) api: ApiServer,
    pub(crate) data: Arc<DataDir>,
    pub(crate) leadership: Leadership,
    pub(crate) trust: watch::Receiver<Arc<ClusterTrust>>,
    pub(crate) backup: StateBackup,
    pub(crate) plane: DataPlane,
    pub(crate) limits: Option<RequestLimits>,
    pub(crate) link: watch::Sender<Option<LeaderClient<Channel>>>,
}

/// The tasks, not started yet.
#[derive(Debug)]
pub(crate) struct ReplicaTasks {
    parts: Parts,
    certificate: AgentCertificate,
    bundles: SharedBundles,
    incoming: TlsIncoming,
    tls: Arc<ClientConfig>,
}

/// The running tasks, as the rest of the agent uses them.
#[derive(Debug, Clone)]
pub(crate) struct Replicas {
    name: String,
    role: watch::Receiver<Role>,
    nodes: Nodes,
    followers: Followers,
    to_leader: watch::Sender<Measurements>,
}

impl Replicas {
    /// Returns the measurements of the cluster if this replica leads. Otherwise it sends its own to
    /// the leader.
    pub(crate) fn merge(&self, mut own: Measurements) -> Option<Measurements> {
        if !self.role.borrow().publishes() {
            self.to_leader.send_replace(own);
            return None;
        }
        self.followers.merge_into(&self.name, &mut own);
        Some(own)
    }

    /// See [`Followers::trusted`].
    pub(crate) fn trusted(&self) -> Option<Revision> {
        self.followers
            .trusted(self.ready_others()?.iter().map(|pod| pod.name.as_str()))
    }

    /// Adds the failures of nodes and of other replicas.
    pub(crate) fn add_failures(&self, failures: &mut LocalFailures) {
        self.nodes.add_failures(&self.name, failures);
        failures
            .entry(FailureKind::WatchesFailing)
            .or_default()
            .extend(self.missing_followers());
    }

    /// A cause of failure for each replica that serves proxies, but does not report to this leader.
    /// A replica that cannot read the Lease does not find a new leader, and so cannot report its
    /// own failures.
    fn missing_followers(&self) -> Vec<String> {
        if !self.role.borrow().writes() {
            return Vec::new();
        }

        let missing = self
            .ready_others()
            .into_iter()
            .flatten()
            .filter(|pod| !self.followers.is_connected(&pod.name))
            .filter(|pod| !self.nodes.unreachable.borrow().contains(&pod.node));

        let advice =
            "check that it reaches the API server and the other replicas, or delete its pod";
        missing
            .map(|SystemPod { name, .. }| {
                format!(
                    "the view of {name} may be stale: it does not report to the leader; {advice}"
                )
            })
            .collect()
    }

    /// The other ready replicas. `None` until the pods are listed.
    fn ready_others(&self) -> Option<Vec<SystemPod>> {
        let is_other = |pod: &&SystemPod| {
            pod.is_ready && pod.component == Component::Replica && pod.name != self.name
        };

        Some(
            self.nodes
                .pods
                .borrow()
                .as_ref()?
                .iter()
                .filter(is_other)
                .cloned()
                .collect(),
        )
    }
}

impl ReplicaTasks {
    /// Binds the listener for other replicas.
    pub(crate) async fn bind(
        parts: Parts,
        issuer: Arc<dyn CertificateIssuer>,
        registry: &mut Registry,
    ) -> Result<Self, Failure> {
        let authorize = Arc::new(AllowOnly(cluster_agent_id(&issuer.trust_domain())));
        let certificate = AgentCertificate::issue(issuer).or_exit(Exit::Io)?;
        let identity = certificate.identity();
        let alpn = vec![b"h2".to_vec()];
        let bundles = SharedBundles::new(BundleSet::from_bundles([&parts.trust.borrow().bundle]).0);
        let server = ServerAuth::Bundles {
            bundles: bundles.clone(),
            authorize: Arc::clone(&authorize) as _,
        };

        let tls = client_config(ClientTls {
            identity: Some(identity.clone()),
            server,
            alpn: alpn.clone(),
        });

        let server = ServerTls {
            identity,
            bundles: bundles.clone(),
            client_auth: ClientAuth::Required,
            authorize,
            alpn,
        };

        let metrics =
            HandshakeMetrics::register(registry.sub_registry_with_prefix("isthmus_agent_replicas"));

        let incoming = TlsIncoming::bind(
            parts.config.listen,
            server_config(server).or_exit(Exit::Internal)?,
            metrics,
        )
        .await?;

        Ok(Self {
            parts,
            certificate,
            bundles,
            incoming,
            tls: tls.or_exit(Exit::Internal)?,
        })
    }

    pub(crate) fn status(&self) -> ReplicaStatus {
        ReplicaStatus {
            name: self.parts.config.name.clone(),
            role: self.parts.leadership.role.subscribe(),
            link: self.parts.link.subscribe(),
            backup_problem: self.parts.backup.problem(),
        }
    }

    /// Starts all tasks. Call it once the objects are loaded, because a leader publishes them.
    /// `trusted` is the revision whose trust bundles the gateways and proxies of this replica have
    /// applied.
    pub(crate) fn start(
        self,
        trusted: watch::Receiver<Revision>,
        has_server: watch::Receiver<bool>,
        process: &Process,
    ) -> Replicas {
        let Parts {
            config: ReplicaConfig { name, ip, .. },
            api,
            data,
            leadership,
            trust,
            backup,
            plane,
            limits,
            link,
        } = self.parts;
        let Process { tasks, drain, .. } = process;
        let role = leadership.role.subscribe();

        delay_readiness(has_server, process);
        let nodes = Nodes::start(&api, &name, &role, process);

        let state = ReplicaState {
            data,
            bundles: self.bundles,
        };
        let election = Election {
            client: api.client(),
            namespace: api.namespace().to_owned(),
            own: Replica {
                name: name.clone(),
                address: SocketAddr::new(ip, self.incoming.local_addr().port()).to_string(),
            },
            is_isolated: nodes.is_isolated.clone(),
            was_leader: state.data.file(LEADER_FILE).exists(),
            role: leadership.role.clone(),
        };

        tasks.spawn("election", election.run(drain.clone()));
        tasks.spawn(
            "replica certificate",
            self.certificate.run(trust.clone(), drain.clone()),
        );
        tasks.spawn(
            "replica state",
            state.follow(role.clone(), trust, drain.clone()),
        );
        leadership.spawn_writer(process, "state backup", move |_| backup.clone().run());

        let followers = Followers::default();
        let service = LeaderService {
            role: role.clone(),
            plane: plane.clone(),
            followers: followers.clone(),
            limits,
            drain: drain.clone().into_observer(),
        };
        tasks.spawn_fallible("leader service", service.run(self.incoming, drain.clone()));

        let (to_leader, measurements) = watch::channel(Measurements::default());
        let follower = Follower {
            name: name.clone(),
            tls: self.tls,
            plane,
            trusted,
            measurements,
            link,
        };
        tasks.spawn("follower", follower.run(role.clone(), drain.clone()));

        Replicas {
            name,
            role,
            nodes,
            followers,
            to_leader,
        }
    }
}

/// Keeps the pod unready until it has a federation server, for at most [`SERVER_TIMEOUT`].
fn delay_readiness(mut has_server: watch::Receiver<bool>, process: &Process) {
    let gate = process
        .readiness
        .register("connection to a federation server");
    process.tasks.spawn("first connection", async move {
        let _ = tokio::time::timeout(SERVER_TIMEOUT, wait_until(&mut has_server, |has| *has)).await;
        drop(gate);
    });
}

/// What follows from the role and the CAs.
struct ReplicaState {
    data: Arc<DataDir>,
    bundles: SharedBundles,
}

impl ReplicaState {
    async fn follow(
        self,
        mut role: watch::Receiver<Role>,
        mut trust: watch::Receiver<Arc<ClusterTrust>>,
        drain: DrainWatcher,
    ) {
        loop {
            tokio::select! {
                Ok(()) = role.changed() => self.record_role(&role.borrow_and_update()),
                Ok(()) = trust.changed() => self.bundles.set(BundleSet::from_bundles([&trust.borrow_and_update().bundle]).0),
                () = drain.wait() => return,
            }
        }
    }

    fn record_role(&self, role: &Role) {
        let leader = if let Role::Follower(Some(leader)) = role {
            Some(leader.name.as_str())
        } else {
            None
        };

        tracing::info!(
            role = role.name(),
            leader,
            "the role of this replica has changed"
        );
        let file = self.data.file(LEADER_FILE);

        // The file only lets a restarted leader continue while the API server is down.
        let _ = if role.publishes() {
            std::fs::write(file, "")
        } else {
            std::fs::remove_file(file)
        };
    }
}
