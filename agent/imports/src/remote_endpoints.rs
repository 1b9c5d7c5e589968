//! The targets of Envoys in a cluster that lists its endpoints.

use std::net::SocketAddr;

use agent_data_plane::ServicePortId;
use agent_data_plane::endpoint_selector::EndpointSelector;
use agent_ir::{Endpoint, RemoteEndpoint};
use federation_model::endpoint_list::{EndpointId, EndpointList, ListedEndpoint, stable_hash};

use super::context::PlanContext;

/// Maximum number of gateways that an Envoy tries for one connection.
const MAX_GATEWAYS: usize = 4;

/// One target for each serving endpoint, behind the `gateways` of these paths.
pub(crate) fn targets(
    list: &EndpointList,
    port: &ServicePortId,
    gateways: &[Vec<Endpoint>],
    context: &PlanContext,
) -> Vec<Endpoint> {
    let Some(gateway) = gateways.iter().flatten().next() else {
        return Vec::new();
    };

    let is_trusted = |(_, endpoint): &(&EndpointId, &ListedEndpoint)| {
        endpoint
            .class
            .identity
            .as_ref()
            .is_none_or(|identity| !context.revoked.contains(identity))
    };

    let target = |(id, endpoint): (&EndpointId, &ListedEndpoint)| {
        let ListedEndpoint {
            zone,
            hostname,
            class,
            ..
        } = endpoint.clone();

        let selector = EndpointSelector::new(*id, class.identity.as_ref());
        let (gateways, has_standby) = order(gateways, *id, context);

        let remote = RemoteEndpoint {
            port: port.clone(),
            selector,
            cluster_tag: gateway.via.cluster_tag(),
            gateways,
            has_standby,
            hostname,
            class,
            is_outdated: context.is_outdated(&gateway.cluster),
        };

        let target = Endpoint::new(
            remote.placeholder(),
            gateway.cluster.clone(),
            gateway.via.clone(),
        );

        Endpoint {
            zone,
            revoked: gateway.revoked.clone(),
            remote: Some(remote.into()),
            ..target
        }
    };

    list.serving(port.port)
        .filter(is_trusted)
        .map(target)
        .collect()
}

/// The gateways of the first path with a reachable one, and then one of the next path, if there is
/// any.
///
/// Each gateway comes first for a share of the endpoints that follows its weight, unless it is
/// unreachable. A change of one gateway moves only the endpoints that it gains or loses (weighted
/// rendezvous hashing).
fn order(
    gateways: &[Vec<Endpoint>],
    endpoint: EndpointId,
    context: &PlanContext,
) -> (Vec<SocketAddr>, bool) {
    let distance = |gateway: &Endpoint| {
        let hash = stable_hash(&[
            context.cluster.as_str(),
            &endpoint.to_string(),
            &gateway.address.to_string(),
        ]);
        let chance = (f64::from(u32::try_from(hash >> 32).unwrap_or(0)) + 1.0) / 4_294_967_296.0;
        -chance.ln() / f64::from(gateway.weight)
    };

    let is_unreachable =
        |gateway: &Endpoint| context.is_unreachable(&gateway.cluster, gateway.address);
    let ranked = |gateways: &Vec<Endpoint>| {
        let mut ranked: Vec<_> = gateways
            .iter()
            .map(|it| (is_unreachable(it), distance(it), it.address))
            .collect();
        ranked.sort_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
        ranked.into_iter().map(|(_, _, address)| address)
    };

    let mut paths = Vec::from_iter(gateways);
    paths.sort_by_key(|gateways| gateways.iter().all(is_unreachable));

    let mut paths = paths.into_iter().map(ranked);
    let in_use = paths.next().into_iter().flatten();
    let standby = paths.flatten().next();
    let in_use = in_use.take(MAX_GATEWAYS - usize::from(standby.is_some()));
    (in_use.chain(standby).collect(), standby.is_some())
}
