//! Which local clients may use an import, by the policies of the local Service with its name.
//!
//! A filter names groups of pods, and one table has the groups of each address. So a new pod
//! changes one entry, however many filters admit it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use federation_model::SharedMap;
use serde::{Deserialize, Serialize};

use crate::ServicePortId;

/// Names a group of pods within one configuration.
pub type GroupId = u32;

/// Admits the clients that each of its sets admits. Without sets, it admits all clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientFilter<Group = GroupId>(pub Vec<ClientSet<Group>>);

/// The clients that one kind of policy admits. An empty set admits no client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientSet<Group = GroupId> {
    /// If set, all clients outside this group are admitted too.
    pub only_for: Option<Group>,
    pub pods: Option<Group>,
    /// Both ends of a range have the same IP family.
    pub addresses: Vec<RangeInclusive<IpAddr>>,
}

/// The filters of an imported port.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortFilters {
    /// For the targets in the local cluster.
    pub local: ClientFilter,
    /// For the targets in other clusters.
    pub remote: ClientFilter,
}

/// The ports without an entry admit all clients.
pub type FiltersByPort = BTreeMap<ServicePortId, PortFilters>;

/// The filters of all imported ports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientAccess {
    pub tcp: Arc<FiltersByPort>,
    pub udp: Arc<FiltersByPort>,
    /// Only the addresses that are in a group.
    pub groups: SharedMap<IpAddr, Arc<BTreeSet<GroupId>>>,
}

impl<Group> Default for ClientFilter<Group> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<Group> Default for ClientSet<Group> {
    fn default() -> Self {
        Self {
            only_for: None,
            pods: None,
            addresses: Vec::new(),
        }
    }
}

impl<Group> ClientFilter<Group> {
    /// Whether it admits every client.
    pub fn is_open(&self) -> bool {
        self.0.is_empty()
    }

    /// `address` is `None` for a pod that has none yet. An IPv4 address in IPv6 form counts as
    /// IPv4.
    pub fn admits(&self, address: Option<IpAddr>, is_member: impl Fn(&Group) -> bool) -> bool {
        let address = address.map(|address| address.to_canonical());

        self.0.iter().all(|set| {
            set.only_for.as_ref().is_some_and(|group| !is_member(group))
                || set.pods.as_ref().is_some_and(&is_member)
                || address.is_some_and(|it| set.addresses.iter().any(|range| range.contains(&it)))
        })
    }

    /// The groups that it names.
    pub fn groups(&self) -> impl Iterator<Item = &Group> {
        let sets = self.0.iter();
        sets.flat_map(|set| set.only_for.iter().chain(&set.pods))
    }

    /// Adds a set, unless the filter has it already.
    pub fn require(&mut self, set: ClientSet<Group>)
    where
        Group: PartialEq,
    {
        if !self.0.contains(&set) {
            self.0.push(set);
        }
    }
}

impl ClientAccess {
    pub fn is_empty(&self) -> bool {
        self.tcp.is_empty() && self.udp.is_empty() && self.groups.is_empty()
    }

    /// Whether one of its filters admits a client.
    pub fn admits(&self, filter: &ClientFilter, client: IpAddr) -> bool {
        let groups = self.groups.get(&client.to_canonical());
        filter.admits(Some(client), |group| {
            groups.is_some_and(|groups| groups.contains(group))
        })
    }
}
