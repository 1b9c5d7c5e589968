//! EDS: the endpoints of a service port, by priority.

mod remote;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use agent_envoy_api::envoy::config::core::v3::{Address, Locality, Metadata};
use agent_envoy_api::envoy::config::endpoint::v3 as eds;
use agent_ir::{Backend, Endpoint, PortEndpoints, Priority, Topology};
use agent_policy::Domain;
use federation_model::ClusterId;

use crate::common::messages::{address, struct_of};
use crate::common::tls;
use crate::common::tls::Mtls;
use crate::telemetry;

/// Largest weight of one endpoint. Envoy rejects an assignment if the sum of the weights exceeds 32
/// bits.
const MAX_WEIGHT: u32 = 1 << 20;
/// Envoy rejects an assignment with a lower priority.
const MAX_PRIORITY: u32 = 128;

/// The load assignment of a cluster, with one priority per group. Empty priorities are skipped,
/// because Envoy rejects gaps between priorities. Each address appears once, because Envoy ignores
/// duplicates and their weights.
pub(crate) fn assignment(cluster_name: String, port: &PortEndpoints) -> eds::ClusterLoadAssignment {
    reordered(cluster_name, port, &port.priorities, false)
}

/// The same for clients of a backend at a place. Its endpoints name their workloads for metrics.
pub(crate) fn of_backend(
    cluster_name: String,
    backend: &Backend,
    place: Option<&Topology>,
) -> eds::ClusterLoadAssignment {
    let names_workloads = backend.id.domain != Domain::External;
    reordered(
        cluster_name,
        &backend.port,
        &backend.preferring(place).priorities,
        names_workloads,
    )
}

/// The assignment of a client that prefers one endpoint. Merged with the result of
/// [`after_preferred`], it has all endpoints.
pub(crate) fn preferred(
    cluster_name: String,
    backend: &Backend,
    endpoint: &Endpoint,
) -> eds::ClusterLoadAssignment {
    let endpoints = vec![endpoint.clone()];
    reordered(cluster_name, &backend.port, &[Priority { endpoints }], true)
}

/// All endpoints, one priority lower. Envoy ignores the second entry of the preferred endpoint, so
/// all clients can share this part.
pub(crate) fn after_preferred(
    backend: &Backend,
    place: Option<&Topology>,
) -> eds::ClusterLoadAssignment {
    let mut all = of_backend(String::new(), backend, place);
    all.endpoints.retain(|it| it.priority < MAX_PRIORITY);
    for locality in &mut all.endpoints {
        locality.priority += 1;
    }
    all
}

/// `priorities` can differ from the priorities of the port, from which the transport sockets of the
/// cluster have their names.
fn reordered(
    cluster_name: String,
    port: &PortEndpoints,
    priorities: &[Priority],
    names_workloads: bool,
) -> eds::ClusterLoadAssignment {
    let modes = tls::modes(port);
    let mut seen = BTreeSet::new();
    let priorities = priorities
        .iter()
        .map(|group| by_cluster(group, &mut seen))
        .filter(|group| !group.is_empty());

    let endpoints = priorities
        .zip(0..=MAX_PRIORITY)
        .flat_map(|(group, priority)| {
            let modes = &modes;
            group.into_iter().map(move |(cluster, targets)| {
                locality(modes, cluster, targets, priority, names_workloads)
            })
        })
        .collect();

    eds::ClusterLoadAssignment {
        cluster_name,
        endpoints,
        ..Default::default()
    }
}

type Weighted<'a> = BTreeMap<SocketAddr, (&'a Endpoint, u32)>;

/// The targets of a group by cluster, without addresses of earlier priorities. Adds up the weights
/// of equal addresses.
fn by_cluster<'a>(
    group: &'a Priority,
    seen: &mut BTreeSet<SocketAddr>,
) -> BTreeMap<&'a ClusterId, Weighted<'a>> {
    let mut all: Weighted<'a> = BTreeMap::new();
    let targets = group
        .endpoints
        .iter()
        .map(|target| (target.unique_address(), target));

    for (address, target) in targets.filter(|(address, _)| !seen.contains(address)) {
        let (_, weight) = all.entry(address).or_insert((target, 0));
        *weight = weight.saturating_add(target.weight).clamp(1, MAX_WEIGHT);
    }

    seen.extend(all.keys());
    let mut clusters: BTreeMap<&ClusterId, Weighted<'a>> = BTreeMap::new();
    for (address, (target, weight)) in all {
        clusters
            .entry(&target.cluster)
            .or_default()
            .insert(address, (target, weight));
    }

    clusters
}

/// The targets in one cluster. The cluster is the zone of the locality, so that Envoy has
/// statistics per cluster.
fn locality(
    modes: &BTreeMap<String, Mtls<'_>>,
    cluster: &ClusterId,
    targets: Weighted<'_>,
    priority: u32,
    names_workloads: bool,
) -> eds::LocalityLbEndpoints {
    let endpoint = |(socket_address, (target, weight)): (SocketAddr, (&Endpoint, u32))| {
        let socket = struct_of(tls::MATCH_KEY, &tls::mode(modes, target));
        let mut endpoint = eds::LbEndpoint {
            load_balancing_weight: Some(weight),
            metadata: Some(Metadata {
                filter_metadata: [("envoy.transport_socket_match".to_owned(), socket)].into(),
                ..Metadata::default()
            }),
            ..at(address(socket_address))
        };

        if names_workloads {
            let workload = target
                .workload
                .as_ref()
                .map(|workload| workload.info.as_ref());

            let metadata = telemetry::peer_metadata(workload, cluster).filter_metadata;
            endpoint
                .metadata
                .get_or_insert_default()
                .filter_metadata
                .extend(metadata);
        }

        if target.remote.is_some() || socket_address != target.address {
            remote::set_gateways(target.addresses(), &mut endpoint);
        }

        if let Some(remote) = &target.remote {
            remote::apply(remote, cluster, &mut endpoint);
        }

        endpoint
    };

    eds::LocalityLbEndpoints {
        locality: Some(Locality {
            zone: cluster.to_string(),
            ..Locality::default()
        }),
        lb_endpoints: targets.into_iter().map(endpoint).collect(),
        priority,
        ..eds::LocalityLbEndpoints::default()
    }
}

/// An endpoint without a weight and metadata.
pub(crate) fn at(address: Address) -> eds::LbEndpoint {
    let endpoint = eds::Endpoint {
        address: Some(address),
        ..eds::Endpoint::default()
    };
    let host_identifier = Some(eds::lb_endpoint::HostIdentifier::Endpoint(endpoint));
    eds::LbEndpoint {
        host_identifier,
        ..eds::LbEndpoint::default()
    }
}

/// The load assignment of a cluster that does not use EDS.
pub(crate) fn inline(
    cluster_name: String,
    lb_endpoints: Vec<eds::LbEndpoint>,
) -> eds::ClusterLoadAssignment {
    let endpoints = vec![eds::LocalityLbEndpoints {
        lb_endpoints,
        ..Default::default()
    }];

    eds::ClusterLoadAssignment {
        cluster_name,
        endpoints,
        ..Default::default()
    }
}
