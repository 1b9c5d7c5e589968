//! Orders the endpoints of a backend by their distance from a client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_data_plane::proxy_imports::ClusterLocality;
use agent_data_plane::{Target, TargetGroup};
use agent_policy::{Locality, LocalityLb, LocalityPattern};
use federation_model::ClusterId;

/// The weight of one percent of `distribute`. It is divided between the endpoints of a locality.
const PERCENT: usize = 10_000;

/// A `localityLbSetting` or `trafficDistribution`, with what it is evaluated against.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalityOrder {
    /// The setting.
    pub setting: LocalityLb,
    /// The cluster of the clients.
    pub cluster: ClusterId,
    /// Where the clusters are.
    pub localities: Arc<BTreeMap<ClusterId, ClusterLocality>>,
    /// Whether the priorities stay, and only the endpoints of each one are ordered.
    pub keeps_priorities: bool,
    /// Otherwise, the clusters that come last wherever they are.
    pub impaired: BTreeSet<ClusterId>,
}

impl LocalityOrder {
    /// The priorities for a client in this zone, or in that of its cluster.
    pub(crate) fn apply(&self, groups: &[TargetGroup], zone: Option<&str>) -> Vec<TargetGroup> {
        let client = self.locality(&self.cluster, zone);
        let shares = self.setting.shares(client);
        if shares.is_none() && !matches!(self.setting, LocalityLb::Failover { .. }) {
            return groups.to_vec();
        }
        let priorities: Vec<Vec<Target>> = if self.keeps_priorities {
            groups.iter().map(|group| group.targets.clone()).collect()
        } else {
            // The weights of different priorities are not comparable.
            let targets =
                groups.iter().flat_map(|group| &group.targets).map(|it| Target { weight: 1, ..it.clone() });
            let (last, first) = targets.partition(|target| self.impaired.contains(&target.cluster));
            vec![first, last]
        };
        let ordered = priorities.into_iter().flat_map(|targets| match shares {
            Some(shares) => vec![self.distribute(&targets, shares)],
            None => self.by_rank(targets, client),
        });
        ordered.filter(|targets| !targets.is_empty()).map(|targets| TargetGroup { targets }).collect()
    }

    fn by_rank(&self, targets: Vec<Target>, client: Locality<'_>) -> Vec<Vec<Target>> {
        let mut ranks: BTreeMap<_, Vec<Target>> = BTreeMap::new();
        for target in targets {
            ranks.entry(self.setting.rank(client, self.of(&target))).or_default().push(target);
        }
        ranks.into_values().collect()
    }

    /// As in Istio, localities without a share get no requests.
    fn distribute(&self, targets: &[Target], shares: &[(LocalityPattern, u32)]) -> Vec<Target> {
        let of_locality = |(pattern, percent): &(LocalityPattern, u32)| {
            let matching: Vec<_> = targets.iter().filter(|target| pattern.matches(self.of(target))).collect();
            let weight =
                percent.saturating_mul(u32::try_from(PERCENT / matching.len().max(1)).unwrap_or(1)).max(1);
            matching.into_iter().map(move |target| Target { weight, ..target.clone() })
        };
        shares.iter().flat_map(of_locality).collect()
    }

    fn of<'a>(&'a self, target: &'a Target) -> Locality<'a> {
        self.locality(&target.cluster, target.zone.as_ref().map(|zone| zone.as_str()))
    }

    fn locality<'a>(&'a self, cluster: &'a ClusterId, zone: Option<&'a str>) -> Locality<'a> {
        let known = self.localities.get(cluster);
        Locality {
            network: known.map_or("", |known| known.network.as_str()),
            cluster: cluster.as_str(),
            region: known.and_then(|known| known.region.as_ref()).map_or("", |region| region.as_str()),
            zone: zone.or_else(|| Some(known?.zone.as_ref()?.as_str())).unwrap_or_default(),
        }
    }
}
