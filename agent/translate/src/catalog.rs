//! Lists local, imported and external services in one table.

use std::collections::BTreeMap;

use agent_data_plane::ServicePortId;
use agent_ir::{Catalog, CatalogEntry, Imports};
use agent_policy::{Domain, Routing, RuleEntry};

use super::MeshSettings;
use crate::cluster::MeshObjects;

pub(crate) fn catalog(
    mesh: &MeshObjects,
    imports: &Imports,
    routing: &Routing,
    settings: &MeshSettings,
) -> Catalog {
    let local = mesh.services.iter().map(|(id, service)| {
        let entry = CatalogEntry {
            addresses: service.addresses.clone(),
            tcp: service.ports.iter().map(|port| (port.port, port.app)).collect(),
            udp: service.udp.iter().map(|port| port.port).collect(),
            sticky: service.sticky,
            ..CatalogEntry::default()
        };
        ((Domain::Cluster, id.clone()), entry)
    });
    let mut services: BTreeMap<_, _> = local.collect();
    for (id, import) in imports {
        let port = &import.port;
        let entry = services.entry((Domain::Clusterset, id.service.clone())).or_default();
        entry.addresses.clone_from(&port.vip);
        entry.sticky = port.sticky;
        entry.spans_clusters = true;
        entry.tcp.insert(id.port, port.app);
    }
    for ((domain, id), entry) in &mut services {
        add_rules(entry, routing.destination_rules.usable(&domain.host(id), &id.namespace));
        let is_imported =
            |port: &_| imports.contains_key(&ServicePortId { service: id.clone(), port: *port });
        let is_balanced = || {
            !entry.addresses.is_empty() && mesh.services.get(id).is_some_and(|service| !service.node_local)
        };
        entry.spans_clusters |=
            settings.cluster_local_failover && is_balanced() && entry.tcp.keys().any(is_imported);
    }
    for (id, hosts) in &routing.external {
        let entry = services.entry((Domain::External, id.clone())).or_default();
        for host in hosts {
            entry.tcp.extend(host.entry.ports.iter().map(|port| (port.number, port.app)));
            add_rules(entry, routing.destination_rules.usable(host.host.as_str(), &host.namespace));
        }
    }
    Catalog(services)
}

/// All clients have the same routes, so the first key for consistent hashing applies.
fn add_rules<'a>(entry: &mut CatalogEntry, rules: impl Iterator<Item = &'a RuleEntry>) {
    for RuleEntry { rule, .. } in rules {
        entry.subsets.extend(rule.subsets.keys().cloned());
        for (name, subset) in rule.subsets.iter().map(Some).chain([None]).map(Option::unzip) {
            for port in entry.tcp.keys() {
                if let Some(key) = rule.policy_of(port.get(), subset).hash_key(false) {
                    entry.hash_keys.entry((*port, name.cloned())).or_insert(key);
                }
            }
        }
    }
}
