//! Lists local, imported and external services in one table.

use std::collections::BTreeMap;

use agent_ir::{Catalog, CatalogEntry};
use agent_policy::{Domain, Routing};
use federation_model::data_plane::{EgressListener, ServicePortId};

use crate::mesh::MeshObjects;

pub(crate) fn catalog(
    mesh: &MeshObjects,
    imports: &BTreeMap<ServicePortId, EgressListener>,
    routing: &Routing,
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
    for (id, port) in imports {
        let entry = services.entry((Domain::Clusterset, id.service.clone())).or_default();
        entry.addresses.clone_from(&port.vip);
        entry.sticky = port.sticky;
        entry.tcp.insert(id.port, port.app);
    }
    for (service, rule) in &routing.destination_rules {
        if let Some(entry) = services.get_mut(service) {
            entry.subsets.extend(rule.subsets.keys().cloned());
        }
    }
    for (id, hosts) in &routing.external {
        let entry = services.entry((Domain::External, id.clone())).or_default();
        for host in hosts {
            entry.tcp.extend(host.entry.ports.iter().map(|port| (port.number, port.app)));
            entry.subsets.extend(host.rule.iter().flat_map(|rule| rule.subsets.keys().cloned()));
        }
    }
    Catalog(services)
}
