//! The endpoints behind the east-west gateways of an exporter, so that clients in other clusters
//! balance between them. Their addresses stay in their cluster.

mod patch;
mod table;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt;
use std::num::NonZeroU16;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

pub use self::patch::{EndpointKey, ExportPatch};
use crate::ids::{PortName, Zone};
use crate::spiffe_id::SpiffeId;

/// Maximum number of endpoints in a list. A larger export has only counts.
pub const MAX_LISTED_ENDPOINTS: usize = 1_000;
/// Maximum number of labels of an endpoint.
pub const MAX_ENDPOINT_LABELS: usize = 64;
/// See [`EndpointClass::keeps_connections`]. Unlike a field, a label passes through servers of
/// releases before 0.3.
const KEEPS_CONNECTIONS_LABEL: &str = "isthmus.dev/keeps-connections";
/// The label for [`EndpointClass::is_subset_only`]. Its value has the ports, separated by dashes.
const SUBSET_ONLY_LABEL: &str = "isthmus.dev/subset-only";
/// So many ports fit into the value of a label.
const MAX_SUBSET_ONLY_PORTS: usize = 10;

/// Identifies an endpoint within its export, as long as its pod exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EndpointId(pub u64);

impl EndpointId {
    /// The id of the pod with this UID, or of the endpoint with this address.
    pub fn of(pod: &str) -> Self {
        Self(stable_hash(&[pod]))
    }
}

impl fmt::Display for EndpointId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A hash that is the same in all releases, because clusters exchange it.
pub fn stable_hash(parts: &[&str]) -> u64 {
    let digest = parts.iter().fold(Sha256::new(), |digest, part| {
        digest.chain_update(part).chain_update([0])
    });
    digest
        .finalize()
        .first_chunk()
        .copied()
        .map_or(0, u64::from_be_bytes)
}

/// The conditions of an endpoint, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EndpointState {
    /// It gets traffic.
    Ready,
    /// It terminates and still serves. It gets traffic only if no endpoint is ready (KEP-1669).
    Terminating,
    /// It gets no traffic.
    NotReady,
}

impl EndpointState {
    /// The state in words.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Terminating => "terminating",
            Self::NotReady => "not ready",
        }
    }
}

/// What the endpoints of a workload have in common.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EndpointClass {
    /// The identity of their sidecars.
    pub identity: Option<SpiffeId>,
    /// The labels of their pods that may leave the cluster, and the labels for
    /// [`Self::keeps_connections`] and [`Self::is_subset_only`].
    pub labels: BTreeMap<String, String>,
    /// The TCP ports of the service that they serve.
    pub ports: BTreeSet<NonZeroU16>,
}

impl EndpointClass {
    /// Whether an idle HTTP/1.1 connection of an Envoy stays open when the application closes its
    /// own.
    pub fn keeps_connections(&self) -> bool {
        self.labels.contains_key(KEEPS_CONNECTIONS_LABEL)
    }

    /// Sets [`Self::keeps_connections`]. It stays false if there is no room for another label.
    pub fn set_keeps_connections(&mut self, keeps: bool) {
        self.labels.remove(KEEPS_CONNECTIONS_LABEL);
        if keeps && self.labels.len() < MAX_ENDPOINT_LABELS {
            self.labels
                .insert(KEEPS_CONNECTIONS_LABEL.to_owned(), "true".to_owned());
        }
    }

    /// Whether the routes of their cluster give them no ordinary request to a port. A client then
    /// reaches them only through a subset.
    pub fn is_subset_only(&self, port: NonZeroU16) -> bool {
        let ports = self.labels.get(SUBSET_ONLY_LABEL);
        ports.is_some_and(|ports| ports.split('-').any(|it| it.parse() == Ok(port)))
    }

    /// Sets [`Self::is_subset_only`], as far as there is room. The east-west gateways do not depend
    /// on this label.
    pub fn set_subset_only(&mut self, ports: &BTreeSet<NonZeroU16>) {
        self.labels.remove(SUBSET_ONLY_LABEL);
        if !ports.is_empty() && self.labels.len() < MAX_ENDPOINT_LABELS {
            let ports = ports.iter().take(MAX_SUBSET_ONLY_PORTS);
            let ports: Vec<String> = ports.map(ToString::to_string).collect();
            self.labels
                .insert(SUBSET_ONLY_LABEL.to_owned(), ports.join("-"));
        }
    }

    /// The labels that come from the pods.
    pub fn pod_labels(&self) -> BTreeMap<String, String> {
        let mut labels = self.labels.clone();
        labels.remove(KEEPS_CONNECTIONS_LABEL);
        labels.remove(SUBSET_ONLY_LABEL);
        labels
    }
}

/// One endpoint of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedEndpoint {
    /// Its conditions.
    pub state: EndpointState,
    /// The zone in which it runs.
    pub zone: Option<Zone>,
    /// The hostname of its pod.
    pub hostname: Option<PortName>,
    /// Shared with the other endpoints of its workload.
    pub class: Arc<EndpointClass>,
}

/// The endpoints of an export. Each class is stored and encoded once. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "table::Table", into = "table::Table")]
pub struct EndpointList(Arc<BTreeMap<EndpointId, ListedEndpoint>>);

impl EndpointList {
    /// The endpoints by id.
    pub fn endpoints(&self) -> &BTreeMap<EndpointId, ListedEndpoint> {
        &self.0
    }

    /// The endpoints that get the traffic of a port.
    pub fn serving(
        &self,
        port: NonZeroU16,
    ) -> impl Iterator<Item = (&EndpointId, &ListedEndpoint)> {
        let best = self.0.values().map(|endpoint| endpoint.state).min();
        let best = best.filter(|state| *state != EndpointState::NotReady);
        self.0
            .iter()
            .filter(move |(_, it)| Some(it.state) == best && it.class.ports.contains(&port))
    }

    /// Approximate size in memory, in bytes.
    pub fn estimated_bytes(&self) -> usize {
        const ELEMENT: usize = 48;

        let class = |class: &Arc<EndpointClass>| {
            let labels = class
                .labels
                .iter()
                .map(|(key, value)| ELEMENT + key.len() + value.len());
            let identity = class.identity.as_ref().map_or(0, |id| id.to_string().len());
            ELEMENT + identity + labels.sum::<usize>() + 2 * class.ports.len()
        };
        2 * ELEMENT * self.0.len() + self.indexed().0.into_iter().map(class).sum::<usize>()
    }
}

impl FromIterator<(EndpointId, ListedEndpoint)> for EndpointList {
    fn from_iter<T: IntoIterator<Item = (EndpointId, ListedEndpoint)>>(endpoints: T) -> Self {
        let mut classes: HashSet<Arc<EndpointClass>> = HashSet::new();

        // Most endpoints already share their class, and need no hash of its labels.
        let mut interned: BTreeSet<*const EndpointClass> = BTreeSet::new();
        let intern = |(id, mut endpoint): (EndpointId, ListedEndpoint)| {
            if !interned.contains(&Arc::as_ptr(&endpoint.class)) {
                match classes.get(&endpoint.class) {
                    Some(class) => endpoint.class = Arc::clone(class),
                    None => {
                        interned.insert(Arc::as_ptr(&endpoint.class));
                        classes.insert(Arc::clone(&endpoint.class));
                    }
                }
            }

            (id, endpoint)
        };

        Self(Arc::new(endpoints.into_iter().map(intern).collect()))
    }
}

#[cfg(test)]
mod tests;
