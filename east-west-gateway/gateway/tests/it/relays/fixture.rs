//! `west` exports from behind NAT, and `south` forwards to it with replicas behind a load balancer.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use agent_data_plane::{ClusterTag, GatewayConfig, ReverseCluster, ServicePortId, Target, Via};
use east_west_gateway_gateway::config::Limits;
use federation_model::testing::parse;
use federation_testkit::eventually;

use crate::balancer::Balancer;
use crate::fake_agent::FakeAgent;
use crate::fixture::{DEADLINE, TestGateway, TestPki, outbound, port, route, through_gateway};
use federation_testkit::addresses::unused_address;

pub(crate) struct Cluster {
    pub(crate) gateways: Vec<TestGateway>,
    config: GatewayConfig,
    agent: FakeAgent,
    _directory: tempfile::TempDir,
}

impl Cluster {
    pub(crate) async fn start(
        pki: &TestPki,
        config: GatewayConfig,
        replicas: usize,
        limits: Limits,
    ) -> Self {
        let agent = FakeAgent::start(pki, "v0", &config).await;
        let directory = tempfile::tempdir().unwrap();
        let mut gateways = Vec::new();

        for number in 0..replicas {
            let gateway = TestGateway::start_with(
                &agent.address,
                &directory.path().join(number.to_string()),
                limits,
            )
            .await;

            gateway.ready().await;
            gateway.wait_applied("v0").await;
            gateways.push(gateway);
        }

        Self {
            gateways,
            config,
            agent,
            _directory: directory,
        }
    }

    pub(crate) async fn change(&mut self, version: &str, change: impl FnOnce(&mut GatewayConfig)) {
        change(&mut self.config);
        self.agent.send_config(version, &self.config);
        for gateway in &self.gateways {
            gateway.wait_applied(version).await;
        }
    }
}

pub(crate) struct Relay {
    pub(crate) south: Cluster,
    pub(crate) west: Cluster,
    /// The address of `south` for clients.
    pub(crate) public: Balancer,
    /// Its address for `west`.
    pub(crate) nat: Balancer,
}

pub(crate) fn echo() -> ServicePortId {
    port("demo/echo", 80)
}

/// The server name of `demo/echo` in `west`.
pub(crate) fn name_in_west() -> String {
    echo().subset_sni(&ClusterTag::prepend(
        Some(ClusterTag::of(&parse("west"))),
        "",
    ))
}

impl Relay {
    /// Returns when each replica has a reverse session.
    pub(crate) async fn start(
        pki: &TestPki,
        backend: SocketAddr,
        replicas: usize,
        limits: Limits,
    ) -> Self {
        let mut south = Cluster::start(pki, pki.config("south"), replicas, limits).await;
        let internal = south
            .gateways
            .iter()
            .filter_map(|gateway| gateway.addresses.internal)
            .collect();
        let allow = |config: &mut GatewayConfig| {
            config.paths.internal_addresses = internal;
            config.paths.reverse_from = [ReverseCluster::entry(parse("west"), true)].into();
        };
        south.change("v1", allow).await;
        let addresses = || {
            south
                .gateways
                .iter()
                .map(|gateway| gateway.addresses.ingress)
                .collect()
        };
        let public = Balancer::start(addresses(), Duration::ZERO).await;
        // Always the first replica, as with a load balancer that selects by source address.
        let nat = Balancer::start(vec![south.gateways[0].addresses.ingress], Duration::ZERO).await;

        let mut config = pki.config("west");
        config
            .ingress
            .insert(echo(), route(&["east", "south"], false, &[backend]));
        config.paths.reverse_to = [(parse("south"), [nat.address].into())].into();
        let west = Cluster::start(pki, config, 1, Limits::default()).await;
        let is_open = async || {
            west.gateways[0].proxy.reverse_to.counts() == [(parse("south"), replicas)].into()
        };
        eventually(DEADLINE, is_open).await.unwrap();
        Self {
            south,
            west,
            public,
            nat,
        }
    }
}

/// Starts the gateway of `east`, which reaches `west` at these relays in order. Returns the address
/// of the import.
pub(crate) async fn importer(pki: &TestPki, relays: &[SocketAddr]) -> (Cluster, SocketAddr) {
    let target = |address: &SocketAddr| {
        let mut target: Target = through_gateway(*address, "west", &echo());
        if let Via::Mtls { sni, .. } = &mut target.via {
            *sni = name_in_west();
        }
        vec![target]
    };

    let mut config = pki.config("east");
    let vip = unused_address();
    config.peers = [(parse("west"), BTreeSet::from_iter(relays.iter().copied()))].into();

    config.paths.relay_addresses = [(
        parse("west"),
        relays
            .iter()
            .map(|address| (*address, parse("south")))
            .collect(),
    )]
    .into();

    config.egress.insert(
        port("demo/echo", 18_080),
        outbound(vip, relays.iter().map(target).collect()),
    );

    (
        Cluster::start(pki, config, 1, Limits::default()).await,
        (vip, 18_080).into(),
    )
}
