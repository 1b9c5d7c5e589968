//! Adds the addresses of pods to the policies that restrict their identities.
//!
//! A container runs before the kubelet reports the address of its pod, and a `postStart` hook can
//! delay that report without limit. Until then, the pod counts as being at each free address of its
//! node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::Arc;

use agent_ir::memo::{Derived, Memo};
use agent_ir::{Workload, Workloads, WorkloadsByAddress, WorkloadsByKey};
use agent_policy::{ClientIdentity, IpRange, MatchEffect, SecurityPolicies};
use federation_model::{SharedMap, SpiffeId};
use ipnet::IpNet;

use crate::cluster::NodeRanges;

type Clients = Arc<Vec<ClientIdentity>>;

/// The identities of the named pods at each of their addresses.
type KnownAddresses = SharedMap<IpAddr, SpiffeId>;

/// The addresses that the starting pods of each identity can have.
type PossibleAddresses = BTreeMap<SpiffeId, Vec<IpRange>>;

/// Follows the pods that policies name. Other pods change a policy only while one of these starts.
#[derive(Debug, Default)]
pub(super) struct NamedPods {
    clients: Memo<Arc<SecurityPolicies>, Vec<ClientIdentity>>,
    known: Derived<WorkloadsByAddress, IpAddr, SpiffeId, Clients>,
    /// The identities and nodes of the named pods that wait for an address.
    starting: Derived<WorkloadsByKey, (SpiffeId, String), (), Clients>,
    complete: Memo<(Arc<SecurityPolicies>, KnownAddresses, PossibleAddresses), SecurityPolicies>,
}

impl NamedPods {
    pub(super) fn add_to(
        &mut self,
        policies: Arc<SecurityPolicies>,
        workloads: &Workloads,
        ranges: &NodeRanges,
    ) -> Arc<SecurityPolicies> {
        let clients = self
            .clients
            .get(Arc::clone(&policies), |it| it.restricted_clients());
        if clients.is_empty() {
            return policies;
        }

        let known = self.known.update_with(
            Arc::clone(&clients),
            workloads.by_address(),
            |clients, address, pods| {
                let pod = pods.iter().find(|pod| is_named(pod, clients))?;
                Some((*address, pod.id.clone()))
            },
        );
        let starting = self
            .starting
            .update_with(clients, workloads.by_key(), |clients, _, pod| {
                if !waits_for_address(pod) || !is_named(pod, clients) {
                    return None;
                }
                Some(((pod.id.clone(), pod.node()?.to_owned()), ()))
            });

        let mut possible = PossibleAddresses::new();
        for (id, node) in starting.keys() {
            for range in ranges.get(node.as_str()).into_iter().flatten() {
                let free = free_blocks(*range, node, workloads);
                possible.entry(id.clone()).or_default().extend(free);
            }
        }

        let input = (policies, known, possible);
        self.complete.get(input, |(policies, known, possible)| {
            with_addresses(policies, known, possible)
        })
    }
}

fn with_addresses(
    policies: &SecurityPolicies,
    known: &KnownAddresses,
    possible: &PossibleAddresses,
) -> SecurityPolicies {
    let mut by_identity: BTreeMap<_, _> = possible
        .iter()
        .map(|(id, blocks)| (id, blocks.clone()))
        .collect();
    for (address, id) in known {
        let block = IpRange((*address).into());
        by_identity.entry(id).or_default().push(block);
    }

    let mut policies = policies.clone();
    policies.add_pod_addresses(&by_identity);
    policies
}

/// Any namespace can register a virtual machine at the address of another client.
fn is_named(pod: &Workload, clients: &[ClientIdentity]) -> bool {
    let own = pod.id.trust_domain();
    let includes = |it: &ClientIdentity| it.includes(&pod.id, own, MatchEffect::Restricts);
    !pod.is_machine() && clients.iter().any(includes)
}

/// A pod that has ended, or that uses the network of its node, has no network of its own.
fn waits_for_address(pod: &Workload) -> bool {
    pod.addresses.is_empty() && pod.network.is_some()
}

/// The part of a node's range that no pod uses. It is empty if a pod of another node is in the
/// range: the CNI then ignores these ranges, and can have given any of the addresses to a node.
fn free_blocks(range: IpNet, node: &str, workloads: &Workloads) -> Vec<IpRange> {
    let first = range.network();
    let following = workloads.by_address().after(Bound::Included(&first));

    let mut used = BTreeSet::new();
    for (address, all) in following.take_while(|(address, _)| range.contains(*address)) {
        // A denied namespace could register a virtual machine at the address of its next pod.
        for pod in all.iter().filter(|it| !it.is_machine()) {
            if pod.node().is_some_and(|other| other != node) {
                return Vec::new();
            }
            used.insert(*address);
        }
    }
    IpRange(range).free_blocks(used)
}

#[cfg(test)]
mod tests;
