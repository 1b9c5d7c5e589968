//! Reduces each ServiceEntry to what its namespace may do: it takes no address of another owner, and stays within the quota.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_ir::Imports;
use agent_objects::source_state::{Reason, Severity};
use agent_objects::{FieldPath, Kind, LocalObjects, ObjectKey, Table};
use agent_policy::{Clients, Resolution, RootNamespaces, ServiceEntry, WorkloadEntry, matches_labels};
use federation_model::{AppProtocol, Namespace};

use crate::addresses::{AddressOwners, AddressUse, Conflict};
use crate::analysis::AnalysisFinding;
use crate::cluster::MeshObjects;

/// Maximum [`cost`] of the ServiceEntries of one namespace. Root namespaces have no limit.
const NAMESPACE_QUOTA: usize = 250_000;
/// A backend without endpoints counts as this many endpoints.
const BACKEND_COST: usize = 10;

/// The ServiceEntries that the translation uses.
#[derive(Debug, Default)]
pub(crate) struct Admitted {
    pub(crate) entries: Table<ServiceEntry>,
    /// What was removed, and why.
    pub(crate) findings: Vec<AnalysisFinding>,
}

/// Older ServiceEntries get the quota first, so a new one displaces none.
pub(crate) fn admit(
    objects: &LocalObjects,
    mesh: &MeshObjects,
    imports: &Imports,
    root: &RootNamespaces,
) -> Admitted {
    let mut admitted = Admitted::default();
    if objects.service_entries.is_empty() {
        return admitted;
    }
    let owners = AddressOwners::new(mesh, imports);
    let mut oldest_first: Vec<_> = objects.service_entries.iter().collect();
    oldest_first.sort_by_key(|(key, entry)| (&entry.created, *key));
    let mut quotas = BTreeMap::new();
    for (key, entry) in oldest_first {
        let mut entry = Arc::clone(entry);
        admitted.remove_foreign_destinations(key, &mut entry, &owners);
        if !root.contains(&key.namespace) {
            let workloads = selected(&objects.workload_entries, key, &entry, |workload| &workload.labels);
            let pods = selected(&mesh.pods, key, &entry, |pod| &pod.labels);
            let cost = cost(&entry, entry.endpoints.len() + workloads.len() + pods.len());
            let remaining = quotas.entry(&key.namespace).or_insert(NAMESPACE_QUOTA);
            if cost > *remaining {
                let message = format!(
                    "is ignored, because its hosts × ports × addresses × endpoints cost {cost}, and the namespace has {remaining} of \
                     {NAMESPACE_QUOTA} left: remove some, or move it to a root namespace"
                );
                admitted.report(
                    key,
                    Severity::Error,
                    Reason::QuotaExceeded,
                    FieldPath::of(&["spec"]),
                    message,
                );
                continue;
            }
            *remaining -= cost;
            admitted.confine(key, &mut entry, &workloads, &owners);
        }
        admitted.entries.insert(key.clone(), entry);
    }
    admitted
}

/// The objects in the namespace of a ServiceEntry that its `workloadSelector` selects.
fn selected<'a, T>(
    table: &'a Table<T>,
    key: &ObjectKey,
    entry: &ServiceEntry,
    labels: fn(&T) -> &BTreeMap<String, String>,
) -> Vec<&'a T> {
    if entry.selector.is_empty() {
        return Vec::new();
    }
    let first = ObjectKey { name: "".into(), ..key.clone() };
    let of_namespace = table.range(first..).take_while(|(other, _)| other.namespace == key.namespace);
    of_namespace
        .map(|(_, object)| object.as_ref())
        .filter(|object| matches_labels(&entry.selector, labels(object)))
        .collect()
}

/// Each port of each host is a backend with all endpoints, and sidecars get it again under each single address.
fn cost(entry: &ServiceEntry, endpoints: usize) -> usize {
    let factors = [
        entry.hosts.len(),
        entry.ports.len(),
        1 + entry.single_addresses().count(),
        BACKEND_COST + endpoints,
    ];
    factors.into_iter().fold(1, usize::saturating_mul)
}

impl Admitted {
    /// Services and workloads keep their addresses, also against a root namespace. A range needs no check: their addresses take precedence.
    fn remove_foreign_destinations(
        &mut self,
        key: &ObjectKey,
        entry: &mut Arc<ServiceEntry>,
        owners: &AddressOwners<'_>,
    ) {
        let mut is_foreign = |field, address: &str| {
            let Err(conflict) = owners.claim(&key.namespace, address, AddressUse::Destination) else {
                return false;
            };
            let message = format!("{address} is ignored, because it {conflict}: remove it");
            self.report(
                key,
                Severity::Warning,
                Reason::AddressInUse,
                FieldPath::of(&["spec", field]),
                message,
            );
            true
        };
        let hosts: Vec<_> =
            entry.hosts.iter().filter(|host| is_foreign("hosts", host.as_str())).cloned().collect();
        let addresses: Vec<_> = entry
            .single_addresses()
            .filter(|address| is_foreign("addresses", &address.to_string()))
            .collect();
        if hosts.is_empty() && addresses.is_empty() {
            return;
        }
        let entry = Arc::make_mut(entry);
        entry.hosts.retain(|host| !hosts.contains(host));
        entry.addresses.retain(|(address, _)| !addresses.contains(address));
        // Without addresses, a TCP port would match all destinations.
        if !addresses.is_empty() && entry.addresses.is_empty() {
            entry.ports.retain(|port| port.app != AppProtocol::Tcp || port.tls);
        }
    }

    /// The proxies of a namespace can connect to anything for it. Those of other namespaces have other identities and other local ports.
    fn confine(
        &mut self,
        key: &ObjectKey,
        entry: &mut Arc<ServiceEntry>,
        selected: &[&WorkloadEntry],
        owners: &AddressOwners<'_>,
    ) {
        let Some((address, conflict)) = foreign_endpoint(&key.namespace, entry, selected, owners) else {
            return;
        };
        let own = key
            .namespace
            .parse()
            .into_iter()
            .filter(|own: &Namespace| entry.clients.includes(Some(own.as_str())));
        let clients = Clients::In(own.collect());
        if clients != entry.clients {
            let message = format!(
                "applies only to the clients and gateways of its namespace, because the endpoint {address} {conflict}: set exportTo to \".\", \
                 or move it to a root namespace"
            );
            self.report(key, Severity::Warning, Reason::AddressInUse, FieldPath::of(&["spec"]), message);
        }
        let entry = Arc::make_mut(entry);
        (entry.clients, entry.is_confined) = (clients, true);
    }

    fn report(
        &mut self,
        key: &ObjectKey,
        severity: Severity,
        reason: Reason,
        field: FieldPath,
        message: String,
    ) {
        self.findings.push(AnalysisFinding {
            kind: &ServiceEntry::RESOURCE,
            key: key.clone(),
            field,
            severity,
            reason,
            message,
        });
    }
}

/// The first endpoint to which the proxies of other namespaces must not connect.
fn foreign_endpoint(
    namespace: &str,
    entry: &ServiceEntry,
    selected: &[&WorkloadEntry],
    owners: &AddressOwners<'_>,
) -> Option<(String, Conflict)> {
    let mut endpoints: Vec<_> = entry
        .endpoints
        .iter()
        .chain(selected.iter().copied())
        .map(|it| (it.address.as_str(), Some(&it.ports)))
        .collect();
    if endpoints.is_empty() && matches!(entry.resolution, Resolution::Dns | Resolution::DnsFirst) {
        endpoints.extend(entry.hosts.iter().map(|host| (host.as_str(), None)));
    }
    endpoints.into_iter().find_map(|(address, ports)| {
        entry.ports.iter().find_map(|port| {
            let number = ports.and_then(|ports| ports.get(&port.name)).unwrap_or(&port.target);
            let conflict = owners.claim(namespace, address, AddressUse::Endpoint(number.get())).err()?;
            Some((address.to_owned(), conflict))
        })
    })
}

#[cfg(test)]
mod tests {
    use agent_objects::Document;
    use serde_json::json;

    use super::*;

    #[test]
    fn namespace_over_its_quota_loses_only_its_newest_entries() {
        let entry = |namespace, name, created| {
            let hosts: Vec<_> = (0..1_000).map(|host| format!("h{host}.example.com")).collect();
            let ports: Vec<_> =
                (1..=20).map(|number| json!({"number": number, "protocol": "HTTP"})).collect();
            let metadata = json!({"namespace": namespace, "name": name, "creationTimestamp": created});
            let object = json!({"metadata": metadata, "spec": {"hosts": hosts, "ports": ports}});
            let document = Document::from_value(&object).unwrap();
            (document.key().clone(), Arc::new(ServiceEntry::decode(&document).unwrap()))
        };
        let entries = ["team", "root"]
            .into_iter()
            .flat_map(|namespace| [entry(namespace, "a", "2027"), entry(namespace, "b", "2026")]);
        let service_entries = entries.chain([entry("shop", "a", "2028")]).collect();
        let objects = LocalObjects { service_entries, ..LocalObjects::default() };
        let admitted = admit(&objects, &MeshObjects::default(), &Imports::new(), &"root".parse().unwrap());
        let keys: Vec<_> = admitted.entries.keys().map(ToString::to_string).collect();
        assert_eq!(keys, ["root/a", "root/b", "shop/a", "team/b"]);
        let findings: Vec<_> =
            admitted.findings.iter().map(|finding| (finding.key.to_string(), finding.reason)).collect();
        assert_eq!(findings, [("team/a".to_owned(), Reason::QuotaExceeded)]);
    }
}
