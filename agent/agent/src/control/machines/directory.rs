//! Tells the east-west gateways which tunnels virtual machines may open.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_ambient::Member;
use agent_api::node::machine_directory_server::MachineDirectory;
use agent_api::node::{Machine, Machines, MachinesRequest};
use agent_ir::{Backend, Ir, NodePod, WorkloadClass};
use agent_policy::{Call, Connection, EffectivePolicies, Sent, Verdict};
use agent_xds::Workload;
use futures::StreamExt;
use futures::future::ready;
use futures::stream::BoxStream;
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Response, Status};

use crate::control::nodes::NodeControlService;

#[tonic::async_trait]
impl MachineDirectory for NodeControlService {
    type WatchStream = BoxStream<'static, Result<Machines, Status>>;

    async fn watch(&self, request: Request<MachinesRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let caller = request
            .extensions()
            .get::<Workload>()
            .ok_or_else(|| Status::unauthenticated("a token is required"))?;
        let mut last = None;
        let changes = WatchStream::new(self.mesh.clone()).filter_map(move |published| {
            ready(
                published
                    .map(|published| directory(&published.ir))
                    .filter(|next| last.replace(next.clone()) != last)
                    .map(Ok),
            )
        });
        Ok(Response::new(
            changes
                .take_until(caller.revoked.clone())
                .take_until(self.stop.clone().cancelled_owned())
                .boxed(),
        ))
    }
}

fn directory(ir: &Ir) -> Machines {
    let machines: Vec<_> = ir.nodes.keys().filter_map(|name| ir.machine(name)).collect();
    let targets = ir
        .backends
        .values()
        .take_while(|_| !machines.is_empty())
        .flat_map(|backend| backend.port.targets().map(move |target| (target, backend)));
    let endpoints: BTreeMap<_, _> = targets
        .filter(|(target, _)| target.cluster == ir.federation.cluster)
        .map(|(target, backend)| (target.address, backend))
        .collect();
    let policies = endpoints.iter().filter_map(|(endpoint, backend)| {
        Some((*endpoint, ir.policies.get(&class(ir, backend, endpoint.ip())?)))
    });
    let by_address: Vec<_> = policies.filter(|(_, policies)| policies.http.reads_addresses()).collect();
    Machines {
        machines: machines
            .iter()
            .filter_map(|(pod, entry)| Some((entry.key_hash.clone()?, machine(ir, pod, &by_address)?)))
            .collect(),
        endpoints: endpoints.keys().map(ToString::to_string).collect::<BTreeSet<_>>().into_iter().collect(),
    }
}

/// What selects the policies of a target. The Deployment of an ingress gateway is its workload.
fn class(ir: &Ir, backend: &Backend, address: IpAddr) -> Option<WorkloadClass> {
    let workload = backend.workloads.get(&address)?;
    match ir.pods.get(&address) {
        Some(pod) => {
            Some(WorkloadClass::Pods(workload.namespace.parse().ok()?, Some(Arc::clone(&pod.labels))))
        }
        None => Some(ir.ingress(&format!("{}/{}", workload.namespace, workload.name))?.class.clone()),
    }
}

/// A tunnel hides the address of the machine. So policies that read addresses must allow all its traffic with the real one.
fn machine(ir: &Ir, pod: &NodePod, by_address: &[(SocketAddr, Arc<EffectivePolicies>)]) -> Option<Machine> {
    let (id, source) = (Member::new(ir, pod)?.id, pod.addresses.first().copied());
    let denied = by_address.iter().filter_map(|(endpoint, policies)| {
        let connection = Connection { source, destination: Some(endpoint.ip()), server_name: None };
        let call =
            Call { client: Some(&id), port: endpoint.port().try_into().ok()?, sent: Sent::Any, connection };
        (policies.decide(&ir.federation.trust_domain, call).verdict != Verdict::Allowed).then_some(endpoint)
    });
    let denied: Vec<_> = denied.collect();
    let others = || denied.iter().map(|endpoint| endpoint.ip()).filter(|address| Some(*address) != source);
    let routing = ir
        .waypoints
        .values()
        .filter(|waypoint| others().any(|address| waypoint.addresses.contains(&address)));
    let all = routing.flat_map(|waypoint| &waypoint.endpoints).chain(denied.iter().copied());
    Some(Machine { identity: id.to_string(), denied: all.map(ToString::to_string).collect() })
}
