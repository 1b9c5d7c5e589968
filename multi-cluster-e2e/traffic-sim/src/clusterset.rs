//! Passes messages between the servers and the agents, and follows requests through the gateways.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use agent_data_plane::{GatewayConfig, ServicePortId, Target};
use agent_view::Answer;
use anyhow::{Context, bail};
use east_west_gateway_route::authorize;
use federation_model::testing::{parse, port};
use federation_model::{ClusterId, Link, Recovery, SpiffeId, UnixMillis};

use crate::agent::Agent;
use crate::model::Destinations;
use crate::servers::Servers;
use crate::world::{CLUSTERS, Name, World, service_id};

/// Agents that need more rounds keep changing each other's results.
const MAX_ROUNDS: usize = 12;

#[derive(Debug)]
pub(crate) struct Clusterset {
    pub(crate) servers: Servers,
    pub(crate) agents: BTreeMap<Name, Agent>,
    /// A gateway keeps its configuration without its agent, and after a restart.
    gateways: BTreeMap<Name, GatewayConfig>,
}

impl Clusterset {
    pub(crate) fn new() -> Self {
        Self {
            servers: Servers::default(),
            agents: CLUSTERS.map(|name| (name, Agent::new(name))).into(),
            gateways: BTreeMap::new(),
        }
    }

    /// Lets the agents take turns in this `order`, until nothing changes.
    pub(crate) fn exchange(&mut self, world: &World, order: &[Name]) -> anyhow::Result<()> {
        if world.has_servers() {
            let connected = order.iter().filter(|it| world.is_connected(it));
            self.servers
                .maintain(connected.map(|it| parse(it)), world.time());
        }

        for _ in 0..MAX_ROUNDS {
            let revision = self.servers.state.revision();
            let mut has_changed = false;
            for cluster in order.iter().filter(|it| world.has_agent(it)) {
                has_changed |= self.run_agent(world, cluster)?;
            }

            if !has_changed && revision == self.servers.state.revision() {
                return Ok(());
            }
        }

        bail!("the agents do not converge")
    }

    /// Returns whether its next turn, or that of another agent, can have a new result.
    fn run_agent(&mut self, world: &World, cluster: Name) -> anyhow::Result<bool> {
        let answers = self.answers(world, cluster);
        let links = self.links(world, cluster);
        let agent = self.agents.get_mut(cluster).context("unknown cluster")?;
        let before = (agent.answer(&parse(cluster)), agent.wanted_records());

        if world.is_connected(cluster) {
            self.servers.watch(&parse(cluster), agent, world.time())?;
            agent.connected_at = Some(world.now);
        }

        let config = agent.plan(world, &answers, links)?;
        let has_new_trust = self
            .gateways
            .get(cluster)
            .is_none_or(|last| last.trust != config.trust);
        self.gateways.insert(cluster, config);

        if world.is_connected(cluster)
            && let Some(record) = &agent.record
        {
            self.servers.publish(record, world.time());
        }

        Ok(has_new_trust || before != (agent.answer(&parse(cluster)), agent.wanted_records()))
    }

    /// Starts an agent, up to its first plan. No server and no other cluster has answered yet.
    pub(crate) fn start_agent(&mut self, world: &World, cluster: Name) -> anyhow::Result<()> {
        let links = self.links(world, cluster);
        let agent = self.agents.get_mut(cluster).context("unknown cluster")?;

        agent.restart(world.now)?;
        self.gateways
            .insert(cluster, agent.plan(world, &BTreeMap::new(), links)?);
        Ok(())
    }

    fn answers(&self, world: &World, cluster: Name) -> BTreeMap<ClusterId, Answer> {
        let wanted = self
            .agents
            .get(cluster)
            .map(Agent::wanted_records)
            .unwrap_or_default();

        let mut answers = BTreeMap::new();
        for (name, peer) in &self.agents {
            let id: ClusterId = parse(name);
            if wanted.contains(&id)
                && world.has_agent(name)
                && self.can_connect(world, cluster, name)
                && let Some(answer) = peer.answer(&parse(cluster))
            {
                answers.insert(id, answer);
            }
        }
        answers
    }

    fn links(&self, world: &World, cluster: Name) -> BTreeMap<ClusterId, Link> {
        let mut links = BTreeMap::new();
        for peer in CLUSTERS.into_iter().filter(|peer| *peer != cluster) {
            let mut link = Link::default();
            if !self.can_connect(world, cluster, peer) {
                link.recovery = Recovery::Down {
                    since: UnixMillis(0),
                };
            }
            links.insert(parse(peer), link);
        }
        links
    }

    fn can_connect(&self, world: &World, one: Name, other: Name) -> bool {
        world.has_link(one, other)
            && world.has_gateway(one)
            && world.has_gateway(other)
            && self.trusts(one, other)
            && self.trusts(other, one)
    }

    fn trusts(&self, cluster: Name, peer: Name) -> bool {
        self.gateways.get(cluster).is_some_and(|config| {
            config
                .trust
                .cluster_domains
                .values()
                .any(|it| it.as_str() == peer)
        })
    }

    /// All destinations of new connections. As in a gateway, the first group with a target that
    /// accepts gets them.
    pub(crate) fn request(&self, world: &World, client: Name, service: Name) -> Destinations {
        let id = ServicePortId {
            service: service_id(service),
            port: port(80).port,
        };
        let listener = self
            .gateways
            .get(client)
            .and_then(|config| config.egress.get(&id));

        let mut reached = Destinations::new();
        for group in listener.into_iter().flat_map(|it| it.groups.iter()) {
            for target in &group.targets {
                let Some(exporter) = CLUSTERS
                    .into_iter()
                    .find(|it| *it == target.cluster.as_str())
                else {
                    continue;
                };
                let endpoints = self
                    .connect(world, client, exporter, &id, target)
                    .unwrap_or_default();
                let pods = world
                    .workloads
                    .get(&(exporter, service))
                    .into_iter()
                    .flat_map(|it| &it.pods);
                let serving = pods.filter(|pod| {
                    pod.serves() && endpoints.iter().any(|it| it.ip() == pod.address)
                });
                reached.extend(serving.map(|pod| (exporter, pod.state)));
            }

            if !reached.is_empty() {
                break;
            }
        }
        reached
    }

    /// The endpoints behind a target. `None` if its gateway is unreachable or denies the client.
    fn connect(
        &self,
        world: &World,
        client: Name,
        exporter: Name,
        port: &ServicePortId,
        target: &Target,
    ) -> Option<Vec<SocketAddr>> {
        if exporter == client {
            return Some(vec![target.address]);
        }
        if !self.can_connect(world, client, exporter) {
            return None;
        }

        let identity = SpiffeId::gateway(&self.gateways.get(client)?.trust.trust_domain)?;
        let route = authorize(self.gateways.get(exporter)?, port, &identity).ok()?;
        Some(route.service.endpoints.iter().copied().collect())
    }
}
