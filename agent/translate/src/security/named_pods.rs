//! Adds the addresses of pods to the policies that restrict their identities.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use agent_ir::memo::{Derived, Memo};
use agent_ir::{Workload, Workloads, WorkloadsByAddress};
use agent_policy::{ClientIdentity, MatchEffect, SecurityPolicies};
use federation_model::{SharedMap, SpiffeId};

/// Follows the pods that policies name. Other pods change no policy.
#[derive(Debug, Default)]
pub(super) struct NamedPods {
    clients: Memo<Arc<SecurityPolicies>, Vec<ClientIdentity>>,
    pods: Derived<WorkloadsByAddress, IpAddr, SpiffeId, Arc<Vec<ClientIdentity>>>,
    complete: Memo<(Arc<SecurityPolicies>, SharedMap<IpAddr, SpiffeId>), SecurityPolicies>,
}

impl NamedPods {
    pub(super) fn add_to(
        &mut self,
        policies: Arc<SecurityPolicies>,
        workloads: &Workloads,
    ) -> Arc<SecurityPolicies> {
        let clients = self
            .clients
            .get(Arc::clone(&policies), |it| it.restricted_clients());
        if clients.is_empty() {
            return policies;
        }

        let addresses = workloads.by_address();
        let pods = self
            .pods
            .update_with(clients, addresses, |clients, address, pods| {
                let pod = pods.iter().find(|pod| is_named(pod, clients))?;
                Some((*address, pod.id.clone()))
            });

        self.complete.get((policies, pods), |(policies, pods)| {
            let mut by_identity: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for (address, id) in pods {
                by_identity.entry(id).or_default().push(*address);
            }

            let mut policies = SecurityPolicies::clone(policies);
            policies.add_pod_addresses(&by_identity);
            policies
        })
    }
}

/// Any namespace can register a virtual machine at the address of another client.
fn is_named(pod: &Workload, clients: &[ClientIdentity]) -> bool {
    let own = pod.id.trust_domain();
    let includes = |it: &ClientIdentity| it.includes(&pod.id, own, MatchEffect::Restricts);
    !pod.is_machine() && clients.iter().any(includes)
}
