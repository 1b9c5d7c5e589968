//! Orders the endpoints of a backend by their distance from a client.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use agent_policy::{Locality, LocalityLb, LocalityPattern};
use federation_model::ids::{NetworkId, Region};
use federation_model::{ClusterId, Zone};

use crate::{Endpoint, Priority};

/// The weight of one percent of `distribute`. It is divided between the endpoints of a locality.
const PERCENT: usize = 10_000;

/// A `localityLbSetting` or `trafficDistribution`, with what it is evaluated against.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalityOrder {
    pub setting: LocalityLb,
    /// The cluster of the clients.
    pub cluster: ClusterId,
    /// Where the clusters are.
    pub localities: Arc<BTreeMap<ClusterId, ClusterLocality>>,
    /// Whether the priorities stay, and only the endpoints of each one are ordered.
    pub keeps_priorities: bool,
    /// Otherwise, the clusters that come last wherever they are.
    pub impaired: BTreeSet<ClusterId>,
    /// Whether a capacity sets the weights of the first priority. The setting then orders only the
    /// other priorities.
    pub spills_over: bool,
}

impl LocalityOrder {
    /// The priorities for a client in this zone, or in that of its cluster.
    pub(crate) fn apply(&self, priorities: &[Priority], zone: Option<&str>) -> Vec<Priority> {
        match priorities.split_first() {
            Some((first, others)) if self.spills_over => std::iter::once(first.clone())
                .chain(self.order(others, zone))
                .collect(),
            _ => self.order(priorities, zone),
        }
    }

    fn order(&self, priorities: &[Priority], zone: Option<&str>) -> Vec<Priority> {
        let client = self.locality(&self.cluster, zone);
        let shares = self.setting.shares(client);
        if shares.is_none() && !matches!(self.setting, LocalityLb::Failover { .. }) {
            return priorities.to_vec();
        }

        let priorities: Vec<Vec<Endpoint>> = if self.keeps_priorities {
            priorities
                .iter()
                .map(|group| group.endpoints.clone())
                .collect()
        } else {
            // The weights of different priorities are not comparable.
            let endpoints = priorities
                .iter()
                .flat_map(|group| &group.endpoints)
                .map(|it| Endpoint {
                    weight: 1,
                    ..it.clone()
                });

            let (last, first) =
                endpoints.partition(|endpoint| self.impaired.contains(&endpoint.cluster));
            vec![first, last]
        };

        let ordered = priorities.into_iter().flat_map(|endpoints| match shares {
            Some(shares) => vec![self.distribute(&endpoints, shares)],
            None => self.by_rank(endpoints, client),
        });

        ordered
            .filter(|endpoints| !endpoints.is_empty())
            .map(|endpoints| Priority { endpoints })
            .collect()
    }

    fn by_rank(&self, endpoints: Vec<Endpoint>, client: Locality<'_>) -> Vec<Vec<Endpoint>> {
        let mut ranks: BTreeMap<_, Vec<Endpoint>> = BTreeMap::new();
        for endpoint in endpoints {
            ranks
                .entry(self.setting.rank(client, self.of(&endpoint)))
                .or_default()
                .push(endpoint);
        }
        ranks.into_values().collect()
    }

    /// As in Istio, localities without a share get no requests.
    fn distribute(
        &self,
        endpoints: &[Endpoint],
        shares: &[(LocalityPattern, u32)],
    ) -> Vec<Endpoint> {
        let of_locality = |(pattern, percent): &(LocalityPattern, u32)| {
            let matching: Vec<_> = endpoints
                .iter()
                .filter(|endpoint| pattern.matches(self.of(endpoint)))
                .collect();
            let weight = percent
                .saturating_mul(u32::try_from(PERCENT / matching.len().max(1)).unwrap_or(1))
                .max(1);

            matching.into_iter().map(move |endpoint| Endpoint {
                weight,
                ..endpoint.clone()
            })
        };

        shares.iter().flat_map(of_locality).collect()
    }

    fn of<'a>(&'a self, endpoint: &'a Endpoint) -> Locality<'a> {
        self.locality(
            &endpoint.cluster,
            endpoint.zone.as_ref().map(|zone| zone.as_str()),
        )
    }

    fn locality<'a>(&'a self, cluster: &'a ClusterId, zone: Option<&'a str>) -> Locality<'a> {
        let known = self.localities.get(cluster);
        Locality {
            network: known.map_or("", |known| known.network.as_str()),
            cluster: cluster.as_str(),
            region: known
                .and_then(|known| known.region.as_ref())
                .map_or("", |region| region.as_str()),
            zone: zone
                .or_else(|| Some(known?.zone.as_ref()?.as_str()))
                .unwrap_or_default(),
        }
    }
}

/// Where a cluster is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterLocality {
    pub network: NetworkId,
    pub region: Option<Region>,
    /// Its zone, if it has only one.
    pub zone: Option<Zone>,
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
