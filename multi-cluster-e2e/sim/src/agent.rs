//! A simulated agent: the real client of the federation, with exports from the workload. The oracle
//! checks its views.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use federation_client::publish::ItemState;
use federation_client::{
    AgentClient, AgentConfig, AgentHandle, AppliedRevisions, ChannelFactory, Publication, Servers,
    Timing,
};
use federation_kit::drain::{self, DrainTrigger};
use federation_model::command::Registration;
use federation_model::testing;
use federation_model::{
    ClusterId, EndpointId, Export, ExportScope, FederationView, Generation, InstanceId, Revision,
    ServiceId,
};
use federation_trust::{SharedBundles, SharedIdentity};
use hyper_util::rt::TokioIo;
use rustls_pki_types::CertificateDer;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tonic::transport::{Endpoint, Uri};
use tower::service_fn;

use crate::environment::connection::{self, Accepted};
use crate::environment::network::{Host, Network};
use crate::oracle::Oracle;

/// The label that holds an export's version.
const VERSION: &str = "version";

/// The listeners of the running servers, by address.
#[derive(Debug, Clone, Default)]
pub struct Listeners(Arc<Mutex<BTreeMap<String, Listener>>>);

/// The listener of a running server.
#[derive(Debug, Clone)]
pub struct Listener {
    /// Id of the server.
    pub server: u64,
    /// Receives new connections.
    pub accept: mpsc::UnboundedSender<Accepted>,
    /// False once the server has crashed.
    pub alive: watch::Receiver<bool>,
}

impl Listeners {
    /// Adds or replaces the listener at `address`.
    pub fn open(&self, address: String, listener: Listener) {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(address, listener);
    }

    fn at(&self, address: &str) -> Option<Listener> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(address)
            .cloned()
    }
}

/// The credentials of a cluster's agents.
#[derive(Debug, Clone)]
pub struct AgentIdentity {
    /// The certificate chain.
    pub chain: Arc<[CertificateDer<'static>]>,
    /// The certificate chain with its private key.
    pub identity: SharedIdentity,
    /// The CAs that servers are verified with.
    pub bundles: SharedBundles,
}

/// A running agent.
#[derive(Debug)]
pub struct Agent {
    /// Name in the trace: cluster and number.
    pub name: String,
    /// The agent's cluster.
    pub cluster: ClusterId,
    /// What the agent publishes.
    pub desired: watch::Sender<Arc<Publication>>,
    /// Views and publish results of the client.
    pub handle: AgentHandle,
    tasks: Vec<JoinHandle<()>>,
    _drain: DrainTrigger,
}

impl Agent {
    /// Starts agent `number` of the cluster with index `cluster_index`. It connects to the servers
    /// at `addresses`.
    #[must_use]
    pub fn start(
        (network, listeners, oracle): (&Network, &Listeners, &Oracle),
        (cluster_index, number): (usize, u64),
        identity: &AgentIdentity,
        addresses: Vec<String>,
        desired: Publication,
    ) -> Self {
        let cluster = desired.registration.cluster.clone();
        let name = format!("{cluster}/{number}");
        let (applied, applied_seen) = watch::channel(Revision(0));
        let (desired, desired_seen) = watch::channel(Arc::new(desired));

        #[allow(clippy::expect_used, reason = "the simulation always has servers")]
        let servers = Servers::new(addresses).expect("some addresses");

        let config = AgentConfig {
            servers,
            identity: identity.identity.clone(),
            bundles: identity.bundles.clone(),
            clusterset: "lab".parse().unwrap_or_else(|_| unreachable!("a name")),
            store: None,
            view: FederationView::default(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            failover_inputs: watch::channel(Arc::default()).1,
            timing: Timing::default(),
        };

        let channels = channels(
            network,
            listeners,
            Host::Cluster(cluster_index),
            &identity.chain,
        );

        let (client, handle) = AgentClient::with_channels(
            channels,
            config,
            desired_seen,
            AppliedRevisions::without_proxies(applied_seen),
        );

        let (drain, watcher) = drain::channel();
        let run = tokio::spawn(async move {
            // Runs until the agent is dropped.
            let _ = client.run(watcher).await;
        });

        let views = tokio::spawn(follow_views(
            oracle.clone(),
            name.clone(),
            cluster.clone(),
            handle.clone(),
            applied,
        ));

        let acks = tokio::spawn(follow_acks(oracle.clone(), cluster.clone(), handle.clone()));
        Self {
            name,
            cluster,
            desired,
            handle,
            tasks: vec![run, views, acks],
            _drain: drain,
        }
    }
}

impl Drop for Agent {
    /// Stops the agent without a shutdown, as `kill -9` does.
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

fn channels(
    network: &Network,
    listeners: &Listeners,
    host: Host,
    chain: &Arc<[CertificateDer<'static>]>,
) -> ChannelFactory {
    let network = network.clone();
    let listeners = listeners.clone();
    let chain = Arc::clone(chain);

    ChannelFactory::new(move |timing, address| {
        let network = network.clone();
        let listeners = listeners.clone();
        let chain = Arc::clone(&chain);
        let address = address.to_owned();

        let connector = service_fn(move |_: Uri| {
            let network = network.clone();
            let listeners = listeners.clone();
            let chain = Arc::clone(&chain);
            let address = address.clone();

            async move {
                let refused = || std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
                let listener = listeners.at(&address).ok_or_else(refused)?;
                network.pass(host, Host::Server(listener.server)).await;
                network.pass(Host::Server(listener.server), host).await;

                if !*listener.alive.borrow() {
                    return Err(refused());
                }

                let (ours, theirs) = connection::connect(
                    &network,
                    host,
                    Host::Server(listener.server),
                    chain,
                    &listener.alive,
                );

                listener.accept.send(theirs).map_err(|_| refused())?;
                Ok::<_, std::io::Error>(TokioIo::new(ours))
            }
        });

        Endpoint::from_static("http://server")
            .connect_timeout(timing.channel.connect)
            .http2_keep_alive_interval(timing.channel.ping_interval)
            .keep_alive_timeout(timing.channel.ping_timeout)
            .keep_alive_while_idle(true)
            .connect_with_connector_lazy(connector)
    })
}

async fn follow_views(
    oracle: Oracle,
    name: String,
    cluster: ClusterId,
    mut handle: AgentHandle,
    applied: watch::Sender<Revision>,
) {
    while handle.view.changed().await.is_ok() {
        let view = Arc::clone(&handle.view.borrow_and_update());
        oracle.viewed(&name, &cluster, &view);
        applied.send_replace(view.revision);
    }
}

async fn follow_acks(oracle: Oracle, cluster: ClusterId, mut handle: AgentHandle) {
    let mut known: BTreeMap<ServiceId, (Generation, Revision)> = BTreeMap::new();
    while handle.publish.changed().await.is_ok() {
        let exports = handle.publish.borrow_and_update().exports.clone();
        for (service, state) in exports {
            let ItemState::Committed {
                generation,
                revision,
            } = state
            else {
                continue;
            };

            let ack = (generation, revision);
            if known.insert(service.clone(), ack) != Some(ack) {
                oracle.export_acknowledged(&cluster, &service, generation, revision);
            }
        }
    }
}

/// The registration that the agent `instance` of `cluster` sends.
#[must_use]
pub fn registration(cluster: &ClusterId, instance: InstanceId) -> Option<Registration> {
    Some(Registration {
        cluster: cluster.clone(),
        instance,
        network: "net".parse().ok()?,
        region: None,
        zone: None,
        trust_domain: format!("{cluster}.lab").parse().ok()?,
        gateways: Vec::new(),
        named_gateways: Vec::new(),
        connectivity: None,
        ingress_hosts: Default::default(),
        claims: Default::default(),
        provisional_vips: Default::default(),
    })
}

/// Version `version` of the export of `service` by `cluster`.
#[must_use]
pub fn export(
    cluster: &ClusterId,
    service: &ServiceId,
    version: u64,
    scope: ExportScope,
) -> Export {
    // Each version replaces one of three endpoints, so that agents and servers send patches.
    let endpoints =
        (version..version + 3).map(|id| (EndpointId(id), testing::listed_endpoint(&[])));
    Export {
        endpoint_list: Some(endpoints.collect()),
        service: service.clone(),
        labels: BTreeMap::from([(VERSION.to_owned(), version.to_string())]),
        scope,
        ..testing::export(cluster.as_str(), "demo/echo")
    }
}

/// The version of an export; zero if it has none.
#[must_use]
pub fn version(export: &Export) -> u64 {
    export
        .labels
        .get(VERSION)
        .and_then(|version| version.parse().ok())
        .unwrap_or_default()
}
