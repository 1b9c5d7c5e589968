//! The cluster without what changes all the time: endpoints, and most pods. The steps that read
//! only the outline do not run again for such changes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_ir::memo::{Derived, KeySet, Memo};
use agent_ir::{ImportedPort, Imports, PortEndpoints, Workload, Workloads, WorkloadsByAddress};
use agent_objects::{LocalObjects, ObjectKey, Table};
use agent_policy::{ServiceEntry, WorkloadEntry, matches_labels};
use federation_model::{ServiceId, SharedMap};

use crate::cluster::{MeshObjects, MeshPod, MeshService, Services};

/// The Services and imports of a cluster, and the pods that resources name. Clones and comparisons
/// are cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Outline {
    /// It has the pods of gateways, and those that a ServiceEntry selects or whose address it has.
    /// Only the pods of gateways are endpoints.
    pub(crate) mesh: MeshObjects,
    /// They have no endpoints.
    pub(crate) imports: Imports,
}

/// The pods to which ServiceEntries can lead.
#[derive(Debug, Default, PartialEq, Eq)]
struct EntryTargets {
    addresses: BTreeSet<IpAddr>,
    /// By namespace.
    selectors: BTreeMap<Arc<str>, Vec<BTreeMap<String, String>>>,
}

impl EntryTargets {
    fn new(entries: &Table<ServiceEntry>, workloads: &Table<WorkloadEntry>) -> Self {
        let mut targets = Self::default();
        let mut texts = Vec::from_iter(workloads.values().map(|it| it.address.as_str()));

        for (key, entry) in entries {
            texts.extend(entry.hosts.iter().map(|host| host.as_str()));
            texts.extend(entry.endpoints.iter().map(|it| it.address.as_str()));
            targets
                .addresses
                .extend(entry.single_addresses().map(|it| it.to_canonical()));

            if !entry.selector.is_empty() {
                let selectors = targets.selectors.entry(Arc::clone(&key.namespace));
                selectors.or_default().push(entry.selector.clone());
            }
        }

        let addresses = texts
            .into_iter()
            .filter_map(|text| text.parse::<IpAddr>().ok());
        targets
            .addresses
            .extend(addresses.map(|it| it.to_canonical()));
        targets
    }

    fn include(
        &self,
        namespace: &str,
        labels: &BTreeMap<String, String>,
        addresses: &[IpAddr],
    ) -> bool {
        let mut selectors = self.selectors.get(namespace).into_iter().flatten();
        addresses
            .iter()
            .any(|address| self.addresses.contains(address))
            || selectors.any(|selector| matches_labels(selector, labels))
    }
}

type NamedPods = Derived<Table<MeshPod>, ObjectKey, Arc<MeshPod>, Arc<EntryTargets>>;

/// Follows the changes of a cluster.
#[derive(Debug, Default)]
pub(crate) struct OutlineBuilder {
    targets: Memo<(Table<ServiceEntry>, Table<WorkloadEntry>), EntryTargets>,
    /// For each of [`MeshObjects::pod_tables`].
    pods: [NamedPods; 3],
    gateway_addresses: Derived<Table<MeshPod>, IpAddr>,
    services: Derived<Services, ServiceId, Arc<MeshService>, KeySet<IpAddr>>,
    imports: Derived<Imports, ServicePortId, Arc<ImportedPort>>,
    entry_workloads: Derived<WorkloadsByAddress, IpAddr, Arc<Workload>, Arc<EntryTargets>>,
}

impl OutlineBuilder {
    pub(crate) fn update(
        &mut self,
        objects: &LocalObjects,
        mesh: &MeshObjects,
        imports: &Imports,
    ) -> Outline {
        let entries = (
            objects.service_entries.clone(),
            objects.workload_entries.clone(),
        );
        let targets = self.targets.get(entries, |(entries, workloads)| {
            EntryTargets::new(entries, workloads)
        });

        for (named, pods) in self.pods.iter_mut().zip(mesh.pod_tables()) {
            named.update_with(Arc::clone(&targets), pods, |targets, key, pod| {
                let is_named = pod.gateway.is_some()
                    || targets.include(&key.namespace, &pod.labels, &pod.addresses);
                is_named.then(|| (key.clone(), Arc::clone(pod)))
            });
        }
        let [ambient, pods, pods_without_sidecar] =
            self.pods.each_ref().map(|named| named.table().clone());

        let gateways = self
            .gateway_addresses
            .update(&pods_without_sidecar, |_, pod| {
                let addresses = pod.gateway.iter().flat_map(|_| &pod.addresses);
                Vec::from_iter(addresses.map(|address| (*address, ())))
            });
        let services =
            self.services
                .update_with(gateways, &mesh.services, |gateways, id, service| {
                    [(id.clone(), Arc::new(service_outline(service, gateways)))]
                });

        Outline {
            mesh: MeshObjects {
                services,
                ambient,
                pods,
                pods_without_sidecar,
                derived_services: mesh.derived_services.clone(),
                namespaces: mesh.namespaces.clone(),
                ..MeshObjects::default()
            },
            imports: self.imports.update(imports, |id, import| {
                [(id.clone(), Arc::new(import_outline(import)))]
            }),
        }
    }

    /// The workloads to which the ServiceEntries of the last outline can lead, by address.
    pub(crate) fn entry_workloads(
        &mut self,
        workloads: &Workloads,
    ) -> SharedMap<IpAddr, Arc<Workload>> {
        let targets = self.targets.last().cloned().unwrap_or_default();
        self.entry_workloads.update_with(
            targets,
            workloads.by_address(),
            |targets, address, all| {
                let owner = all.last()?;
                let is_target =
                    targets.include(owner.namespace.as_str(), &owner.labels, &[*address]);
                is_target.then(|| (*address, Arc::clone(owner)))
            },
        )
    }
}

fn service_outline(service: &MeshService, gateways: &KeySet<IpAddr>) -> MeshService {
    let mut outline = service.clone();
    outline.retain_endpoints(|address| gateways.contains_key(&address));
    outline.hints.clear();
    for port in outline.ports.iter_mut().chain(&mut outline.udp) {
        port.zones.clear();
    }
    outline
}

fn import_outline(import: &ImportedPort) -> ImportedPort {
    let port = PortEndpoints {
        vip: import.port.vip.clone(),
        sticky: import.port.sticky,
        ..PortEndpoints::new(import.port.app, Vec::new())
    };

    ImportedPort {
        is_manual: import.is_manual,
        ..ImportedPort::new(port)
    }
}
