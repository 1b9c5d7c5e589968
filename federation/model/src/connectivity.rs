//! The paths from one cluster to the east-west gateways of another: direct, through a reverse
//! session, or through a relay.
//!
//! All components derive the paths from the catalog with these functions, so both ends and the
//! relay agree.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, Gateway};
use crate::ids::ClusterId;
use crate::shared_map::SharedMap;

/// Maximum number of relays that one cluster names.
pub const MAX_RELAYS: usize = 8;

/// How other clusters reach a cluster, besides the addresses of its gateways.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Connectivity {
    /// Whether it has no address for the clusters of other networks, as behind NAT.
    pub no_inbound: bool,
    /// Whether the gateways of other clusters can open reverse sessions to its gateways.
    pub accepts_reverse_sessions: bool,
    /// Whether it forwards connections to the clusters that name it as their relay.
    pub is_relay: bool,
    /// The clusters that may forward connections to it.
    pub relays: BTreeSet<ClusterId>,
    /// Replace [`Cluster::gateways`] for the clusters of its network.
    pub private_gateways: Vec<Gateway>,
}

/// How a connection reaches the gateways of another cluster. mTLS is end to end on each path.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Path {
    /// The client connects to them.
    Direct,
    /// The client connects to a gateway of its own cluster, with which they have a reverse session.
    Reverse,
    /// The client connects to a gateway of this third cluster, with which they have a reverse
    /// session.
    Relay(ClusterId),
}

impl Path {
    /// The third cluster on the path.
    pub fn relay(&self) -> Option<&ClusterId> {
        match self {
            Self::Direct | Self::Reverse => None,
            Self::Relay(relay) => Some(relay),
        }
    }
}

/// Writes `direct`, `reverse` or `relay south`.
impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Direct => f.write_str("direct"),
            Self::Reverse => f.write_str("reverse"),
            Self::Relay(relay) => write!(f, "relay {relay}"),
        }
    }
}

impl Cluster {
    /// Whether it has no address for the clusters of other networks.
    pub fn has_no_inbound(&self) -> bool {
        self.connectivity.as_ref().is_some_and(|it| it.no_inbound)
    }

    /// Whether it offers to relay for other clusters.
    pub fn is_relay(&self) -> bool {
        self.connectivity
            .as_ref()
            .is_some_and(|it| it.is_relay && it.accepts_reverse_sessions)
    }

    /// The clusters that it names as its relays. They may not exist, or not relay.
    pub fn named_relays(&self) -> impl Iterator<Item = &ClusterId> {
        self.connectivity
            .iter()
            .flat_map(|it| &it.relays)
            .take(MAX_RELAYS)
    }

    /// Its gateways for the clusters of its network.
    pub fn private_gateways(&self) -> &[Gateway] {
        self.connectivity
            .as_ref()
            .map_or(&[], |it| &it.private_gateways)
    }

    /// The gateways that `caller` dials; `None` if it cannot connect directly. A stored cluster
    /// without a connectivity uses neither private addresses nor relays, because the check of a
    /// drain must replay with the same result.
    pub fn gateways_for(&self, caller: &Self) -> Option<&[Gateway]> {
        if caller.connectivity.is_some()
            && caller.network == self.network
            && !self.private_gateways().is_empty()
        {
            return Some(self.private_gateways());
        }
        if self.has_no_inbound() {
            return None;
        }

        Some(&self.gateways)
    }

    /// Whether it forwards the connections of third clusters to `exporter`. Both must have opted
    /// in.
    pub fn relays_for(&self, exporter: &Self) -> bool {
        self.id != exporter.id
            && self.is_relay()
            && exporter.named_relays().any(|relay| *relay == self.id)
            && self.gateways_for(exporter).is_some()
    }

    /// Whether its gateways keep reverse sessions with those of `other`.
    pub fn opens_reverse_sessions_to(&self, other: &Self) -> bool {
        self.has_reverse_path_from(other) || other.relays_for(self)
    }

    /// The paths from `caller` to this cluster. Relays come last, by name.
    pub fn paths_from(&self, caller: &Self, clusters: &SharedMap<ClusterId, Self>) -> Vec<Path> {
        let mut paths = Vec::new();
        if self.gateways_for(caller).is_some() {
            paths.push(Path::Direct);
        } else if self.has_reverse_path_from(caller) {
            paths.push(Path::Reverse);
        }

        if caller.connectivity.is_some() {
            let is_usable = |relay: &&Self| {
                relay.id != caller.id
                    && relay.relays_for(self)
                    && relay.gateways_for(caller).is_some()
            };

            let relays = self
                .named_relays()
                .filter_map(|relay| clusters.get(relay))
                .filter(is_usable);
            paths.extend(relays.map(|relay| Path::Relay(relay.id.clone())));
        }

        paths
    }

    fn has_reverse_path_from(&self, caller: &Self) -> bool {
        self.id != caller.id
            && self.gateways_for(caller).is_none()
            && caller.gateways_for(self).is_some()
            && caller
                .connectivity
                .as_ref()
                .is_some_and(|it| it.accepts_reverse_sessions)
    }
}

#[cfg(test)]
mod tests;
