//! Numbers the pods without a hostname. A pod keeps its slot, and a new pod takes a free one, so a
//! rollout reuses the Services that other clusters have for the slots.

use std::collections::BTreeMap;
use std::net::IpAddr;

use federation_model::{Endpoint, EndpointId, ServiceName};

use crate::local::LocalEndpoint;

/// The slot of each pod, as an index into the names of the slots.
#[derive(Debug, Default)]
pub(super) struct Slots {
    by_pod: BTreeMap<EndpointId, usize>,
    by_address: BTreeMap<IpAddr, usize>,
    /// The number of slots to export.
    pub(super) count: usize,
}

impl Slots {
    /// Pods share slots only if there are more pods than `names`. In `earlier`, the first endpoint
    /// with the address of a pod decides its slot.
    pub(super) fn assign(
        backends: &[&LocalEndpoint],
        names: &[ServiceName],
        earlier: &[&Endpoint],
    ) -> Self {
        let mut slots = Self::default();
        if backends.is_empty() {
            return slots;
        }

        let mut remembered = BTreeMap::new();
        for endpoint in earlier.iter().rev() {
            let name = endpoint.vip_service.as_ref();
            if let Some(slot) = names.iter().position(|it| Some(it) == name) {
                remembered.insert(endpoint.address, slot);
            }
        }

        let mut pods_in_slot = vec![0_usize; names.len()];
        for backend in backends {
            if let Some(&slot) = remembered.get(&backend.address.ip())
                && let Some(pods @ 0) = pods_in_slot.get_mut(slot)
                && !slots.by_pod.contains_key(&backend.id)
            {
                *pods = 1;
                slots.by_pod.insert(backend.id, slot);
            }
        }

        for backend in backends {
            let slot = slots
                .by_pod
                .entry(backend.id)
                .or_insert_with(|| take_emptiest(&mut pods_in_slot));
            slots.by_address.insert(backend.address.ip(), *slot);
        }

        // One slot is spare, so that the first new pod of a rollout has an address at once.
        let used = slots.by_pod.values().max().map_or(0, |last| last + 1);
        slots.count = used.max(slots.by_pod.len() + 1).min(names.len());
        slots
    }

    pub(super) fn of_address(&self, address: IpAddr) -> Option<usize> {
        self.by_address.get(&address).copied()
    }
}

fn take_emptiest(pods_in_slot: &mut [usize]) -> usize {
    let slots = pods_in_slot.iter_mut().enumerate();
    let Some((slot, pods)) = slots.min_by_key(|(_, pods)| **pods) else {
        return 0;
    };

    *pods += 1;
    slot
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU16;

    use federation_model::testing;

    use super::*;

    /// The slots of the pods `10.0.0.N` after each step, and the number of slots.
    fn steps(limit: usize, steps: &[&[u8]]) -> Vec<(Vec<usize>, usize)> {
        let names: Vec<ServiceName> = (0..limit)
            .map(|n| testing::parse(&format!("s{n}")))
            .collect();
        let mut earlier: Vec<Endpoint> = Vec::new();
        let mut results = Vec::new();

        for pods in steps {
            let addresses = pods.iter().map(|n| IpAddr::from([10, 0, 0, *n]));
            let backends: Vec<_> = addresses
                .clone()
                .map(|address| LocalEndpoint::new(NonZeroU16::MIN, (address, 80).into()))
                .collect();
            let slots = Slots::assign(
                &Vec::from_iter(&backends),
                &names,
                &Vec::from_iter(&earlier),
            );

            let assigned: Vec<_> = addresses
                .clone()
                .filter_map(|it| slots.of_address(it))
                .collect();
            earlier = addresses
                .zip(&assigned)
                .map(|(address, slot)| Endpoint {
                    vip_service: Some(names[*slot].clone()),
                    ..testing::endpoint(&address.to_string())
                })
                .collect();
            results.push((assigned, slots.count));
        }

        results
    }

    #[test]
    fn rollout_moves_no_pod_and_reuses_free_slots() {
        let results = steps(100, &[&[5, 6], &[1, 5, 6], &[1, 6], &[1, 2, 6], &[1, 2]]);
        let expected = [
            (vec![0, 1], 3),
            (vec![2, 0, 1], 4),
            (vec![2, 1], 3),
            (vec![2, 0, 1], 4),
            (vec![2, 0], 3),
        ];
        assert_eq!(results, expected);
    }

    #[test]
    fn pods_share_slots_only_above_the_limit() {
        let results = steps(2, &[&[1, 2, 3], &[1, 3], &[]]);
        assert_eq!(results, [(vec![0, 1, 0], 2), (vec![0, 1], 2), (vec![], 0)]);
    }
}
