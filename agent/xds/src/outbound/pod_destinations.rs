//! Clusters for connections of a sidecar to addresses of pods, such as those behind headless
//! Services.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_ir::memo::Memo;
use agent_ir::{BackendId, Backends, Endpoint, Ir, PortEndpoints};
use agent_policy::Domain;
use federation_model::AppProtocol;

use crate::resource::{Resource, Resources};
use crate::upstream::{Upstream, cluster, endpoint};

/// Maximum number of addresses that one sidecar can connect to.
const MAX_DESTINATIONS: usize = 10_000;

/// Ranges with their prefix lengths.
pub(super) type PodRanges = BTreeSet<(IpAddr, u32)>;

/// The range around the address of a pod. The set of ranges changes only when a node gets its first
/// pod with a sidecar, so that sidecars rarely need a new listener.
pub(super) fn range_of(pod: IpAddr) -> (IpAddr, u32) {
    match pod {
        IpAddr::V4(address) => (IpAddr::from((address.to_bits() & !0xff).to_be_bytes()), 24),
        IpAddr::V6(address) => (
            IpAddr::from((address.to_bits() & !0xffff).to_be_bytes()),
            112,
        ),
    }
}

/// The addresses that a sidecar has connected to.
#[derive(Debug, Default)]
pub(crate) struct PodDestinations(BTreeMap<SocketAddr, Memo<Endpoint, Upstream>>);

impl PodDestinations {
    /// Adds the clusters that are named by an address. Returns whether there are new ones.
    pub(crate) fn add(&mut self, clusters: &[String]) -> bool {
        let before = self.0.len();
        for address in clusters.iter().filter_map(|name| name.parse().ok()) {
            if self.0.len() < MAX_DESTINATIONS {
                self.0.entry(address).or_default();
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
        let pods = self.0.iter_mut().filter(|(address, _)| {
            ranges.contains(&range_of(address.ip())) && services.get(&address.to_string()).is_none()
        });
        pods.map(|(address, memo)| memo.get(ir.pod_endpoint(*address), upstream))
            .collect()
    }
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
