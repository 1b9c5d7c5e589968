//! CAs, configurations and running gateways for the tests.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::client_rules::ClientRules;
use agent_data_plane::{
    DEFAULT_CONNECT_TIMEOUT, EgressListener, ExpectedPeer, ExportedPort, GatewayConfig,
    ServicePortId, Target, TargetGroup, Trust, Via,
};
use east_west_gateway_gateway::access_log::AccessLogMode;
use east_west_gateway_gateway::app::{Addresses, Gateway};
use east_west_gateway_gateway::config::{AgentAddress, Config, Egress, Limits};
use east_west_gateway_gateway::egress::EgressState;
use east_west_gateway_gateway::proxy_state::ProxyState;
use federation_kit::daemon::Process;
use federation_kit::drain::DrainTrigger;
use federation_kit::grpc::LocalAddr;
use federation_model::{AppProtocol, Bundle, ExportScope, SpiffeId, TrustDomain};
use federation_testkit::ca::{Ca, bundles};
use federation_testkit::eventually;
use federation_trust::{Identity, SharedBundles, SharedIdentity};
use tokio::sync::watch;

use crate::access_log::RecordedLog;

/// Limits the duration of a broken test.
pub(crate) const DEADLINE: Duration = Duration::from_secs(20);

/// The CA of each trust domain.
pub(crate) struct TestPki {
    cas: BTreeMap<TrustDomain, Ca>,
    /// Lifetime of the certificates that the agent issues to its gateway.
    pub(crate) gateway_lifetime: Duration,
}

impl TestPki {
    pub(crate) fn new() -> Self {
        let domains = ["east.lab", "west.lab", "south.lab"];
        Self {
            cas: domains
                .map(|name| (name.parse().unwrap(), Ca::for_domain(name)))
                .into(),
            gateway_lifetime: Duration::from_secs(3_600),
        }
    }

    pub(crate) fn ca(&self, domain: &str) -> &Ca {
        &self.cas[&domain.parse().unwrap()]
    }

    pub(crate) fn identity(&self, id: &str) -> Identity {
        let parsed: SpiffeId = id.parse().unwrap();
        self.cas[parsed.trust_domain()].identity(id)
    }

    pub(crate) fn bundles(&self) -> BTreeMap<TrustDomain, Bundle> {
        self.cas
            .iter()
            .map(|(domain, ca)| (domain.clone(), ca.bundle()))
            .collect()
    }

    pub(crate) fn shared_bundles(&self) -> SharedBundles {
        bundles(self.cas.values())
    }

    /// The configuration of a gateway without exports and imports.
    pub(crate) fn config(&self, cluster: &str) -> GatewayConfig {
        let domain = |name: &str| {
            (
                format!("{name}.lab").parse().unwrap(),
                name.parse().unwrap(),
            )
        };

        let empty = agent_data_plane::testing::gateway_config(cluster);
        GatewayConfig {
            trust: Trust {
                bundles: self.bundles(),
                cluster_domains: ["east", "west", "south"].map(domain).into(),
                ..empty.trust
            },
            ..empty
        }
    }
}

pub(crate) fn shared(identity: Identity) -> SharedIdentity {
    SharedIdentity::new(identity)
}

/// Parses a service port; `service` is `namespace/name`.
pub(crate) fn port(service: &str, port: u16) -> ServicePortId {
    ServicePortId {
        service: service.parse().unwrap(),
        port: NonZeroU16::new(port).unwrap(),
    }
}

pub(crate) fn route(scope: &[&str], end_to_end: bool, endpoints: &[SocketAddr]) -> ExportedPort {
    let scope = match scope {
        ["*"] => ExportScope::All,
        named => ExportScope::Clusters(named.iter().map(|name| name.parse().unwrap()).collect()),
    };

    ExportedPort {
        scope,
        end_to_end,
        endpoints: Arc::new(endpoints.iter().copied().collect()),
        sticky: false,
        affinity_seconds: None,
        subsets: BTreeMap::new(),
        clients: ClientRules::default(),
        proxy_protocol: false,
        traits: Default::default(),
    }
}

pub(crate) fn outbound(vip: IpAddr, groups: Vec<Vec<Target>>) -> EgressListener {
    let groups: Vec<_> = groups
        .into_iter()
        .map(|targets| TargetGroup { targets })
        .collect();

    EgressListener {
        vip: vec![vip],
        listen_port: None,
        connect_timeout: DEFAULT_CONNECT_TIMEOUT,
        app: AppProtocol::Tcp,
        sticky: false,
        affinity_seconds: None,
        active_cluster: None,
        groups: groups.into(),
    }
}

pub(crate) fn local(address: SocketAddr) -> Target {
    Target {
        address,
        weight: 1,
        cluster: "east".parse().unwrap(),
        via: Via::Plain,
    }
}

pub(crate) fn through_gateway(address: SocketAddr, cluster: &str, to: &ServicePortId) -> Target {
    let trust_domain: TrustDomain = format!("{cluster}.lab").parse().unwrap();
    let gateway = federation_trust::infra::gateway_id(&trust_domain);
    let expect = ExpectedPeer::OneOf(BTreeSet::from([gateway]));

    let via = Via::Mtls {
        sni: to.sni(),
        trust_domain,
        expect,
    };

    Target {
        address,
        weight: 1,
        cluster: cluster.parse().unwrap(),
        via,
    }
}

/// A gateway configuration with a local agent and automatically assigned ports.
pub(crate) fn gateway_config(agent: &LocalAddr, data_dir: &Path) -> Config {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    Config {
        standard_metrics: true,
        access_log: AccessLogMode::All,
        machine_agent: None,
        name: "gw-1".to_owned(),
        agent: AgentAddress::Local(agent.clone()),
        agent_ca: "/nowhere/ca.pem".into(),
        trust_domain: None,
        agent_token_file: "/nowhere/token".into(),
        data_dir: data_dir.to_owned(),
        listen: any,
        proxy_protocol: false,
        proxy_protocol_from: Vec::new(),
        hbone_listen: None,
        internal_listen: Some(any),
        http_listen: any,
        egress: Egress::default(),
        limits: Limits::default(),
    }
}

/// A running gateway.
pub(crate) struct TestGateway {
    pub(crate) addresses: Addresses,
    pub(crate) proxy: Arc<ProxyState>,
    pub(crate) egress: watch::Receiver<EgressState>,
    pub(crate) process: Process,
    pub(crate) access_log: RecordedLog,
    trigger: DrainTrigger,
}

impl TestGateway {
    pub(crate) async fn start(agent: &LocalAddr, data_dir: &Path) -> Self {
        Self::start_with(agent, data_dir, Limits::default()).await
    }

    pub(crate) async fn start_with(agent: &LocalAddr, data_dir: &Path, limits: Limits) -> Self {
        Self::start_with_config(&Config {
            limits,
            ..gateway_config(agent, data_dir)
        })
        .await
    }

    pub(crate) async fn start_with_config(config: &Config) -> Self {
        let (trigger, process) = Process::new("isthmus-gateway");
        let access_log = RecordedLog::default();
        let gateway = Gateway::bind(config, &process, access_log.clone())
            .await
            .unwrap();
        let addresses = gateway.addresses();
        let proxy = gateway.proxy().clone();
        let egress = gateway.egress();
        gateway.run(&process);

        Self {
            addresses,
            proxy,
            egress,
            process,
            access_log,
            trigger,
        }
    }

    pub(crate) async fn ready(&self) {
        tokio::time::timeout(DEADLINE, self.process.readiness.ready())
            .await
            .unwrap();
    }

    /// Waits until this configuration is applied, including the egress listeners.
    pub(crate) async fn wait_applied(&self, version: &str) {
        let mut egress = self.egress.clone();
        let follows = egress.wait_for(|state| state.version.as_deref() == Some(version));
        tokio::time::timeout(DEADLINE, follows)
            .await
            .unwrap()
            .unwrap();
    }

    pub(crate) async fn page(&self, path: &str) -> String {
        let url = format!("http://{}{path}", self.addresses.admin);
        reqwest::get(url).await.unwrap().text().await.unwrap()
    }

    /// Waits until `/metrics` contains this line.
    pub(crate) async fn wait_for_metric(&self, line: &str) {
        let found = eventually(DEADLINE, async || {
            self.page("/metrics").await.lines().any(|l| l == line)
        });
        if found.await.is_err() {
            panic!("no line {line:?} in:\n{}", self.page("/metrics").await);
        }
    }

    /// Drains the gateway with this deadline and waits for all tasks.
    pub(crate) async fn stop(self, deadline: Duration) {
        let Self {
            process,
            trigger,
            proxy,
            ..
        } = self;

        let tasks = process.tasks.clone();
        drop((process, proxy));
        trigger.drain(deadline).await;
        assert_eq!(tasks.stop(DEADLINE).await, 0, "a task did not end in time");
    }
}
