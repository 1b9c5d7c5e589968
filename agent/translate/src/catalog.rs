//! Lists local, imported and external services in one table.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_ir::{Catalog, CatalogEntry, ClientHashing, ImportServices, Imports};
use agent_policy::{Client, DestinationRules, Domain, Routing, RuleEntry, external_host};
use federation_model::{Namespace, ServiceId};

use super::MeshSettings;
use crate::cluster::MeshObjects;

pub(crate) fn catalog(
    mesh: &MeshObjects,
    imports: &Imports,
    import_services: ImportServices,
    routing: &Routing,
    settings: &MeshSettings,
) -> Catalog {
    let local = mesh.services_with_ports().map(|(id, service)| {
        let entry = CatalogEntry {
            addresses: service.addresses.clone(),
            tcp: service
                .ports
                .iter()
                .map(|port| (port.port, port.app))
                .collect(),
            udp: service.udp.iter().map(|port| port.port).collect(),
            sticky: service.sticky,
            local_ports: service.metrics_ports.clone(),
            ..CatalogEntry::default()
        };

        ((Domain::Cluster, id.clone()), entry)
    });

    let mut services: BTreeMap<_, _> = local.collect();
    for (id, import) in imports {
        let port = &import.port;
        let entry = services
            .entry((Domain::Clusterset, id.service.clone()))
            .or_default();
        entry.addresses.clone_from(&port.vip);
        entry.sticky = port.sticky;
        entry.spans_clusters = true;
        entry.tcp.insert(id.port, port.app);
    }

    for ((domain, id), entry) in &mut services {
        add_rules(
            entry,
            &routing.destination_rules,
            &domain.host(id, &settings.cluster_domain),
            &[&id.namespace],
        );

        if *domain == Domain::Cluster {
            entry.spans_clusters = fails_over(id, mesh, imports, settings);
        }
    }

    for (id, hosts) in &routing.external {
        let entry = services.entry((Domain::External, id.clone())).or_default();
        let ports = hosts.iter().flat_map(|host| &host.entry.ports);
        entry.tcp.extend(ports.map(|port| (port.number, port.app)));
        entry.hosts.clone_from(hosts);

        let owners: Vec<_> = hosts.iter().map(|host| &host.namespace).collect();
        add_rules(
            entry,
            &routing.destination_rules,
            &external_host(id),
            &owners,
        );
    }

    Catalog {
        services,
        cluster_domain: settings.cluster_domain.clone(),
        import_services,
    }
}

/// Whether the `cluster.local` name of a Service also reaches other clusters.
pub(crate) fn fails_over(
    id: &ServiceId,
    mesh: &MeshObjects,
    imports: &Imports,
    settings: &MeshSettings,
) -> bool {
    let Some(service) = mesh.services.get(id) else {
        return false;
    };
    if service.addresses.is_empty() || service.node_local || service.is_regional {
        return false;
    }

    let import = service.ports.iter().find_map(|port| {
        imports.get(&ServicePortId {
            service: id.clone(),
            port: port.port,
        })
    });
    let Some(import) = import else {
        return false;
    };

    // The label means the same with and without a proxy; see `Obstacle::ManualFailover`.
    let is_excluded = import.is_manual && !service.selector.is_empty();
    settings.cluster_local_failover || (service.has_failover_label && !is_excluded)
}

/// Adds the subsets of all clients. Only the rule for all clients sets the keys for consistent
/// hashing that they have in common. There is no such rule if several ServiceEntries declare the
/// host.
fn add_rules(
    entry: &mut CatalogEntry,
    rules: &Arc<DestinationRules>,
    host: &str,
    owners: &[&Namespace],
) {
    let common = if let [owner] = owners {
        rules.select(host, owner, Client::UNKNOWN)
    } else {
        None
    };

    for usable @ RuleEntry { rule, .. } in owners.iter().flat_map(|owner| rules.usable(host, owner))
    {
        entry.subsets.extend(rule.subsets.keys().cloned());
        if rule
            .policies()
            .all(|policy| policy.hash_key(false).is_none())
        {
            continue;
        }

        if common.is_none_or(|common| !std::ptr::eq(common, usable)) {
            entry.client_hashing.get_or_insert_with(|| {
                let rules = Arc::clone(rules);
                let hosts = entry.hosts.clone();
                ClientHashing {
                    rules,
                    hosts,
                    sticky: entry.sticky,
                }
                .into()
            });

            continue;
        }

        for (name, subset) in rule
            .subsets
            .iter()
            .map(Some)
            .chain([None])
            .map(Option::unzip)
        {
            for port in entry.tcp.keys() {
                if let Some(key) = rule.policy_of(port.get(), subset).hash_key(false) {
                    entry.hash_keys.insert((*port, name.cloned()), key);
                }
            }
        }
    }
}
