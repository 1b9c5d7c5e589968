//! Statistics for the dashboard and the service graph. As with sidecars, the proxy of the client reports a connection if it can.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use agent_api::gateway::CalledRequest;
use agent_data_plane::workload_info::WorkloadInfo;
use east_west_gateway_data_path::calls::{CallKey, CallTable};
use federation_api::convert::edge::edges_to_wire;
use federation_api::convert::measurements::calls_to_wire;
use federation_model::calls::CallStats;
use federation_model::edge::{Edge, Edges, MAX_EDGES, Name, Protocol, Security, WorkloadId};

use crate::agent::Client;
use crate::connection::Connection;
use crate::state::Access;

const INTERVAL: Duration = Duration::from_secs(1);

/// The edge, and the call if it goes to an imported service.
pub(crate) type TrafficKey = (Edge, Option<CallKey>);

/// `None` if the proxy of the client reports the connection.
pub(crate) fn key(
    connection: &Connection<'_>,
    Access { member, federation }: &Access,
    is_connected: bool,
) -> Option<TrafficKey> {
    let Connection { service, peer, inbound, .. } = connection;
    let (id, description) =
        (peer.as_ref().map(|peer| &peer.id), peer.as_ref().and_then(|peer| peer.description.as_deref()));
    let (workload, mut cluster) = WorkloadInfo::identify(description, id, &federation.clusters);
    if inbound.is_none() && is_connected && service.is_some() {
        cluster.get_or_insert_with(|| federation.cluster.clone());
    }
    let own =
        WorkloadId::new(Some(federation.cluster.clone()), &member.workload.namespace, &member.workload.name);
    let other = WorkloadId::new(cluster.clone(), &workload.namespace, &workload.name);
    let is_import = |host: &str| host.ends_with(".clusterset.local");
    let (source, destination) = match inbound {
        None => (own, other),
        // An Envoy without telemetry has no description, and reports only its calls to imported services.
        Some(inbound)
            if description.is_some()
                || (id.is_some_and(|id| !id.is_gateway()) && is_import(&inbound.server_name)) =>
        {
            return None;
        }
        Some(_) => (other, own),
    };
    let security =
        if is_connected { Security::with_peer(id, &federation.trust_domain) } else { Security::Unknown };
    let host = Name::new(service.as_ref().map_or("", |(_, host)| host));
    let call =
        service.as_ref().filter(|(_, host)| is_import(host)).map(|(service, _)| (service.clone(), cluster));
    Some((Edge { source, host, destination, protocol: Protocol::Tcp, security }, call))
}

/// Reports periodically. Statistics are lost if the agent does not accept them.
pub(crate) async fn report(traffic: &CallTable<TrafficKey>, mut agent: Client) -> Infallible {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let (mut calls, mut edges) = (BTreeMap::<_, CallStats>::new(), Edges::new());
        for ((edge, call), stats) in traffic.take().into_iter().take(MAX_EDGES) {
            call.into_iter().for_each(|call| calls.entry(call).or_default().add(&stats));
            edges.entry(edge.into()).or_default().add(&stats);
        }
        let request =
            CalledRequest { calls: calls.iter().map(calls_to_wire).collect(), edges: edges_to_wire(&edges) };
        if !edges.is_empty()
            && let Err(status) = agent.called(request).await
        {
            tracing::debug!(%status, "the agent did not accept the traffic statistics");
        }
    }
}
