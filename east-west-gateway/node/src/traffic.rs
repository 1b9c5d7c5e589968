//! Statistics for the dashboard and the service graph. As with sidecars, the proxy of the client
//! reports a connection if it can.

use std::convert::Infallible;

use agent_api::gateway::CalledRequest;
use agent_data_plane::workload_info::WorkloadInfo;
use east_west_gateway_data_path::traffic::{REPORT_INTERVAL, TrafficRecorder};
use federation_model::edge::{
    Edge, Name, Security, TrafficProtocol, WorkloadId, is_reported_by_client,
};
use federation_model::traffic::TrafficKey;

use crate::agent::Client;
use crate::connection::Connection;
use crate::state::Access;

/// `None` if the proxy of the client reports the connection.
pub(crate) fn key(
    connection: &Connection<'_>,
    Access { member, federation }: &Access,
    is_connected: bool,
) -> Option<TrafficKey> {
    let Connection {
        service,
        peer,
        inbound,
        ..
    } = connection;

    let id = peer.as_ref().map(|peer| &peer.id);
    let description = peer.as_ref().and_then(|peer| peer.description.as_deref());
    let (workload, mut cluster) =
        WorkloadInfo::identify(description, id, &federation.trust.cluster_domains);

    if inbound.is_none() && is_connected && service.is_some() {
        cluster.get_or_insert_with(|| federation.trust.cluster.clone());
    }

    let own = WorkloadId::new(
        Some(federation.trust.cluster.clone()),
        &member.workload.namespace,
        &member.workload.name,
    );

    let other = WorkloadId::new(cluster, &workload.namespace, &workload.name);
    let (source, destination) = match inbound {
        None => (own, other),
        Some(inbound) if is_reported_by_client(id, description, &inbound.server_name) => {
            return None;
        }
        Some(_) => (other, own),
    };

    let security = if is_connected {
        Security::with_peer(id, &federation.trust.trust_domain)
    } else {
        Security::Unknown
    };

    let host = Name::new(service.as_ref().map_or("", |(_, host)| host));
    let edge = Edge {
        source,
        host,
        destination,
        protocol: TrafficProtocol::Tcp,
        security,
    };

    let import = if inbound.is_none() {
        edge.import()
    } else {
        None
    };

    Some(TrafficKey {
        import,
        edge: Some(edge.into()),
    })
}

/// Reports periodically. Statistics are lost if the agent does not accept them.
pub(crate) async fn report(traffic: &TrafficRecorder, mut agent: Client) -> Infallible {
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        let report = traffic.take();
        if !report.is_empty()
            && let Err(status) = agent.called(CalledRequest::from(&report)).await
        {
            tracing::debug!(%status, "the agent did not accept the traffic statistics");
        }
    }
}
