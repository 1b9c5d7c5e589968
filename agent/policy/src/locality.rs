//! Which endpoints clients prefer, by where both run: Istio's `localityLbSetting`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// How the locality of a client orders the endpoints.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LocalityLb {
    /// It does not.
    Disabled,
    /// The nearest endpoints get all requests.
    Failover {
        /// `failoverPriority`: endpoints that match more of the first entries come first.
        priority: Vec<TopologyMatch>,
        /// `failover`: for each region of clients, the region that follows it.
        regions: BTreeMap<String, String>,
    },
    /// The first entry that matches the client sets the shares of localities, in percent.
    Distribute(Vec<(LocalityPattern, Vec<(LocalityPattern, u32)>)>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopologyLabel {
    /// `topology.istio.io/network`.
    Network,
    /// `topology.istio.io/cluster`.
    Cluster,
    /// `topology.kubernetes.io/region`.
    Region,
    /// `topology.kubernetes.io/zone`.
    Zone,
}

/// An entry of `failoverPriority`: a label, and the value that endpoints must have. Without one,
/// that of the client.
pub type TopologyMatch = (TopologyLabel, Option<String>);

/// `region/zone`. `None` is a wildcard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalityPattern {
    pub region: Option<String>,
    pub zone: Option<String>,
}

/// Where a client or an endpoint runs. Unknown parts are empty.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Locality<'a> {
    /// The network of its cluster.
    pub network: &'a str,
    pub cluster: &'a str,
    /// The region of its cluster.
    pub region: &'a str,
    pub zone: &'a str,
}

impl LocalityPattern {
    /// Whether it includes the locality.
    pub fn matches(&self, locality: Locality<'_>) -> bool {
        self.region
            .as_ref()
            .is_none_or(|region| region == locality.region)
            && self.zone.as_ref().is_none_or(|zone| zone == locality.zone)
    }
}

impl<'a> Locality<'a> {
    fn label(self, label: TopologyLabel) -> &'a str {
        match label {
            TopologyLabel::Network => self.network,
            TopologyLabel::Cluster => self.cluster,
            TopologyLabel::Region => self.region,
            TopologyLabel::Zone => self.zone,
        }
    }
}

impl LocalityLb {
    /// What `trafficDistribution: PreferSameZone` means.
    pub fn same_zone() -> Self {
        Self::Failover {
            priority: vec![(TopologyLabel::Zone, None)],
            regions: BTreeMap::new(),
        }
    }

    /// The rank of an endpoint for a client, lowest first.
    pub fn rank(&self, client: Locality<'_>, endpoint: Locality<'_>) -> (usize, u8) {
        let Self::Failover { priority, regions } = self else {
            return (0, 0);
        };

        let matches = |(label, value): &&TopologyMatch| {
            endpoint.label(*label) == value.as_deref().unwrap_or_else(|| client.label(*label))
        };

        let distance = match regions.get(client.region) {
            _ if !priority.is_empty() && regions.is_empty() => 0,
            _ if endpoint.region == client.region => {
                u8::from(!client.zone.is_empty() && endpoint.zone != client.zone)
            }
            Some(next) if next != endpoint.region => 3,
            _ => 2,
        };

        (
            priority.len() - priority.iter().take_while(matches).count(),
            distance,
        )
    }

    /// The shares of localities for a client; `None` if no entry of `distribute` matches it.
    pub fn shares(&self, client: Locality<'_>) -> Option<&[(LocalityPattern, u32)]> {
        let Self::Distribute(entries) = self else {
            return None;
        };
        entries
            .iter()
            .find(|(from, _)| from.matches(client))
            .map(|(_, to)| to.as_slice())
    }
}
