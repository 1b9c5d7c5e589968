//! The ports on which this cluster's gateways listen for imports, on their own addresses: one for
//! each imported port, the same on every gateway, and the same for TCP and UDP.
//!
//! A port stays the same as long as its import exists and is within its fair share, because
//! connections and the nodes' rules refer to it. The preferred port is a hash of the service port,
//! so that most ports survive the loss of the saved file. At startup, ports are also recovered from
//! the cluster's derived EndpointSlices. Only the leader assigns ports; other replicas follow these
//! slices, so that no gateway has another port than the one that kube-proxy uses.

mod range;
mod shares;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use federation_model::{ExportKind, FederationView, ServiceId, ServicePort};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::content::SliceRole;
use crate::names;
use crate::observed::{ObjectName, ObservedObjects};

pub use range::{InvalidPortRange, PortRange};

/// Maximum number of service ports that [`PortRangeExhausted`] lists.
const MAX_LISTED: usize = 5;

/// The assignment of ports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EgressPorts {
    range: PortRange,
    ports: Arc<BTreeMap<ServicePortId, NonZeroU16>>,
    assigned: BTreeSet<NonZeroU16>,
    unassigned: BTreeSet<ServicePortId>,
}

/// The content of `egress-ports.json` in the agent's data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedPorts {
    ports: BTreeMap<ServicePortId, NonZeroU16>,
}

impl EgressPorts {
    /// No port is assigned yet.
    pub fn new(range: PortRange) -> Self {
        Self {
            range,
            ports: Arc::default(),
            assigned: BTreeSet::new(),
            unassigned: BTreeSet::new(),
        }
    }

    /// Assigns a port to each of `wanted`, and releases all others. If the range is too small, the
    /// exporting clusters in `view` and their namespaces get fair shares. Returns whether an
    /// assignment changed.
    pub fn assign(
        &mut self,
        wanted: impl IntoIterator<Item = ServicePortId>,
        view: &FederationView,
    ) -> bool {
        let mut wanted: BTreeSet<ServicePortId> = wanted.into_iter().collect();
        self.unassigned = shares::excess(&wanted, &self.ports, self.range.len(), view);
        wanted.retain(|id| !self.unassigned.contains(id));

        let released = self.ports.keys().any(|id| !wanted.contains(id));
        if released {
            Arc::make_mut(&mut self.ports).retain(|id, _| wanted.contains(id));
            self.assigned = self.ports.values().copied().collect();
        }

        let before = self.ports.len();
        for id in wanted {
            if !self.ports.contains_key(&id)
                && let Some(port) = self.find_free(&id)
            {
                self.insert(id, port);
            }
        }

        released || self.ports.len() != before
    }

    /// Whether exactly `wanted`, in ascending order, are assigned.
    pub fn is_complete_for<'a>(&self, wanted: impl IntoIterator<Item = &'a ServicePortId>) -> bool {
        self.unassigned.is_empty() && self.ports.keys().eq(wanted)
    }

    /// Takes over ports that are already in use, if they are in the range and free. Existing
    /// assignments stay. Call this before the first [`assign`](Self::assign).
    pub fn adopt(&mut self, found: impl IntoIterator<Item = (ServicePortId, NonZeroU16)>) {
        let found: BTreeSet<(ServicePortId, NonZeroU16)> = found.into_iter().collect();
        for (id, port) in found {
            let free = self.range.contains(port) && !self.assigned.contains(&port);
            if free && !self.ports.contains_key(&id) {
                self.insert(id, port);
            }
        }
    }

    /// Replaces the assignment by the ports that are in use. Returns whether it changed.
    pub fn follow(&mut self, in_use: BTreeMap<ServicePortId, NonZeroU16>) -> bool {
        let mut next = Self::new(self.range);
        next.adopt(in_use);
        let has_changed = *self != next;
        if has_changed {
            *self = next;
        }
        has_changed
    }

    /// The assigned ports. The pointer stays the same while nothing changes.
    pub fn ports(&self) -> Arc<BTreeMap<ServicePortId, NonZeroU16>> {
        Arc::clone(&self.ports)
    }

    /// The imported ports without an assignment, if there are any.
    pub fn exhausted(&self) -> Option<PortRangeExhausted> {
        if self.unassigned.is_empty() {
            return None;
        }

        Some(PortRangeExhausted {
            range: self.range,
            missing: self.unassigned.len(),
            first: self.unassigned.iter().take(MAX_LISTED).cloned().collect(),
        })
    }

    /// The content of the file in the agent's data directory.
    pub fn save(&self) -> SavedPorts {
        SavedPorts {
            ports: BTreeMap::clone(&self.ports),
        }
    }

    /// Restores a saved assignment. Ports outside of `range`, which may have changed, are dropped.
    pub fn restore(range: PortRange, saved: SavedPorts) -> Self {
        let mut ports = Self::new(range);
        ports.adopt(saved.ports);
        ports
    }

    fn insert(&mut self, id: ServicePortId, port: NonZeroU16) {
        self.assigned.insert(port);
        Arc::make_mut(&mut self.ports).insert(id, port);
    }

    /// The first free port, starting at the preferred one and wrapping around at the end of the
    /// range.
    fn find_free(&self, id: &ServicePortId) -> Option<NonZeroU16> {
        if self.assigned.len() >= self.range.len() {
            return None;
        }

        let digest = Sha256::digest(id.to_string().as_bytes());
        let start = digest
            .iter()
            .take(8)
            .fold(0u64, |bits, byte| (bits << 8) | u64::from(*byte));
        self.range
            .iter_from(start)
            .find(|port| !self.assigned.contains(port))
    }
}

/// The ports in the EndpointSlices that list the gateways, for [`EgressPorts::adopt`].
pub fn ports_in_use(observed: &ObservedObjects) -> BTreeMap<ServicePortId, NonZeroU16> {
    let slices = observed
        .slices
        .iter()
        .filter(|(_, slice)| slice.managed && !slice.deleting);

    let mut found = BTreeMap::new();
    for (name, slice) in slices.filter_map(|(name, slice)| Some((name, slice.content.as_ref()?))) {
        let Some((service, ports)) = served_by_gateways(name, &slice.role, observed) else {
            continue;
        };

        for slice_port in &slice.ports {
            if let Some(port) = ports.iter().find(|port| port.name == slice_port.name) {
                let id = ServicePortId {
                    service: service.clone(),
                    port: port.port,
                };

                // The slice that kube-proxy uses takes precedence.
                let known = found.entry(id).or_insert(slice_port.port);
                if matches!(slice.role, SliceRole::Derived { .. }) {
                    *known = slice_port.port;
                }
            }
        }
    }

    found
}

/// The import and its ports, if the slice lists the gateways. While a derived Service lists local
/// pods, only the slices of KEP-1645 do.
fn served_by_gateways<'a>(
    slice: &ObjectName,
    role: &'a SliceRole,
    observed: &'a ObservedObjects,
) -> Option<(&'a ServiceId, &'a [ServicePort])> {
    match role {
        SliceRole::Derived { service } => {
            let name = ObjectName {
                namespace: slice.namespace.clone(),
                name: service.clone(),
            };

            let derived = observed
                .derived
                .get(&name)
                .filter(|service| service.managed)?
                .content
                .as_ref()?;

            // After a rename, the names in the slice can belong to other ports.
            let imported = imported_ports(&derived.import, observed).unwrap_or_default();
            let is_intact = derived.ports.iter().all(|port| {
                let is_same = |it: &ServicePort| it.port == port.port && it.name == port.name;
                names::numbered_port_name(port) == port.name || imported.iter().any(is_same)
            });

            if is_intact {
                Some((&derived.import, &derived.ports))
            } else {
                None
            }
        }
        SliceRole::Mcs { service, .. } => Some((service, imported_ports(service, observed)?)),
        SliceRole::Direct { .. } | SliceRole::Failover { .. } => None,
    }
}

/// The ports of a ServiceImport that is not headless.
fn imported_ports<'a>(id: &ServiceId, observed: &'a ObservedObjects) -> Option<&'a [ServicePort]> {
    let spec = observed.imports.get(id)?.content.as_ref()?.spec.as_ref()?;
    if spec.kind == ExportKind::ClusterSetIp {
        Some(&spec.ports)
    } else {
        None
    }
}

/// There are more imported ports than the range can hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortRangeExhausted {
    pub range: PortRange,
    /// Number of imported ports without an assignment.
    pub missing: usize,
    /// The first of them, at most five.
    pub first: Vec<ServicePortId>,
}

impl fmt::Display for PortRangeExhausted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            range,
            missing,
            first,
        } = self;

        let listed: Vec<String> = first.iter().map(ToString::to_string).collect();
        let more = if *missing > first.len() {
            " and others"
        } else {
            ""
        };

        write!(
            f,
            "all {} ports of [gateway] egress_ports = \"{range}\" are in use, and {missing} imported ports have none: \
             {}{more}; pods without a proxy cannot reach them: enlarge the range",
            range.len(),
            listed.join(", ")
        )
    }
}

#[cfg(test)]
mod tests;
