//! Clusters for connections of a sidecar to addresses of pods, such as those behind headless
//! Services.
//!
//! Envoy requests each cluster once, and never again after its removal. So the agent remembers each
//! address, and sends the cluster again when another pod gets the address.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::sidecars::range_of;
use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_ir::memo::Memo;
use agent_ir::{BackendId, Backends, Endpoint, Ir, PortEndpoints};
use agent_policy::Domain;
use federation_model::AppProtocol;

use super::capture;
use crate::resource::{Resource, Resources};
use crate::session::MAX_NAMES;
use crate::upstream::{Upstream, cluster, endpoint};

/// Maximum number of these clusters in one sidecar. Those that it has requested first make room.
const MAX_CLUSTERS: usize = 10_000;

/// Ranges with their prefix lengths.
pub(super) type PodRanges = BTreeSet<(IpAddr, u32)>;

/// The addresses that a sidecar has connected to.
#[derive(Debug, Default)]
pub(crate) struct PodDestinations(BTreeMap<SocketAddr, Destination>);

#[derive(Debug)]
struct Destination {
    /// Counts the addresses of the sidecar.
    number: usize,
    /// Whether the sidecar needs a cluster although no pod has the address. That ends when a pod
    /// gets it.
    is_other_host: bool,
    upstream: Memo<Option<Endpoint>, Upstream>,
}

impl PodDestinations {
    /// Adds the clusters that are named by an address. Returns whether there are new ones.
    ///
    /// On a new stream, Envoy names all that it has ever requested. `is_wanted` is false for those
    /// that it no longer has.
    pub(crate) fn add(&mut self, clusters: &[String], is_wanted: impl Fn(&str) -> bool) -> bool {
        let before = self.0.len();

        for name in clusters {
            let number = self.0.len();
            if let Ok(address) = name.parse()
                && number < MAX_NAMES
            {
                self.0.entry(address).or_insert_with(|| Destination {
                    number,
                    is_other_host: is_wanted(name),
                    upstream: Memo::default(),
                });
            }
        }

        self.0.len() > before
    }

    /// The clusters for the addresses that could belong to a pod, and are none of `services`.
    pub(super) fn upstreams(
        &mut self,
        ir: &Ir,
        ranges: &PodRanges,
        services: &Resources,
    ) -> Vec<Arc<Upstream>> {
        let mut needed = Vec::new();

        for (address, destination) in &mut self.0 {
            let has_pod = ir.workloads.at(address.ip()).is_some();
            destination.is_other_host &= !has_pod;

            let is_present = has_pod || destination.is_other_host;
            if (is_present || ir.workloads.share_node_network())
                && ranges.contains(&range_of(address.ip()))
                && services.get(&address.to_string()).is_none()
            {
                needed.push((
                    Reverse((is_present, destination.number)),
                    *address,
                    destination,
                ));
            } else {
                destination.upstream = Memo::default();
            }
        }

        if needed.len() > MAX_CLUSTERS {
            needed.sort_by_key(|(rank, ..)| *rank);
            needed.truncate(MAX_CLUSTERS);
        }

        let encode = |(Reverse((is_present, _)), address, destination): (
            _,
            SocketAddr,
            &mut Destination,
        )| {
            let endpoint = if is_present {
                Some(ir.pod_endpoint(address))
            } else {
                None
            };
            destination.upstream.get(endpoint, |endpoint| {
                endpoint
                    .as_ref()
                    .map_or_else(|| passthrough(address), upstream)
            })
        };
        needed.into_iter().map(encode).collect()
    }
}

/// The cluster for the address of a deleted pod, if another machine can get that address. It has no
/// TLS context and no endpoints, so it is small.
fn passthrough(address: SocketAddr) -> Upstream {
    let [cluster, _] = capture::clusters();
    Upstream::inline(&Cluster {
        name: address.to_string(),
        alt_stat_name: cluster.name.clone(),
        ..cluster
    })
}

/// At most `max` endpoints of headless Services. Connections to addresses outside `ranges` need no
/// cluster.
pub(super) fn of_headless_services(
    ir: &Ir,
    backends: &Backends,
    ranges: &PodRanges,
    max: usize,
) -> Vec<Endpoint> {
    let is_headless = |id: &BackendId| id.domain == Domain::Cluster && id.address.is_none();
    let headless = backends.values().filter(|backend| is_headless(&backend.id));
    let addresses = headless
        .flat_map(|backend| backend.port.endpoints())
        .map(|endpoint| endpoint.address);
    let addresses: BTreeSet<_> = addresses
        .filter(|pod| ranges.contains(&range_of(pod.ip())))
        .collect();

    addresses
        .into_iter()
        .take(max)
        .map(|address| ir.pod_endpoint(address))
        .collect()
}

pub(super) fn upstream(endpoint: &Endpoint) -> Upstream {
    let name = endpoint.address.to_string();
    let port = PortEndpoints::new(AppProtocol::Undeclared, vec![endpoint.clone()]);
    let cluster = Cluster {
        alt_stat_name: format!("local/{name}"),
        ..cluster::service(name.clone(), &port, cluster::Path::Direct, &[])
    };

    Upstream {
        cluster: Resource::new(&cluster),
        endpoints: Some(Resource::new(&endpoint::assignment(name.clone(), &port))),
        name,
    }
}
