//! External services, with the resources that apply to them.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_objects::{LocalObjects, ObjectKey, ParentRef, StreamRoute};
use agent_policy::{
    ClientMatch, Clients, ClusterDomain, EntryPort, ExternalHost, Hostname, HttpRoutes, Order,
    Resolution, RouteKind, ServiceEntry, Sidecars, Source, StreamRule, TcpRule, WorkloadEntry,
    external_host,
};
use federation_model::{AppProtocol, ServiceId};

use super::admission::selected;
use super::hosts::{ImpliedHosts, RouteHosts};
use super::scope;
use super::scope::Attached;
use crate::MeshSettings;

/// The ServiceEntries of each host, the oldest first.
pub(crate) type Entries<'a> =
    BTreeMap<ServiceId, Vec<(&'a ObjectKey, &'a Hostname, &'a Arc<ServiceEntry>)>>;

pub(crate) fn entries(objects: &LocalObjects) -> Entries<'_> {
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

/// All hosts.
pub(crate) fn hosts(
    objects: &LocalObjects,
    virtual_services: &[Attached<'_>],
    route_hosts: &RouteHosts,
    settings: &MeshSettings,
) -> BTreeMap<ServiceId, Vec<Arc<ExternalHost>>> {
    let builder = HostBuilder {
        by_host: routes_by_host(virtual_services, settings),
        by_entry: routes_of_entries(objects),
        workloads: selected_workloads(objects),
        settings,
    };

    let mut hosts: BTreeMap<_, Vec<_>> = entries(objects)
        .into_iter()
        .map(|(id, entries)| {
            (
                id,
                entries
                    .iter()
                    .filter_map(|entry| builder.build("ServiceEntry", entry))
                    .collect(),
            )
        })
        .collect();

    for resource in virtual_services
        .iter()
        .filter(|resource| !resource.routes.rules.is_empty())
    {
        let Some(implied) = route_hosts.implied.get(resource.key) else {
            continue;
        };

        for (id, name, entry) in
            implied_entries(implied, &resource.routes.clients, &settings.cluster_domain)
        {
            hosts.entry(id).or_insert_with(|| {
                builder
                    .build(resource.kind.as_str(), &(resource.key, &name, &entry))
                    .into_iter()
                    .collect()
            });
        }
    }

    hosts
}

/// Joins the host of a ServiceEntry with its routes and WorkloadEntries.
struct HostBuilder<'a> {
    /// The VirtualServices for each host.
    by_host: BTreeMap<ServiceId, Vec<Attached<'a>>>,
    /// The routes whose parent is a ServiceEntry.
    by_entry: BTreeMap<ObjectKey, Vec<Attached<'a>>>,
    workloads: SelectedWorkloads<'a>,
    settings: &'a MeshSettings,
}

type SelectedWorkloads<'a> = BTreeMap<&'a ObjectKey, Arc<[Arc<WorkloadEntry>]>>;

impl HostBuilder<'_> {
    fn build(
        &self,
        kind: &'static str,
        &(key, host, entry): &(&ObjectKey, &Hostname, &Arc<ServiceEntry>),
    ) -> Option<Arc<ExternalHost>> {
        let settings = self.settings;
        let is_local = settings.is_local_entry(&key.namespace);
        let mut names = host.covering().filter(|name| {
            name == host || settings.semantics.routes().wildcards_cover_service_entries
        });
        let resources = names
            .find_map(|name| self.by_host.get(&name.id()?))
            .into_iter()
            .chain(self.by_entry.get(key));

        // The routes of other namespaces apply only to clients that do not get a local entry.
        let resources = resources
            .flatten()
            .filter(|resource| !is_local || resource.is_trusted(&key.namespace, settings));
        let resources: Vec<_> = resources.cloned().collect();

        Some(Arc::new(ExternalHost {
            source: Source::new(kind, key),
            host: host.clone(),
            namespace: key.namespace.parse().ok()?,
            entry: Arc::clone(entry),
            is_local,
            workloads: if entry.selector.is_empty() {
                Arc::default()
            } else {
                Arc::clone(self.workloads.get(key)?)
            },
            routes: scope::http(&resources, &key.namespace, settings),
            streams: scope::streams(&resources, &key.namespace, settings),
        }))
    }
}

fn routes_by_host<'a>(
    virtual_services: &[Attached<'a>],
    settings: &MeshSettings,
) -> BTreeMap<ServiceId, Vec<Attached<'a>>> {
    let mut by_host: BTreeMap<ServiceId, Vec<Attached<'_>>> = BTreeMap::new();
    for resource in virtual_services {
        for id in resource
            .routes
            .parents
            .iter()
            .filter_map(|parent| parent.service.external_id(&settings.cluster_domain))
        {
            by_host.entry(id).or_default().push(resource.clone());
        }
    }

    by_host
}

fn selected_workloads(objects: &LocalObjects) -> SelectedWorkloads<'_> {
    objects
        .service_entries
        .iter()
        .map(|(key, entry)| {
            let workloads = selected(&objects.workload_entries, key, entry, |workload| {
                &workload.labels
            });
            (key, workloads.into_iter().cloned().collect())
        })
        .collect()
}

/// A ServiceEntry without endpoints for each host.
fn implied_entries(
    ImpliedHosts { hosts, ports }: &ImpliedHosts,
    clients: &Clients,
    cluster_domain: &ClusterDomain,
) -> impl Iterator<Item = (ServiceId, Hostname, Arc<ServiceEntry>)> {
    hosts.iter().filter_map(move |service| {
        let host = Hostname::try_from(service.name(cluster_domain)).ok()?;
        let ports = ports.iter().map(|&number| EntryPort {
            number,
            target: number,
            name: String::new(),
            app: AppProtocol::Http,
            tls: false,
        });

        let entry = ServiceEntry {
            hosts: vec![host.clone()],
            ports: ports.collect(),
            resolution: Resolution::Static,
            clients: clients.clone(),
            ..ServiceEntry::default()
        };
        Some((service.id.clone(), host, entry.into()))
    })
}

/// The routes of the Gateway API, by the ServiceEntries that are their parents.
fn routes_of_entries(objects: &LocalObjects) -> BTreeMap<ObjectKey, Vec<Attached<'_>>> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let http = objects
        .http_routes
        .iter()
        .map(|(key, it)| (RouteKind::Http, key, &it.routes, &it.service_entries));
    let grpc = objects
        .grpc_routes
        .iter()
        .map(|(key, it)| (RouteKind::Grpc, key, &it.routes, &it.service_entries));

    for (kind, key, routes, parents) in http.chain(grpc) {
        for parent in parents {
            let routes = routes.clone().into();
            let ports = parent.port.map(|port| [port].into());
            all.entry(entry_key(key, parent))
                .or_default()
                .push(Attached {
                    key,
                    kind,
                    routes,
                    ports,
                    streams: Vec::new(),
                    wildcard: None,
                });
        }
    }

    let tls = objects
        .tls_routes
        .iter()
        .map(|(key, route)| ("TLSRoute", key, &route.0));

    for (kind, key, route) in tls.chain(
        objects
            .tcp_routes
            .iter()
            .map(|(key, route)| ("TCPRoute", key, &route.0)),
    ) {
        for parent in &route.service_entries {
            all.entry(entry_key(key, parent))
                .or_default()
                .push(stream_route(kind, key, route, parent));
        }
    }

    all
}

/// The ServiceEntry that a route names.
pub(crate) fn entry_key(route: &ObjectKey, parent: &ParentRef) -> ObjectKey {
    let namespace = parent
        .namespace
        .as_ref()
        .map_or(&*route.namespace, |other| other.as_str());
    ObjectKey {
        namespace: namespace.into(),
        name: parent.name.as_str().into(),
    }
}

fn stream_route<'a>(
    kind: &'static str,
    key: &'a ObjectKey,
    route: &StreamRoute,
    parent: &ParentRef,
) -> Attached<'a> {
    let to = route
        .to
        .iter()
        .filter_map(|(to, weight)| Some((to.clone()?, *weight)))
        .collect();

    let rule = TcpRule {
        ports: parent.port.into_iter().collect(),
        to,
        client: ClientMatch::default(),
    };

    let names = route
        .hostnames
        .iter()
        .cloned()
        .map(Some)
        .chain(route.hostnames.is_empty().then_some(None));

    let streams = names
        .map(|sni| StreamRule {
            source: Source::new(kind, key),
            clients: Clients::All,
            sni,
            rule: rule.clone(),
        })
        .collect();

    let parents = Vec::new();
    let rules = Vec::new();
    let created = route.created.clone();

    let routes = HttpRoutes {
        parents,
        clients: Clients::All,
        rules,
        order: Order::AsWritten,
        created,
    }
    .into();

    Attached {
        key,
        kind: RouteKind::Http,
        routes,
        ports: None,
        streams,
        wildcard: None,
    }
}

/// What sidecars may connect to.
pub(crate) fn sidecars(objects: &LocalObjects, settings: &MeshSettings) -> Sidecars {
    let mut sidecars = Sidecars {
        root: settings.root.clone(),
        semantics: settings.semantics,
        ..Sidecars::default()
    };

    let mut resources: Vec<_> = objects.sidecars.iter().collect();
    resources.sort_by_key(|(key, sidecar)| (&sidecar.created, *key));

    for (key, sidecar) in resources {
        if let Ok(namespace) = key.namespace.parse() {
            sidecars
                .by_namespace
                .entry(namespace)
                .or_default()
                .push((Source::new("Sidecar", key), sidecar.as_ref().clone()));
        }
    }

    sidecars
}

/// The id of an external service, in requests to the agent. `None` if it is not a complete DNS
/// name. A name with one label ends with a dot.
pub fn host_id(host: &str) -> Option<ServiceId> {
    if !host.contains('.') {
        return None;
    }
    Hostname::try_from(host.strip_suffix('.').unwrap_or(host).to_owned())
        .ok()?
        .id()
}

/// The host with this id.
pub fn host_name(id: &ServiceId) -> String {
    external_host(id)
}
