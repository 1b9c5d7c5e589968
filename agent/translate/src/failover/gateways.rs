//! Numbers the groups of pods in the guards, and lists their addresses for the east-west gateways.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_data_plane::client_filter::{
    ClientAccess, ClientFilter, ClientSet, FiltersByPort, GroupId, PortFilters,
};
use agent_ir::memo::{Derived, Memo};
use agent_ir::{Workload, Workloads, WorkloadsByAddress};
use agent_objects::LabelSelector;
use federation_model::Namespace;
use federation_model::export::Protocol;

use super::Guards;
use super::network::{PodFilter, PodGroup};
use crate::ingress::NamespaceLabels;

#[derive(Debug, Default)]
pub(super) struct GatewayFilters {
    filters: Memo<Guards, Filters>,
    selectors: Memo<(Arc<Filters>, NamespaceLabels), Selectors>,
    groups: Derived<WorkloadsByAddress, IpAddr, Arc<BTreeSet<GroupId>>, Arc<Selectors>>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Filters {
    tcp: Arc<FiltersByPort>,
    udp: Arc<FiltersByPort>,
    ids: BTreeMap<Arc<PodGroup>, GroupId>,
    /// The groups in which a pod has less access than outside.
    restricting: BTreeSet<GroupId>,
}

#[derive(Debug, PartialEq, Eq)]
struct Selectors {
    /// Only the namespaces whose pods can be in a group.
    by_namespace: BTreeMap<Namespace, Vec<(GroupId, LabelSelector)>>,
    restricting: BTreeSet<GroupId>,
}

impl GatewayFilters {
    pub(super) fn update(
        &mut self,
        guards: &Guards,
        workloads: &Workloads,
        namespaces: &NamespaceLabels,
    ) -> ClientAccess {
        let filters = self.filters.get(guards.clone(), Filters::new);
        let input = (Arc::clone(&filters), namespaces.clone());
        let selectors = self.selectors.get(input, |(filters, namespaces)| {
            Selectors::new(filters, namespaces)
        });

        let addresses = workloads.by_address();
        let groups = self
            .groups
            .update_with(selectors, addresses, |selectors, address, pods| {
                Some((*address, selectors.groups_at(pods)?.into()))
            });

        ClientAccess {
            tcp: Arc::clone(&filters.tcp),
            udp: Arc::clone(&filters.udp),
            groups,
        }
    }
}

impl Filters {
    fn new(guards: &Guards) -> Self {
        let mut all = Self::default();
        for (id, guard) in guards.iter().filter(|(_, guard)| guard.is_at_gateways) {
            let ports = guard.ports.iter();
            for (&(port, protocol), own) in ports.filter(|(_, it)| !it.without_proxy.is_open()) {
                let filters = PortFilters {
                    remote: all.number(&own.without_proxy),
                    local: all.number(&own.to_local_pods),
                };

                let table = match protocol {
                    Protocol::Udp => &mut all.udp,
                    _ => &mut all.tcp,
                };
                let service = id.clone();
                Arc::make_mut(table).insert(ServicePortId { service, port }, filters);
            }
        }
        all
    }

    fn number(&mut self, filter: &PodFilter) -> ClientFilter {
        let mut sets = Vec::new();
        for set in &filter.0 {
            let only_for = set.only_for.as_ref().map(|group| self.id(group));
            self.restricting.extend(only_for);
            sets.push(ClientSet {
                only_for,
                pods: set.pods.as_ref().map(|group| self.id(group)),
                addresses: set.addresses.clone(),
            });
        }
        ClientFilter(sets)
    }

    fn id(&mut self, group: &Arc<PodGroup>) -> GroupId {
        let next = GroupId::try_from(self.ids.len()).unwrap_or(GroupId::MAX);
        *self.ids.entry(Arc::clone(group)).or_insert(next)
    }
}

impl Selectors {
    fn new(filters: &Filters, namespaces: &NamespaceLabels) -> Self {
        let named = filters.ids.keys().flat_map(|it| it.named_namespaces());
        let named = named.filter_map(|name| name.parse().ok());
        let all = BTreeSet::from_iter(named.chain(namespaces.keys().cloned()));

        let mut by_namespace = BTreeMap::new();
        for namespace in all {
            let mut own = Vec::new();
            for (group, id) in &filters.ids {
                let selectors = group.selectors(&namespace, namespaces);
                own.extend(selectors.map(|selector| (*id, selector.clone())));
            }
            if !own.is_empty() {
                by_namespace.insert(namespace, own);
            }
        }

        Self {
            by_namespace,
            restricting: filters.restricting.clone(),
        }
    }

    /// `None` if the address is in no group. A pod that is being deleted can share its address with
    /// a new one, and the address then has only the access that both have.
    fn groups_at(&self, pods: &[Arc<Workload>]) -> Option<BTreeSet<GroupId>> {
        // Any namespace can register the address of a virtual machine.
        let pods = pods.iter().filter(|pod| !pod.is_machine());
        let groups = pods.map(|pod| self.groups(pod)).reduce(|first, second| {
            let restricting = &(&first | &second) & &self.restricting;
            &(&first & &second) | &restricting
        });
        groups.filter(|groups| !groups.is_empty())
    }

    fn groups(&self, pod: &Workload) -> BTreeSet<GroupId> {
        let own = self.by_namespace.get(&pod.namespace).into_iter().flatten();
        let matching = own.filter(|(_, selector)| selector.matches(&pod.labels));
        matching.map(|(id, _)| *id).collect()
    }
}
