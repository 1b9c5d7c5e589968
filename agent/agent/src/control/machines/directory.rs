//! Tells the east-west gateways which tunnels virtual machines may open.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use agent_api::node::machine_directory_server::MachineDirectory;
use agent_api::node::{Machine, Machines, MachinesRequest};
use agent_ir::{ClientView, Ir, Workload, WorkloadClass};
use agent_policy::{Call, Connection, Domain, EffectivePolicies, Sent, Verdict};
use agent_xds::ProxyAccount;
use futures::StreamExt;
use futures::future::ready;
use futures::stream::BoxStream;
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Response, Status};

use crate::control::nodes::NodeControlService;

#[tonic::async_trait]
impl MachineDirectory for NodeControlService {
    type WatchStream = BoxStream<'static, Result<Machines, Status>>;

    async fn watch(
        &self,
        request: Request<MachinesRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let caller = request
            .extensions()
            .get::<ProxyAccount>()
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
    let machines: Vec<_> = ir
        .nodes
        .keys()
        .filter_map(|name| ir.machine(name))
        .collect();

    let views = machines.iter().map(|(machine, _)| ir.for_workload(machine));
    let common = views
        .clone()
        .take(1)
        .flat_map(|view| view.layers().common.values());
    let backends = common
        .chain(views.flat_map(ClientView::own_backends))
        .filter(|backend| backend.id.domain != Domain::External);

    let local = backends
        .flat_map(|backend| backend.port.endpoints())
        .filter(|endpoint| endpoint.cluster == ir.trust().cluster);
    let endpoints: BTreeMap<_, _> = local
        .map(|endpoint| (endpoint.address, endpoint.workload.as_deref()))
        .collect();

    let policies = endpoints.iter().filter_map(|(address, &workload)| {
        Some((*address, ir.policies.get(&class(ir, workload?)?)))
    });
    let by_address: Vec<_> = policies
        .filter(|(_, policies)| policies.http.reads_addresses())
        .collect();

    Machines {
        machines: machines
            .iter()
            .filter_map(|(pod, entry)| {
                Some((entry.key_hash.clone()?, machine(ir, pod, &by_address)))
            })
            .collect(),
        endpoints: endpoints
            .keys()
            .map(ToString::to_string)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect(),
    }
}

/// What selects the policies of an endpoint. The Deployment of an ingress gateway is the name of
/// its workload.
fn class(ir: &Ir, workload: &Workload) -> Option<WorkloadClass> {
    if workload.mode.has_proxy() {
        return Some(workload.class());
    }
    Some(
        ir.ingress(&format!("{}/{}", workload.namespace, workload.info.name))?
            .class
            .clone(),
    )
}

/// A tunnel hides the address of the machine. So policies that read addresses must allow all its
/// traffic with the real one.
fn machine(
    ir: &Ir,
    pod: &Workload,
    by_address: &[(SocketAddr, Arc<EffectivePolicies>)],
) -> Machine {
    let id = &pod.id;

    let source = pod.addresses.first().copied();
    let denied = by_address.iter().filter_map(|(endpoint, policies)| {
        let connection = Connection {
            source,
            destination: Some(endpoint.ip()),
            server_name: None,
            serial: None,
        };
        let call = Call {
            client: Some(id),
            port: endpoint.port().try_into().ok()?,
            sent: Sent::Any,
            connection,
        };
        if policies.decide(&ir.trust().trust_domain, call).verdict == Verdict::Allowed {
            return None;
        }

        Some(endpoint)
    });

    let denied: Vec<_> = denied.collect();
    let others = || {
        denied
            .iter()
            .map(|endpoint| endpoint.ip())
            .filter(|address| Some(*address) != source)
    };

    let routing = ir
        .waypoints
        .values()
        .filter(|waypoint| others().any(|address| waypoint.addresses.contains(&address)));
    let all = routing
        .flat_map(|waypoint| &waypoint.endpoints)
        .chain(denied.iter().copied());

    Machine {
        identity: id.to_string(),
        denied: all.map(ToString::to_string).collect(),
    }
}
