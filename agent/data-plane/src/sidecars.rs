//! How sidecars reach each other.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use federation_model::spiffe_id::SpiffeId;
use federation_model::{AppProtocol, ServiceId};
use serde::{Deserialize, Serialize};

use crate::ServicePortId;
use crate::workload_info::WorkloadInfo;

/// Some of the ports of a pod. The default has none.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PortSet {
    /// Whether it has all ports except `exceptions`, rather than only these.
    pub by_default: bool,
    /// See `by_default`.
    pub exceptions: BTreeSet<u16>,
}

impl PortSet {
    /// All ports.
    pub fn all() -> Self {
        Self { by_default: true, exceptions: BTreeSet::new() }
    }

    /// Whether the port is one of them.
    pub fn contains(&self, port: u16) -> bool {
        self.by_default != self.exceptions.contains(&port)
    }

    /// The ports that are in both sets.
    #[must_use]
    pub fn and(&self, other: &Self) -> Self {
        let by_default = self.by_default && other.by_default;
        let differs = |port: &&u16| (self.contains(**port) && other.contains(**port)) != by_default;
        let exceptions = self.exceptions.union(&other.exceptions).filter(differs).copied().collect();
        Self { by_default, exceptions }
    }
}

/// What sidecars do with connections to other destinations than Services and pods of the mesh.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum OutboundTrafficPolicy {
    /// Forward them unchanged.
    #[default]
    AllowAny,
    /// Close them.
    RegistryOnly,
}

/// What the sidecar of a pod must know about it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SidecarPod {
    /// The name of its service account.
    pub service_account: String,
    /// Its labels.
    pub labels: Arc<BTreeMap<String, String>>,
    /// Its workload.
    pub workload: Arc<WorkloadInfo>,
    /// The ports that accept only mTLS.
    pub required: PortSet,
    /// The protocols that Services declare for its ports. `Undeclared` if they contradict each other.
    pub protocols: BTreeMap<u16, AppProtocol>,
    /// The service ports of which it is an endpoint, ready or not.
    pub services: BTreeSet<ServicePortId>,
    /// The first Service for each of its ports.
    pub port_services: BTreeMap<u16, ServiceId>,
    /// Where it runs, the node before the zone.
    pub topology: Vec<Topology>,
}

/// Where a client runs, as in the hints of an EndpointSlice.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topology {
    /// On this node.
    Node(String),
    /// In this zone.
    Zone(String),
}

/// The endpoints of a Service that clients prefer, by where they run.
pub type TopologyHints = BTreeMap<Topology, BTreeSet<IpAddr>>;

/// A pod with a sidecar, or in ambient mode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MeshPeer {
    /// Its identity.
    pub id: SpiffeId,
    /// The ports that accept mTLS.
    pub mtls: PortSet,
    /// The ports that accept only mTLS.
    pub required: PortSet,
    /// Whether the node proxy serves it.
    pub is_ambient: bool,
    /// The labels of the pod.
    pub labels: Arc<BTreeMap<String, String>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_of_two_sets() {
        let set = |by_default, exceptions: &[u16]| PortSet {
            by_default,
            exceptions: exceptions.iter().copied().collect(),
        };
        let sets = [set(true, &[]), set(true, &[1, 2]), set(false, &[]), set(false, &[2, 3])];
        for (one, other) in sets.iter().flat_map(|one| sets.iter().map(move |other| (one, other))) {
            for port in 1..5 {
                let expected = one.contains(port) && other.contains(port);
                assert_eq!(one.and(other).contains(port), expected, "{port}: {one:?} and {other:?}");
            }
        }
    }
}
