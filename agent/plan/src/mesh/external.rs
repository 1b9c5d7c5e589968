//! External services, with the resources that apply to them.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_objects::{LocalObjects, ObjectKey, Table, VirtualService};
use agent_policy::{
    Clients, DestinationRule, Domain, ExternalHost, Hostname, RootNamespaces, RouteKind, ServiceEntry,
    ServiceRef, ServiceRoutes, Sidecars, matches_labels,
};
use federation_model::ServiceId;

use super::delegates::with_delegates;

/// The ServiceEntries of each host, the oldest first.
pub(super) type Entries<'a> = BTreeMap<ServiceId, Vec<(&'a ObjectKey, &'a Hostname, &'a Arc<ServiceEntry>)>>;

pub(super) fn entries(objects: &LocalObjects) -> Entries<'_> {
    let mut entries = Entries::new();
    let mut resources: Vec<_> = objects.service_entries.iter().collect();
    resources.sort_by_key(|(key, entry)| (&entry.created, *key));
    for (key, entry) in resources {
        for host in &entry.hosts {
            if let Some(id) = host.id() {
                entries.entry(id).or_default().push((key, host, entry));
            }
        }
    }
    entries
}

/// All hosts. Rules in the namespace of the ServiceEntry or in `root` apply to all clients, others only to those of their own
/// namespace.
pub(super) fn hosts(
    objects: &LocalObjects,
    root: &RootNamespaces,
) -> BTreeMap<ServiceId, Vec<Arc<ExternalHost>>> {
    let entries = entries(objects);
    let routes = routes(&objects.virtual_services, &entries);
    let host = |id: &ServiceId, (key, host, entry): &(&ObjectKey, &Hostname, &Arc<ServiceEntry>)| {
        let selects = |labels: &BTreeMap<String, String>| {
            !entry.selector.is_empty() && matches_labels(&entry.selector, labels)
        };
        let workloads = objects.workload_entries.iter();
        let workloads = workloads
            .filter(|(other, workload)| other.namespace == key.namespace && selects(&workload.labels));
        let scoped = |(resource, routes): &(&ObjectKey, ServiceRoutes)| {
            let is_for_all = resource.namespace == key.namespace || root.contains(&resource.namespace);
            let own = || Clients::In(resource.namespace.parse().into_iter().collect());
            let clients = if is_for_all { routes.clients.clone() } else { own() };
            ServiceRoutes { clients, ..routes.clone() }
        };
        Some(Arc::new(ExternalHost {
            host: (*host).clone(),
            namespace: key.namespace.parse().ok()?,
            entry: Arc::clone(entry),
            workloads: workloads.map(|(_, workload)| Arc::clone(workload)).collect(),
            routes: routes.get(id).into_iter().flatten().map(scoped).collect(),
            rule: rule(&objects.destination_rules, id, &key.namespace, root)
                .map(|(_, rule)| Arc::clone(rule)),
        }))
    };
    let of_id = |(id, entries): (&ServiceId, &Vec<_>)| {
        (id.clone(), entries.iter().filter_map(|entry| host(id, entry)).collect())
    };
    entries.iter().map(of_id).collect()
}

/// The VirtualServices of each host.
fn routes<'a>(
    all: &'a Table<VirtualService>,
    entries: &Entries<'_>,
) -> BTreeMap<ServiceId, Vec<(&'a ObjectKey, ServiceRoutes)>> {
    let mut routes: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (key, service) in all {
        let parents = service.routes.parents.iter().map(|parent| &parent.service);
        let mut parents =
            parents.filter(|parent| can_be_external(parent) && entries.contains_key(&parent.id)).peekable();
        if parents.peek().is_none() {
            continue;
        }
        let rules = Arc::new(with_delegates(key, service, all).into_owned());
        let of_resource = ServiceRoutes {
            clients: service.routes.clients.clone(),
            ..ServiceRoutes::new(RouteKind::VirtualService, key, rules)
        };
        for parent in parents {
            routes.entry(parent.id.clone()).or_default().push((key, of_resource.clone()));
        }
    }
    routes
}

/// The DestinationRule for a host: the oldest one in the namespace of its ServiceEntry or in `root`.
pub(super) fn rule<'a>(
    rules: &'a Table<DestinationRule>,
    host: &ServiceId,
    owner: &str,
    root: &RootNamespaces,
) -> Option<(&'a ObjectKey, &'a Arc<DestinationRule>)> {
    let applies = |(key, rule): &(&ObjectKey, &Arc<DestinationRule>)| {
        rule.service.id == *host
            && can_be_external(&rule.service)
            && (*key.namespace == *owner || root.contains(&key.namespace))
    };
    rules.iter().filter(applies).min_by_key(|(key, rule)| (&rule.created, *key))
}

/// Whether a resource can mean an external service.
pub(super) fn can_be_external(service: &ServiceRef) -> bool {
    service.domain.is_none_or(|domain| domain == Domain::External)
}

/// What sidecars may connect to.
pub(super) fn sidecars(objects: &LocalObjects, root: &RootNamespaces) -> Sidecars {
    let mut sidecars = Sidecars { root: root.clone(), ..Sidecars::default() };
    let mut resources: Vec<_> = objects.sidecars.iter().collect();
    resources.sort_by_key(|(key, sidecar)| (&sidecar.created, *key));
    for (key, sidecar) in resources {
        if let Ok(namespace) = key.namespace.parse() {
            sidecars.by_namespace.entry(namespace).or_default().push(sidecar.as_ref().clone());
        }
    }
    sidecars
}

/// The id of an external service, in requests to the agent. `None` if it is not a complete DNS name.
pub fn host_id(host: &str) -> Option<ServiceId> {
    Hostname::try_from(host.to_owned()).ok()?.id()
}

/// The host with this id.
pub fn host_name(id: &ServiceId) -> String {
    Domain::External.host(id)
}
