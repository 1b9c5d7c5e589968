//! The topology hints of EndpointSlices, as kube-proxy reads them.

use std::net::IpAddr;

use agent_ir::{Topology, TopologyHints};
use agent_objects::Slices;
use k8s_openapi::api::discovery::v1::EndpointHints;

/// The hints for nodes and for zones. Each kind counts only if all ready endpoints have it.
pub(super) fn hints(slices: &Slices) -> TopologyHints {
    let nodes = collect(slices, |hints| {
        hints
            .for_nodes
            .iter()
            .flatten()
            .map(|node| Topology::Node(node.name.clone()))
            .collect()
    });

    let zones = collect(slices, |hints| {
        hints
            .for_zones
            .iter()
            .flatten()
            .map(|zone| Topology::Zone(zone.name.clone()))
            .collect()
    });
    nodes.into_iter().chain(zones).flatten().collect()
}

fn collect(slices: &Slices, places: fn(&EndpointHints) -> Vec<Topology>) -> Option<TopologyHints> {
    let mut hints = TopologyHints::new();
    let endpoints = slices
        .values()
        .flat_map(|slice| slice.endpoints.iter().flatten());

    for endpoint in
        endpoints.filter(|it| it.conditions.as_ref().and_then(|state| state.ready) != Some(false))
    {
        let address: IpAddr = endpoint.addresses.first()?.parse().ok()?;
        for place in endpoint
            .hints
            .as_ref()
            .map(places)
            .filter(|places| !places.is_empty())?
        {
            hints.entry(place).or_default().insert(address);
        }
    }

    Some(hints)
}
