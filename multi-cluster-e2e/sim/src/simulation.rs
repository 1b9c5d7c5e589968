//! All servers and agents of a run, and the operations on them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_client::Publication;
use federation_model::{ClusterId, FederationView, InstanceId, Revision, ServerId};
use federation_raft::{Member, MemberRole, Node};
use tokio::sync::watch;

use crate::agent::{self, Agent, AgentIdentity, Listener, Listeners, version};
use crate::certificates::Certificates;
use crate::defects::Defect;
use crate::environment::disk::{DiskImage, SimulatedDisk, Speed};
use crate::environment::network::Network;
use crate::environment::server::{Server, Settings};
use crate::invariants::{Property, Violation, acknowledged, views};
use crate::members::{Members, SPARES};
use crate::oracle::Oracle;
use crate::plan::Plan;
use crate::random::Random;

/// The servers, agents and network of a run. Everything runs on one thread, and no lock is held
/// across an await.
#[derive(Debug)]
pub struct Simulation {
    /// The network between servers and agents.
    pub network: Network,
    /// The run's random numbers.
    pub random: Random,
    /// Records all events and checks the properties.
    pub oracle: Oracle,
    /// The current members and the changes to make.
    pub members: Members,
    listeners: Listeners,
    servers: Vec<tokio::sync::Mutex<Server>>,
    nodes: Mutex<BTreeMap<usize, Node>>,
    disks: Vec<SimulatedDisk>,
    clusters: Vec<(ClusterId, AgentIdentity)>,
    agents: Mutex<Agents>,
    addresses: Vec<Member>,
    defect: Option<Defect>,
}

/// The running agents by cluster, oldest first.
#[derive(Debug, Default)]
pub struct Agents {
    by_cluster: Vec<Vec<Agent>>,
    started: u64,
}

impl Simulation {
    /// Creates all servers and the network, without starting anything.
    #[must_use]
    pub fn new(
        plan: &Plan,
        certificates: Certificates,
        random: Random,
        oracle: Oracle,
        defect: Option<Defect>,
    ) -> Self {
        let network = Network::new(random.clone());
        let address = |id| Member {
            api: format!("server-{id}:7400"),
            raft: format!("server-{id}:7401"),
        };

        let addresses: Vec<Member> = (1..=plan.servers + SPARES).map(address).collect();
        let all: BTreeMap<ServerId, Member> =
            (1..).map(ServerId).zip(addresses.iter().cloned()).collect();
        let initial: BTreeMap<ServerId, Member> =
            all.clone().into_iter().take(plan.servers).collect();

        let settings = Settings {
            snapshot_every: plan.snapshot_every,
            changes: plan.changes,
            defect,
            join: false,
        };

        let disks: Vec<SimulatedDisk> = addresses
            .iter()
            .map(|_| SimulatedDisk::new(random.clone(), defect))
            .collect();

        let servers =
            certificates
                .servers
                .into_iter()
                .zip(&disks)
                .zip(1..)
                .map(|((trust, disk), id)| {
                    // A spare server knows all addresses, so that it finds members even after
                    // changes.
                    let join = id > plan.servers as u64;
                    let members = if join { all.clone() } else { initial.clone() };

                    let settings = Settings {
                        join,
                        ..settings.clone()
                    };
                    let server = Server::new(id, disk.clone(), trust, members, settings);
                    tokio::sync::Mutex::new(server)
                });

        let by_cluster = certificates.clusters.iter().map(|_| Vec::new()).collect();

        Self {
            network,
            random,
            oracle,
            members: Members::new(plan.servers),
            listeners: Listeners::default(),
            servers: servers.collect(),
            nodes: Mutex::default(),
            disks,
            clusters: certificates.clusters,
            agents: Mutex::new(Agents {
                by_cluster,
                started: 0,
            }),
            addresses,
            defect,
        }
    }

    /// Number of servers, including the spare ones.
    #[must_use]
    pub fn server_count(&self) -> usize {
        self.servers.len()
    }

    /// The clusters, in order of their indexes.
    #[must_use]
    pub fn clusters(&self) -> Vec<ClusterId> {
        self.clusters
            .iter()
            .map(|(cluster, _)| cluster.clone())
            .collect()
    }

    /// The id of the server with index `number`.
    #[must_use]
    pub fn server_id(&self, number: usize) -> ServerId {
        ServerId(number as u64 + 1)
    }

    /// The addresses of a server.
    #[must_use]
    pub fn member(&self, number: usize) -> Member {
        self.addresses.get(number).cloned().unwrap_or_default()
    }

    /// Starts all members and one agent for each cluster.
    ///
    /// # Errors
    /// When a server does not start.
    pub async fn start_all(&self) -> Result<(), Violation> {
        for server in 0..self.servers.len() {
            self.start(server).await?;
        }
        for cluster in 0..self.clusters.len() {
            self.start_agent(cluster, None);
        }
        Ok(())
    }

    /// Starts a server, unless it already runs or is no member.
    ///
    /// # Errors
    /// When it does not start.
    pub async fn start(&self, number: usize) -> Result<(), Violation> {
        let Some(server) = self.servers.get(number) else {
            return Ok(());
        };

        let mut server = server.lock().await;
        if server.running().is_some() || !self.members.present().contains(&number) {
            return Ok(());
        }

        let id = server.id;
        let start = server.next_start();
        self.oracle.note(format!("server {id} starts"));

        let started = server
            .start(&self.network, self.oracle.hooks(id, start, self.defect))
            .await;

        started.map_err(|error| {
            let error = federation_kit::exit::chain(&error).to_string();
            Violation::of(
                Property::Restarts,
                format!("server {id} does not start: {error}"),
            )
        })?;

        let (Some(running), Some(disk)) = (server.running(), self.disks.get(number)) else {
            return Ok(());
        };

        let listener = Listener {
            server: id,
            accept: running.accept.clone(),
            alive: running.alive.clone(),
        };

        self.listeners.open(self.member(number).api, listener);
        self.nodes().insert(number, running.node.clone());

        let node = running.node.clone();
        let alive = running.alive.clone();
        tokio::spawn(follow_leadership(
            self.oracle.clone(),
            disk.clone(),
            node,
            alive,
        ));
        Ok(())
    }

    /// Crashes a server.
    pub async fn crash(&self, number: usize) {
        let Some(server) = self.servers.get(number) else {
            return;
        };
        self.nodes().remove(&number);
        let mut server = server.lock().await;
        self.oracle.note(format!("server {} crashes", server.id));
        server.crash(&self.network);
    }

    /// Crashes a server and replaces its disk by an empty one.
    pub async fn lose_disk(&self, number: usize) {
        self.crash(number).await;
        if let Some(server) = self.servers.get(number) {
            let mut server = server.lock().await;
            self.oracle
                .note(format!("server {} gets an empty disk", server.id));
            server.replace_disk();
        }
    }

    /// The content of all disks. The servers must be down.
    #[must_use]
    pub fn copy_disks(&self) -> Vec<DiskImage> {
        self.disks.iter().map(SimulatedDisk::copy).collect()
    }

    /// Goes back to the result of [`Self::copy_disks`]. The servers must be down.
    pub fn restore_disks(&self, images: Vec<DiskImage>) {
        for (disk, image) in self.disks.iter().zip(images) {
            disk.restore(image);
        }
    }

    /// The view of each agent, by its name.
    #[must_use]
    pub fn views(&self) -> BTreeMap<String, Arc<FederationView>> {
        let agents = self.agents();
        let all = agents.by_cluster.iter().flatten();

        all.map(|agent| (agent.name.clone(), Arc::clone(&agent.handle.view.borrow())))
            .collect()
    }

    /// Changes a server's clock by `millis`.
    pub async fn jump_clock(&self, number: usize, millis: i64) {
        if let Some(server) = self.servers.get(number) {
            server.lock().await.jump_clock(millis);
        }
    }

    /// Sets how fast a server's disk flushes.
    pub fn set_speed(&self, number: usize, speed: Speed) {
        if let Some(disk) = self.disks.get(number) {
            disk.set_speed(speed);
        }
    }

    /// Sets whether a server's disk is full.
    pub fn set_full(&self, number: usize, full: bool) {
        if let Some(disk) = self.disks.get(number) {
            disk.set_full(full);
        }
    }

    /// The running servers by index.
    pub fn nodes(&self) -> MutexGuard<'_, BTreeMap<usize, Node>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The server that considers itself the leader.
    #[must_use]
    pub fn leader(&self) -> Option<usize> {
        self.nodes()
            .iter()
            .find(|(_, node)| node.leadership().borrow().is_leader())
            .map(|(at, _)| *at)
    }

    fn agents(&self) -> MutexGuard<'_, Agents> {
        self.agents.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts another agent of a cluster, with the exports of the newest running one. `owner` is
    /// the instance id of a restarted agent.
    pub fn start_agent(&self, number: usize, owner: Option<InstanceId>) {
        let Some((cluster, identity)) = self.clusters.get(number) else {
            return;
        };

        let agents = &mut *self.agents();
        agents.started += 1;

        let instance = owner.or_else(|| format!("{:032x}", agents.started).parse().ok());
        let Some(registration) =
            instance.and_then(|instance| agent::registration(cluster, instance))
        else {
            return;
        };

        let Some(running) = agents.by_cluster.get_mut(number) else {
            return;
        };

        let exports = running
            .last()
            .map(|last| last.desired.borrow().exports.clone())
            .unwrap_or_default();

        let desired = Publication {
            registration,
            bundle: None,
            exports,
        };

        self.oracle
            .note(format!("agent {cluster}/{} starts", agents.started));

        let environment = (&self.network, &self.listeners, &self.oracle);
        let addresses = self
            .addresses
            .iter()
            .map(|member| member.api.clone())
            .collect();

        running.push(Agent::start(
            environment,
            (number, agents.started),
            identity,
            addresses,
            desired,
        ));
    }

    /// Kills all agents of a cluster, and starts the one again that the cluster belongs to.
    pub fn restart_agent(&self, number: usize) {
        let Some((cluster, _)) = self.clusters.get(number) else {
            return;
        };

        let newest = self
            .oracle
            .history()
            .log
            .values()
            .next_back()
            .map(|entry| Arc::clone(&entry.state));

        let owner = newest.and_then(|state| Some(state.session(cluster)?.instance.clone()));
        self.start_agent(number, owner);

        if let Some(running) = self.agents().by_cluster.get_mut(number)
            && let Some(newest) = running.pop()
        {
            for agent in running.drain(..) {
                self.oracle.note(format!("agent {} is killed", agent.name));
            }
            running.push(newest);
        }
    }

    /// Changes the exports of a random agent of a cluster.
    pub fn change_desired(&self, number: usize, change: impl FnOnce(&ClusterId, &mut Publication)) {
        let agents = self.agents();
        let Some(running) = agents.by_cluster.get(number) else {
            return;
        };

        let Some(at) = self.random.pick(&(0..running.len()).collect::<Vec<_>>()) else {
            return;
        };

        if let Some(agent) = running.get(at) {
            let mut desired = Publication::clone(&agent.desired.borrow());
            change(&agent.cluster, &mut desired);
            agent.desired.send_replace(Arc::new(desired));
        }
    }

    /// Ends all faults: starts all members, restores the network, and leaves one agent per cluster.
    ///
    /// # Errors
    /// When a server does not start.
    pub async fn heal(&self) -> Result<(), Violation> {
        self.oracle.note("all faults end");
        self.network.heal();

        for number in 0..self.servers.len() {
            self.set_speed(number, Speed::FAST);
            self.set_full(number, false);
            self.start(number).await?;
        }

        for number in 0..self.clusters.len() {
            self.restart_agent(number);
        }

        Ok(())
    }

    /// Describes a difference between servers, views and the agents' exports. `None` if all agree.
    #[must_use]
    pub fn difference(&self) -> Option<String> {
        if let Some(change) = self.members.in_progress() {
            return Some(format!("the operator has not finished {change:?}"));
        }

        let present: Vec<_> = self
            .members
            .present()
            .iter()
            .map(|at| self.server_id(*at))
            .collect();

        for node in self.nodes().values() {
            let members = node.status().members;
            let voters: Vec<_> = members
                .iter()
                .filter(|member| member.role != MemberRole::Learner)
                .map(|member| member.id)
                .collect();
            if voters != present {
                return Some(format!(
                    "server {} has the voters {voters:?} instead of {present:?}",
                    node.id()
                ));
            }
        }

        let states: Vec<_> = self
            .nodes()
            .iter()
            .map(|(at, node)| (*at, node.read(|state, _| state.clone())))
            .collect();
        let (_, first) = states.first()?;

        for (at, state) in &states {
            if state.revision() != first.revision() {
                return Some(format!(
                    "server {} is at revision {} and another one at {}",
                    at + 1,
                    state.revision(),
                    first.revision()
                ));
            }
        }

        for agent in self.agents().by_cluster.iter().flatten() {
            let view = Arc::clone(&agent.handle.view.borrow());
            let expected = views::expected(first, &agent.cluster);
            if let Some(difference) = views::difference(&expected, &view) {
                return Some(format!("{} sees {difference}", agent.name));
            }

            let desired: Vec<_> = agent
                .desired
                .borrow()
                .exports
                .values()
                .map(|export| (export.service.clone(), version(export)))
                .collect();

            let stored = first
                .exports()
                .filter(|export| export.cluster == agent.cluster);

            let stored: Vec<_> = stored
                .map(|export| (export.service.clone(), version(export)))
                .collect();
            if desired != stored {
                return Some(format!(
                    "{} exports {desired:?} and the catalog has {stored:?}",
                    agent.name
                ));
            }
        }

        None
    }

    /// Checks that every server has all acknowledged entries. Call it once all agree.
    ///
    /// # Errors
    /// When an acknowledged entry is missing.
    pub fn check_acknowledged(&self) -> Result<(), Violation> {
        let last = self
            .nodes()
            .values()
            .map(|node| *node.applied().borrow())
            .min();
        acknowledged::all_present(&self.oracle.history(), last.unwrap_or(Revision(0)))
    }

    /// Unflushed writes that crashes removed from all disks.
    #[must_use]
    pub fn lost_writes(&self) -> u64 {
        self.disks.iter().map(SimulatedDisk::lost).sum()
    }

    /// Starts a server after `down`.
    ///
    /// # Errors
    /// When it does not start.
    pub async fn start_after(&self, number: usize, down: Duration) -> Result<(), Violation> {
        tokio::time::sleep(down).await;
        self.start(number).await
    }
}

/// Reports the terms in which `node` leads, and its failure, until it crashes.
async fn follow_leadership(
    oracle: Oracle,
    disk: SimulatedDisk,
    node: Node,
    mut alive: watch::Receiver<bool>,
) {
    let mut leadership = node.leadership();
    let follow = async {
        loop {
            let seen = leadership.borrow_and_update().clone();
            disk.set_leads(seen.is_leader());
            if seen.is_leader() {
                oracle.leads(seen.me.0, seen.term);
            }
            if leadership.changed().await.is_err() {
                return;
            }
        }
    };

    tokio::select! {
        biased;
        _ = alive.wait_for(|alive| !alive) => {}
        failure = node.failed() => {
            let what = format!("server {} has stopped: {failure}", node.id());
            oracle.report(Violation::of(Property::NoFailure, what));
        }
        () = follow => {}
    }
}
