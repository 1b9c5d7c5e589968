//! A federation of servers, network and clients.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use federation_model::{ClusterId, Revision, ServiceId};
use multi_cluster_e2e_history::WatcherName;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use tokio::sync::{RwLock, watch};
use tokio::task::JoinSet;

use crate::clients::agent::Agent;
use crate::clients::member::{KnownServers, Member};
use crate::clients::objects::Objects;
use crate::clients::operator;
use crate::clients::raw_watch::RawWatch;
use crate::clients::writer::{Writer, WriterMode};
use crate::fault::Traffic;
use crate::network::{Network, Peer};
use crate::recorder::Recorder;
use crate::servers::Servers;

/// How long the federation may take to settle after all faults.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

/// What a federation consists of.
#[derive(Debug, Clone)]
pub struct FederationSpec {
    /// The initial number of servers.
    pub servers: u64,
    /// The number of clusters.
    pub clusters: usize,
    /// The number of services. Each cluster exports all of them from time to time.
    pub services: usize,
    /// Whether raw watches switch to another server from time to time.
    pub switch_servers: bool,
}

impl Default for FederationSpec {
    fn default() -> Self {
        Self {
            servers: 3,
            clusters: 4,
            services: 3,
            switch_servers: true,
        }
    }
}

/// A running federation under load.
#[derive(Debug)]
pub struct Federation {
    // Drop order: clients before servers.
    writers: JoinSet<()>,
    raw_watches: Vec<RawWatch>,
    clusters: Vec<Cluster>,
    /// The server processes.
    pub servers: Servers,
    /// The simulated network.
    pub network: Network,
    /// The history of what clients sent and received.
    pub recorder: Recorder,
    known_servers: KnownServers,
    mode: watch::Sender<WriterMode>,
    open_writes: watch::Sender<usize>,
}

#[derive(Debug)]
struct Cluster {
    member: Arc<Member>,
    objects: Arc<Objects>,
    agent: Arc<RwLock<Agent>>,
    agent_number: u64,
}

impl Federation {
    /// Starts the servers, joins the clusters, and starts to write and watch.
    ///
    /// # Errors
    /// If anything does not start. Nothing is left behind.
    pub async fn up(spec: &FederationSpec) -> anyhow::Result<Self> {
        let network = Network::default();
        let mut servers = Servers::prepare(network.clone())?;
        if let Err(error) = servers.bootstrap(spec.servers).await {
            servers.down().await?;
            return Err(error);
        }

        let known_servers = KnownServers::new(servers.addresses())?;
        let mut federation = Self {
            writers: JoinSet::new(),
            raw_watches: Vec::new(),
            clusters: Vec::new(),
            servers,
            network,
            recorder: Recorder::default(),
            known_servers,
            mode: watch::Sender::new(WriterMode::Write),
            open_writes: watch::Sender::new(0),
        };

        if let Err(error) = federation.populate(spec).await {
            federation.down().await?;
            return Err(error);
        }

        Ok(federation)
    }

    async fn populate(&mut self, spec: &FederationSpec) -> anyhow::Result<()> {
        let ids = (1..=spec.clusters).map(|number| format!("c{number}").parse());
        let ids = Arc::new(ids.collect::<Result<Vec<ClusterId>, _>>()?);
        let services = (1..=spec.services).map(|number| format!("demo/s{number}").parse());
        let services = services.collect::<Result<Vec<ServiceId>, _>>()?;

        for (number, id) in ids.iter().enumerate() {
            let member = Arc::new(
                Member::join(&self.servers, self.known_servers.clone(), id.clone()).await?,
            );
            let objects = Arc::new(Objects::new(id.clone(), self.servers.clusterset(), number)?);
            let agent = Agent::start(&member, 1, objects.subscribe(), &self.recorder)?;
            let agent = Arc::new(RwLock::new(agent));

            self.raw_watches.push(RawWatch::start(
                Arc::clone(&member),
                spec.switch_servers,
                self.recorder.clone(),
            ));

            for service in &services {
                let writer = Writer {
                    service: service.clone(),
                    objects: Arc::clone(&objects),
                    agent: Arc::clone(&agent),
                    clusters: Arc::clone(&ids),
                    recorder: self.recorder.clone(),
                    mode: self.mode.subscribe(),
                    open_writes: self.open_writes.clone(),
                };

                self.writers.spawn(writer.run());
            }

            self.clusters.push(Cluster {
                member,
                objects,
                agent,
                agent_number: 1,
            });
        }

        Ok(())
    }

    /// The number of agents, one per cluster.
    pub fn agents(&self) -> usize {
        self.clusters.len()
    }

    /// Ends all faults, and reads the catalog of every server while no client can connect.
    /// Otherwise, agents would publish their exports again and hide what the servers had lost.
    ///
    /// # Errors
    /// If a server lacks an acknowledged write.
    pub async fn verify_servers(&self) -> anyhow::Result<()> {
        self.network.heal();
        self.set_all_client_traffic(Traffic::Refused);

        let read = async {
            self.start_all().await?;
            self.recorder.settled(self.read_all().await?);
            anyhow::Ok(())
        };

        let read = read.await;
        self.set_all_client_traffic(Traffic::Open);
        read
    }

    async fn start_all(&self) -> anyhow::Result<()> {
        for id in self.servers.ids() {
            self.servers.resume(id).await?;
            self.servers.start(id)?;
        }
        for id in self.servers.ids() {
            self.servers.wait_ready(id).await?;
        }
        Ok(())
    }

    /// Waits until every server has reached the last acknowledged revision, and records its
    /// catalog. Returns the names under which the catalogs are recorded.
    async fn read_all(&self) -> anyhow::Result<Vec<WatcherName>> {
        let acknowledged = self.recorder.acknowledged_revision();

        let mut readers = Vec::new();
        for id in self.servers.ids() {
            let poll = || async {
                Ok(
                    match operator::read(&self.servers, id, acknowledged, &self.recorder).await {
                        Ok(revision) if revision >= acknowledged => Condition::Met(()),
                        Ok(revision) => Condition::NotMet(format!("revision {revision}")),
                        Err(error) => Condition::NotMet(format!("{error:#}")),
                    },
                )
            };

            wait_until(
                &format!("server {id} to reach the acknowledged revision {acknowledged}"),
                SETTLE_TIMEOUT,
                poll,
            )
            .await?;
            readers.push(operator::watcher_name(id));
        }

        Ok(readers)
    }

    /// Adds a server, and announces it to the clients. Agents would learn of it only when they
    /// renew their certificate, which takes longer than a round.
    ///
    /// # Errors
    /// If the server cannot be added.
    pub async fn add_server(&mut self, id: u64) -> anyhow::Result<()> {
        self.servers.add(id).await?;
        self.known_servers.set(self.servers.addresses())
    }

    /// Removes a server, and announces that to the clients.
    ///
    /// # Errors
    /// If the server cannot be removed.
    pub async fn remove_server(&mut self, id: u64) -> anyhow::Result<()> {
        self.servers.remove(id).await?;
        self.known_servers.set(self.servers.addresses())
    }

    /// Replaces all servers with new ones that are restored from a backup. It records their
    /// catalogs before clients can connect.
    ///
    /// # Errors
    /// If a new server lacks an acknowledged write.
    pub async fn replace_servers(&mut self, backup: &Path, servers: &[u64]) -> anyhow::Result<()> {
        self.servers.restore(backup, servers).await?;
        self.recorder.settled(self.read_all().await?);
        self.known_servers.set(self.servers.addresses())
    }

    /// Kills an agent and starts a new one without saved state.
    ///
    /// # Errors
    /// If there is no such agent, or the new one does not start.
    pub async fn replace_agent(&mut self, number: usize) -> anyhow::Result<()> {
        let cluster = self
            .clusters
            .get_mut(number)
            .with_context(|| format!("there is no agent {number}"))?;

        // Writers hold the read lock while they change objects, so the new agent sees every such
        // change.
        let mut agent = cluster.agent.write().await;
        cluster.agent_number += 1;

        *agent = Agent::start(
            &cluster.member,
            cluster.agent_number,
            cluster.objects.subscribe(),
            &self.recorder,
        )?;
        Ok(())
    }

    /// Ends all faults, waits until all open writes are acknowledged and every watcher has reached
    /// the last one, and records that. Writers are paused afterwards.
    ///
    /// # Errors
    /// If that takes too long, which means that a write or a watcher was lost.
    pub async fn settle(&self) -> anyhow::Result<()> {
        self.network.heal();
        self.start_all().await?;
        self.mode.send_replace(WriterMode::Pause);

        let mut open_writes = self.open_writes.subscribe();
        let Ok(finished) =
            tokio::time::timeout(SETTLE_TIMEOUT, open_writes.wait_for(|open| *open == 0)).await
        else {
            let open = *self.open_writes.borrow();
            bail!(
                "{open} writes were not acknowledged within {SETTLE_TIMEOUT:?} after the last fault"
            );
        };

        finished?;
        self.recorder.writers_paused();

        let acknowledged = self.recorder.acknowledged_revision();
        let mut watchers: Vec<WatcherName> = self
            .raw_watches
            .iter()
            .map(|watch| watch.watcher.clone())
            .collect();

        for cluster in &self.clusters {
            watchers.push(cluster.agent.read().await.watcher.clone());
        }

        for watcher in &watchers {
            let poll = || async {
                let revision = self.recorder.position(watcher);
                Ok(if revision >= acknowledged {
                    Condition::Met(())
                } else {
                    Condition::NotMet(format!("revision {revision}"))
                })
            };

            wait_until(
                &format!("{watcher} to reach the acknowledged revision {acknowledged}"),
                SETTLE_TIMEOUT,
                poll,
            )
            .await?;
        }

        watchers.extend(self.read_all().await?);
        self.recorder.settled(watchers);
        Ok(())
    }

    /// Waits until a write after `revision` is acknowledged.
    ///
    /// # Errors
    /// If that takes too long.
    pub async fn wait_for_write_after(&self, revision: Revision) -> anyhow::Result<()> {
        let poll = || async {
            let acknowledged = self.recorder.acknowledged_revision();
            Ok(if acknowledged > revision {
                Condition::Met(())
            } else {
                Condition::NotMet(format!("revision {acknowledged}"))
            })
        };

        wait_until(
            &format!("a write after revision {revision}"),
            SETTLE_TIMEOUT,
            poll,
        )
        .await
        .map(drop)
    }

    /// Resumes paused writers.
    pub fn resume_writes(&self) {
        self.mode.send_replace(WriterMode::Write);
    }

    /// Changes how the traffic between a server and its clients is treated.
    pub fn set_client_traffic(&self, server: u64, traffic: Traffic) {
        let server = Peer::Server(server);
        self.network.set(&Peer::Clients, &server, traffic.into());
        self.network.set(&server, &Peer::Clients, traffic.into());
    }

    fn set_all_client_traffic(&self, traffic: Traffic) {
        for id in self.servers.ids() {
            self.set_client_traffic(id, traffic);
        }
    }

    /// Stops all clients and servers, and removes their files.
    ///
    /// # Errors
    /// If a file cannot be removed.
    pub async fn down(mut self) -> anyhow::Result<()> {
        self.writers.shutdown().await;
        self.raw_watches.clear();
        self.clusters.clear();
        self.servers.down().await
    }
}
