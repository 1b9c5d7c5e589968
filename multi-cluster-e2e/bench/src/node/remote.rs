//! New connections to pods of another cluster, compared with those to a local pod. Both clusters
//! have one trust domain and one gateway.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_ambient::Route;
use agent_data_plane::endpoint_selector::{EndpointSelector, EndpointTraits};
use agent_data_plane::{ExpectedPeer, ExportedPort, ServicePortId, Target, Via};
use federation_model::endpoint_list::EndpointId;
use federation_model::testing::parse;
use federation_model::{AppProtocol, SpiffeId};
use federation_trust::{DomainCa, infra};

use super::fake_agent::identity;
use super::{NODE, PORT, SERVER};
use crate::bench_result::BenchResult;
use crate::gateway::agent::{Agent, config, route};
use crate::gateway::load::{self, Load};
use crate::gateway::relay::{Relay, start_gateway};
use crate::program::{Program, median};

const GATEWAY: (Ipv4Addr, u16) = (NODE, 15_443);
/// A server without a proxy.
pub(super) const PLAIN_SERVER: (Ipv4Addr, u16) = (NODE, PORT);

/// An imported service with one pod.
struct Import {
    case: &'static str,
    port: ServicePortId,
    address: SocketAddr,
    pod: SocketAddr,
    /// That of the pod's proxy.
    identity: Option<SpiffeId>,
}

fn imports() -> [Import; 2] {
    [
        Import {
            case: "remote ambient pod",
            port: parse(&format!("demo/ambient:{PORT}")),
            address: ([10, 97, 0, 1], PORT).into(),
            pod: (SERVER, PORT).into(),
            identity: Some(identity()),
        },
        Import {
            case: "remote plain pod",
            port: parse(&format!("demo/plain:{PORT}")),
            address: ([10, 97, 0, 2], PORT).into(),
            pod: PLAIN_SERVER.into(),
            identity: None,
        },
    ]
}

impl Import {
    fn selector(&self) -> EndpointSelector {
        EndpointSelector::new(EndpointId(1), self.identity.as_ref())
    }

    fn export(&self) -> ExportedPort {
        let selector = self.selector();
        let traits = EndpointTraits {
            id: selector.id,
            end_to_end: self.identity.is_some(),
            identity: selector.identity,
            labels: Vec::new(),
        };

        ExportedPort {
            traits: Arc::new([(self.pod, traits)].into()),
            ..route(self.pod, false)
        }
    }
}

/// The routes of a node proxy to the imports.
pub(super) fn routes(ca: &DomainCa) -> [(SocketAddr, Route); 2] {
    imports().map(|import| {
        let via = Via::Mtls {
            sni: import.port.subset_sni(&import.selector().to_string()),
            trust_domain: ca.domain().clone(),
            expect: ExpectedPeer::OneOf([identity(), infra::gateway_id(ca.domain())].into()),
        };

        let target = Target::new(GATEWAY.into(), parse("east"), via);
        let mut route = Route::to(vec![target]);
        route.port.app = AppProtocol::Tcp;
        (import.address, route)
    })
}

/// Starts the gateway of the other cluster.
pub(super) async fn start(
    directory: &Path,
    ca: &Arc<DomainCa>,
) -> anyhow::Result<(Program, Agent)> {
    let mut config = config(&[("west", ca)])?;
    for import in imports() {
        config.ingress.insert(import.port.clone(), import.export());
    }

    let directory = directory.join("gateway");
    start_gateway(&directory, GATEWAY.into(), Arc::clone(ca), &config).await
}

/// The CPU time of all proxies for a new connection, in turns with the `local` pod.
pub(super) async fn measure(
    local: &Relay,
    gateway: &Program,
    rounds: usize,
) -> anyhow::Result<Vec<BenchResult>> {
    let mut results = Vec::new();

    for import in imports() {
        let mut to_remote = Vec::new();
        let mut to_local = Vec::new();
        for _ in 0..rounds {
            to_remote.push(cpu_micros(local, gateway, import.address).await?);
            to_local.push(cpu_micros(local, gateway, local.address).await?);
        }

        let cpu = median(&to_remote);
        let result =
            BenchResult::lower_is_better("node", import.case, "cpu", "us", cpu, rounds as u64);
        results.push(result.compared_with("local", median(&to_local)));
    }
    Ok(results)
}

async fn cpu_micros(nodes: &Relay, gateway: &Program, address: SocketAddr) -> anyhow::Result<f64> {
    let before = nodes.cpu()? + gateway.cpu()?;
    let time = Duration::from_secs(1);
    let count = load::run(address, &nodes.hello, Load::Connections(16), time).await?;

    let cpu = nodes.cpu()? + gateway.cpu()? - before;
    Ok(cpu.as_secs_f64() * 1e6 / count)
}
