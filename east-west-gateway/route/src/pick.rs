//! Load balancing: the order in which targets and endpoints are tried. Equal random numbers and
//! clients give equal orders, so that tests and simulations are reproducible.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use agent_data_plane::{ClusterTag, EgressListener, Target};

use crate::client_key::ClientKey;
use crate::health::TargetHealth;
use crate::random::SplitMix64;

/// Maximum number of endpoints or targets that are tried for one connection.
pub const MAX_ATTEMPTS: usize = 4;

/// How to choose among targets of equal priority.
#[derive(Debug)]
pub enum Choice {
    /// At random, by weight.
    Random(SplitMix64),
    /// The same target for the same client, while it is available.
    Client(ClientKey),
}

impl Choice {
    /// By client if the service has session affinity, else at random.
    pub fn new(random: u64, client: Option<ClientKey>) -> Self {
        client.map_or_else(|| Self::Random(SplitMix64::new(random)), Self::Client)
    }
}

/// The targets of a port in the order to try them, at most `limit`: group by group, and by weight
/// within a group.
///
/// Ejected targets are skipped, and the others of their group take over. They come last, after all
/// groups, because they may have recovered. Only targets that have not responded for some time are
/// left out.
pub fn targets(
    port: &EgressListener,
    mut choice: Choice,
    limit: usize,
    health: impl Fn(&Target) -> TargetHealth,
) -> Vec<&Target> {
    let mut order = Vec::with_capacity(limit.min(16));

    let mut any_ejected = false;
    for group in port.groups.iter() {
        let usable = |target: &&Target| {
            let usable = health(target) <= TargetHealth::RetryDue;
            any_ejected |= !usable;
            usable
        };
        let left = group.targets.iter().filter(usable).collect();
        let room = limit.saturating_sub(order.len());
        order.extend(choose(left, &mut choice, room));
    }

    if any_ejected {
        let is_last_resort = |target: &&Target| health(target) == TargetHealth::LastResort;
        for group in port.groups.iter() {
            let left = group.targets.iter().filter(is_last_resort).collect();
            let room = limit.saturating_sub(order.len());
            order.extend(choose(left, &mut choice, room));
        }
    }

    order
}

/// Chooses up to `limit` targets by weight, without repetition.
fn choose<'a>(mut left: Vec<&'a Target>, choice: &mut Choice, limit: usize) -> Vec<&'a Target> {
    let random = match choice {
        Choice::Random(random) => random,
        Choice::Client(client) => {
            return client.order(left, limit, |target| {
                (hashed_address(target), target.weight)
            });
        }
    };

    let mut chosen = Vec::new();
    while chosen.len() < limit && !left.is_empty() {
        let total: u64 = left
            .iter()
            .map(|target| u64::from(target.weight.max(1)))
            .sum();

        let mut ticket = random.below(total);
        let position = left.iter().position(|target| {
            let weight = u64::from(target.weight.max(1));
            let hit = ticket < weight;
            ticket = ticket.saturating_sub(weight);
            hit
        });

        // `ticket` is less than the sum of all weights, so a target is always found.
        chosen.push(left.swap_remove(position.unwrap_or(0)));
    }

    chosen
}

/// What session affinity hashes. A forwarding gateway has one address for several clusters, so the
/// cluster changes its port.
pub fn hashed_address(target: &Target) -> SocketAddr {
    let cluster = target.via.cluster_tag().map_or(0, ClusterTag::low_bits);
    SocketAddr::new(target.address.ip(), target.address.port() ^ cluster)
}

/// Up to `limit` endpoints in random order.
pub fn endpoints(all: &BTreeSet<SocketAddr>, choice: Choice, limit: usize) -> Vec<SocketAddr> {
    let mut random = match choice {
        Choice::Random(random) => random,
        Choice::Client(client) => return client.order(all.iter().copied(), limit, |at| (*at, 1)),
    };
    let wanted = limit.min(all.len());

    // Floyd's algorithm samples positions, and one pass finds the endpoints, so that a large set is
    // not copied for each connection.
    let mut positions: Vec<usize> = Vec::with_capacity(wanted);

    for upper in all.len().saturating_sub(wanted)..all.len() {
        let position = usize::try_from(random.below(upper as u64 + 1)).unwrap_or(upper);
        positions.push(if positions.contains(&position) {
            upper
        } else {
            position
        });
    }

    // The sample is unbiased but its order is not, so shuffle it.
    for last in (1..positions.len()).rev() {
        let other = usize::try_from(random.below(last as u64 + 1)).unwrap_or(last);
        positions.swap(last, other);
    }

    let mut found = vec![None; positions.len()];
    for (index, endpoint) in all.iter().enumerate() {
        if let Some(rank) = positions.iter().position(|position| *position == index)
            && let Some(slot) = found.get_mut(rank)
        {
            *slot = Some(*endpoint);
        }
    }

    found.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests;
