//! Lets an east-west gateway prefer the local pods in its own zone (`trafficDistribution`).

use std::collections::BTreeSet;

use agent_data_plane::GatewayZones;
use federation_model::{ClusterId, Zone};

use crate::{Endpoint, Priority};

/// The zones that decide the order for one gateway.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ZonePreference {
    own: Zone,
    with_gateway: BTreeSet<Zone>,
}

impl ZonePreference {
    /// `None` unless the gateway is ready and has a zone.
    pub(super) fn new(gateway: &str, zones: &GatewayZones) -> Option<Self> {
        Some(Self {
            own: zones.by_name.get(gateway)?.clone(),
            with_gateway: zones.by_address.values().cloned().collect(),
        })
    }

    /// Moves the local pods of other zones to a priority of their own. The pods in the gateway's
    /// zone take over their weight, so each cluster keeps its share.
    ///
    /// The priority stays whole if a pod has no gateway in its zone, because that pod would get no
    /// traffic.
    pub(super) fn split(&self, priority: &Priority, local: &ClusterId) -> Vec<Priority> {
        let (pods, remote): (Vec<_>, Vec<_>) = priority
            .endpoints
            .iter()
            .cloned()
            .partition(|it| it.cluster == *local);

        let has_gateway = |pod: &Endpoint| {
            pod.zone
                .as_ref()
                .is_some_and(|it| self.with_gateway.contains(it))
        };
        let are_covered = pods.iter().all(has_gateway);
        let (mut near, far): (Vec<_>, Vec<_>) = pods
            .into_iter()
            .partition(|pod| pod.zone.as_ref() == Some(&self.own));
        if !are_covered || near.is_empty() || far.is_empty() {
            return vec![priority.clone()];
        }

        // Each near pod gets an equal part, and the first pods get the remainder.
        let moved: u64 = far.iter().map(|pod| u64::from(pod.weight)).sum();
        let count = near.len() as u64;
        for (index, pod) in (0..).zip(&mut near) {
            let part = moved / count + u64::from(index < moved % count);
            pod.weight = u32::try_from(u64::from(pod.weight) + part).unwrap_or(u32::MAX);
        }

        near.extend(remote);
        vec![Priority { endpoints: near }, Priority { endpoints: far }]
    }
}

#[cfg(test)]
mod tests {
    use agent_data_plane::Via;

    use super::*;

    /// Each endpoint is its zone and its weight. The zone `remote` stands for another cluster.
    fn split(with_gateway: &[&str], endpoints: &[(&str, u32)]) -> Vec<String> {
        let preference = ZonePreference {
            own: "a".parse().unwrap(),
            with_gateway: with_gateway.iter().map(|it| it.parse().unwrap()).collect(),
        };

        let endpoints = endpoints.iter().map(|(zone, weight)| {
            let cluster = if *zone == "remote" { "east" } else { "west" };
            let address = "10.0.0.1:80".parse().unwrap();
            Endpoint {
                zone: Some(zone.parse().unwrap()),
                weight: *weight,
                ..Endpoint::new(address, cluster.parse().unwrap(), Via::Plain)
            }
        });
        let priority = Priority {
            endpoints: endpoints.collect(),
        };

        let describe = |it: &Endpoint| format!("{}={}", it.zone.as_ref().unwrap(), it.weight);
        let priorities = preference.split(&priority, &"west".parse().unwrap());
        priorities
            .iter()
            .map(|it| Vec::from_iter(it.endpoints.iter().map(describe)).join(" "))
            .collect()
    }

    #[test]
    fn pods_in_the_zone_of_the_gateway_take_the_share_of_their_cluster() {
        let endpoints = [("a", 1), ("a", 1), ("b", 1), ("remote", 3)];
        assert_eq!(split(&["a", "b"], &endpoints), ["a=2 a=1 remote=3", "b=1"]);
    }

    #[test]
    fn gateway_uses_all_zones_if_its_zone_has_no_pod_or_another_has_no_gateway() {
        assert_eq!(split(&["a", "b", "c"], &[("b", 1), ("c", 1)]), ["b=1 c=1"]);
        assert_eq!(split(&["a", "b"], &[("a", 1), ("c", 1)]), ["a=1 c=1"]);
    }
}
