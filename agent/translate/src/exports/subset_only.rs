//! Finds the endpoints of exports to which the local routes send no ordinary request, such as a
//! canary with the weight 0 or behind a header.
//!
//! Most clients of other clusters do not follow these routes, and would reach all pods alike.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_exports::local::{LocalExport, LocalView};
use agent_ir::Workloads;
use agent_objects::{LocalObjects, ObjectKey};
use agent_policy::{
    Client, Clients, Destination, DestinationRules, Domain, HttpMatch, HttpRoutes, ServiceRef,
    TcpRule,
};
use federation_model::{AppProtocol, ServiceId};

use crate::MeshSettings;
use crate::cluster::MeshObjects;
use crate::routing::delegates::with_delegates;

/// A destination of a route for an exported service.
struct Target {
    /// The port of the exported service. `None` means all ports.
    port: Option<NonZeroU16>,
    is_http: bool,
    to: Destination,
    /// Whether it has a weight, in a rule that asks nothing of headers, the query or the client.
    is_ordinary: bool,
}

/// What decides about the pods behind a destination.
#[derive(Clone, Copy)]
pub(super) struct Cluster<'a> {
    pub(super) mesh: &'a MeshObjects,
    pub(super) workloads: &'a Workloads,
    pub(super) rules: &'a DestinationRules,
    pub(super) settings: &'a MeshSettings,
}

/// Sets [`LocalExport::subset_only`].
pub(super) fn mark(view: &mut LocalView, objects: &LocalObjects, cluster: Cluster<'_>) {
    for (id, targets) in targets_by_service(objects, cluster.settings) {
        let Some(own) = view.exports.get(&id) else {
            continue;
        };

        let ports: BTreeSet<NonZeroU16> = own.backends.iter().map(|it| it.port).collect();
        let mut subset_only = BTreeSet::new();
        for port in ports {
            let avoided = cluster.avoided_pods(own, port, &targets);
            let backends = own.backends.iter().filter(|it| it.port == port);
            let backends = backends.filter(|it| avoided.contains(&it.address.ip()));
            subset_only.extend(backends.map(|it| (port, it.address)));
        }

        if !subset_only.is_empty()
            && let Some(own) = view.exports.get_mut(&id)
        {
            Arc::make_mut(own).subset_only = subset_only;
        }
    }
}

impl Cluster<'_> {
    /// A route that leads only to the pods of other Services says nothing about these pods.
    fn avoided_pods(self, own: &LocalExport, port: NonZeroU16, all: &[Target]) -> BTreeSet<IpAddr> {
        let mut ports = own.export.ports.iter();
        let is_tcp =
            ports.any(|it| it.port == port && it.application_protocol() == AppProtocol::Tcp);
        let targets = all.iter().filter(|target| {
            target.port.is_none_or(|it| it == port) && !(target.is_http && is_tcp)
        });

        let pods = own.backends.iter().filter(|it| it.port == port);
        let pods: BTreeSet<IpAddr> = pods.map(|it| it.address.ip()).collect();
        let mut reached = BTreeSet::new();
        let mut named = BTreeSet::new();
        let mut has_ordinary_rule = false;
        for target in targets {
            let selected = self.select(&own.source, &pods, &target.to);
            if target.is_ordinary {
                has_ordinary_rule = true;
                reached.extend(selected);
            } else {
                named.extend(selected);
            }
        }

        if !has_ordinary_rule {
            BTreeSet::new()
        } else if reached.is_empty() {
            named
        } else {
            &pods - &reached
        }
    }

    /// The `pods` of the Service `own` that a destination includes.
    fn select(
        self,
        own: &ServiceId,
        pods: &BTreeSet<IpAddr>,
        to: &Destination,
    ) -> BTreeSet<IpAddr> {
        let id = &to.service.id;
        let mut selected = if id == own {
            pods.clone()
        } else {
            pods & &self.addresses_of(id)
        };

        if let Some(name) = &to.subset {
            let domain = to.service.domain.unwrap_or(Domain::Cluster);
            let host = domain.host(id, &self.settings.cluster_domain);
            let entry = self.rules.select(&host, &id.namespace, Client::UNKNOWN);

            // An undefined subset is an error of the route, which must not stop other clusters.
            if let Some(subset) = entry.and_then(|entry| entry.rule.subsets.get(name)) {
                selected.retain(|address| {
                    let pod = self.workloads.at(*address);
                    pod.is_some_and(|pod| subset.selects(&pod.labels))
                });
            }
        }
        selected
    }

    fn addresses_of(self, id: &ServiceId) -> BTreeSet<IpAddr> {
        let ports = self.mesh.services.get(id).into_iter();
        let ports = ports.flat_map(|service| &service.ports);
        let endpoints = ports.flat_map(|port| port.endpoints.iter().chain(&port.unready));
        endpoints.map(|endpoint| endpoint.ip()).collect()
    }
}

/// The destinations of the routes that apply to all local clients.
fn targets_by_service(
    objects: &LocalObjects,
    settings: &MeshSettings,
) -> BTreeMap<ServiceId, Vec<Target>> {
    let mut targets: BTreeMap<ServiceId, Vec<Target>> = BTreeMap::new();
    let mut add = |key: &ObjectKey, routes: &HttpRoutes, tcp: &[TcpRule]| {
        for parent in &routes.parents {
            let id = &parent.service.id;
            let is_for_all = routes.clients == Clients::All
                && (*key.namespace == *id.namespace.as_str()
                    || settings.root.contains(&key.namespace));

            if is_for_all && parent.service.domain != Some(Domain::External) {
                let of_service = targets.entry(id.clone()).or_default();
                of_service.extend(http_targets(routes, parent.port));
                of_service.extend(tcp.iter().flat_map(tcp_targets));
            }
        }
    };

    for (key, service) in &objects.virtual_services {
        let routes = with_delegates(key, service, &objects.virtual_services);
        add(key, &routes, &service.tcp);
    }
    for (key, route) in &objects.http_routes {
        add(key, &route.routes, &[]);
    }
    for (key, route) in &objects.grpc_routes {
        add(key, &route.routes, &[]);
    }
    targets
}

fn http_targets(routes: &HttpRoutes, parent_port: Option<NonZeroU16>) -> Vec<Target> {
    let all_requests = [HttpMatch::default()];

    let mut targets = Vec::new();
    for rule in &routes.rules {
        let Some(forward) = rule.action.as_forward() else {
            continue;
        };
        let matches = if rule.matches.is_empty() {
            &all_requests
        } else {
            rule.matches.as_slice()
        };

        for matching in matches {
            let port = parent_port.or_else(|| matching.port.and_then(NonZeroU16::new));
            let mut add = |to: Destination, has_weight: bool| {
                targets.push(Target {
                    port,
                    is_http: true,
                    to,
                    is_ordinary: has_weight && is_ordinary(matching),
                });
            };

            for weighted in &forward.to {
                if let Some(to) = &weighted.to {
                    add(to.clone(), weighted.weight > 0);
                }
            }
            // Such a rule forwards to the service that the client has called.
            if forward.to.is_empty() {
                for parent in &routes.parents {
                    add(whole_service(parent.service.clone()), true);
                }
            }
        }
    }
    targets
}

fn tcp_targets(rule: &TcpRule) -> Vec<Target> {
    let mut ports: Vec<_> = rule.ports.iter().copied().map(Some).collect();
    if ports.is_empty() {
        ports.push(None);
    }

    let mut targets = Vec::new();
    for port in ports {
        targets.extend(rule.to.iter().map(|(to, weight)| Target {
            port,
            is_http: false,
            to: to.clone(),
            is_ordinary: *weight > 0 && rule.client.is_any(),
        }));
    }
    targets
}

fn is_ordinary(matching: &HttpMatch) -> bool {
    matching.headers.is_empty()
        && matching.query.is_empty()
        && matching.client_namespace.is_none()
        && matching.client_labels.is_empty()
}

fn whole_service(service: ServiceRef) -> Destination {
    Destination {
        service,
        port: None,
        subset: None,
        route_namespace: None,
    }
}
