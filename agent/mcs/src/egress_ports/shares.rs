//! Divides a port range that is too small: equally between the exporting clusters, and then between
//! the namespaces of each.
//!
//! What an owner does not need goes to the others. So only the largest owners lack or lose ports.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;

use agent_data_plane::ServicePortId;
use federation_model::{ClusterId, FederationView};

/// A service port that waits for its turn. The fields are in the order of precedence.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Claim<'a> {
    /// The number of claims of the same owner that precede it.
    turn: usize,
    /// Equal owners do not take ports from each other.
    is_new: bool,
    id: &'a ServicePortId,
    cluster: Option<&'a ClusterId>,
}

/// The part of `wanted` that gets none of the `capacity` ports.
pub(super) fn excess(
    wanted: &BTreeSet<ServicePortId>,
    assigned: &BTreeMap<ServicePortId, NonZeroU16>,
    capacity: usize,
    view: &FederationView,
) -> BTreeSet<ServicePortId> {
    if wanted.len() <= capacity {
        return BTreeSet::new();
    }

    let mut exported: BTreeMap<&ClusterId, usize> = BTreeMap::new();
    for (cluster, export) in view.exports.values().flat_map(|exporters| exporters.iter()) {
        *exported.entry(cluster).or_default() += export.ports.len();
    }

    // The smallest exporter owns a port. So a cluster cannot harm a service by exporting it too, or
    // by adding ports to it.
    let owner = |id: &ServicePortId| {
        let exporters = view.exports.get(&id.service)?.iter();
        let with_port =
            exporters.filter(|(_, export)| export.ports.iter().any(|port| port.port == id.port));
        with_port
            .map(|(cluster, _)| cluster)
            .min_by_key(|cluster| exported.get(cluster))
    };

    let claim = |id| Claim {
        turn: 0,
        is_new: !assigned.contains_key(id),
        id,
        cluster: owner(id),
    };

    let mut claims: Vec<Claim<'_>> = wanted.iter().map(claim).collect();
    claims.sort_unstable();
    take_turns(&mut claims, |claim| {
        (claim.cluster, &claim.id.service.namespace)
    });
    take_turns(&mut claims, |claim| claim.cluster);

    claims
        .into_iter()
        .skip(capacity)
        .map(|claim| claim.id.clone())
        .collect()
}

/// Sorts the claims round-robin by their owner, and keeps the order of each owner's claims.
fn take_turns<'a, O: Ord>(claims: &mut [Claim<'a>], owner: impl Fn(&Claim<'a>) -> O) {
    let mut counts: BTreeMap<O, usize> = BTreeMap::new();
    for claim in claims.iter_mut() {
        let count = counts.entry(owner(claim)).or_default();
        claim.turn = *count;
        *count += 1;
    }
    claims.sort_unstable();
}
