//! Adds shared routes to the resources of a cluster. A local rule wins.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_objects::{Document, Kind, LocalObjects, ObjectKey};
use agent_policy::{DestinationRule, Domain, HttpRoutes, Parent, RuleHost, ServiceRef, Subset};
use federation_model::ServiceId;
use federation_model::export::SharedRoute;
use serde_json::{Value, json};

use super::adopt::Offers;
use super::{Resource, resources};
use crate::MeshSettings;
use crate::routing::domains;
use crate::routing::import_services::attach_to_imports;

/// Adopted resources count as the youngest, so they lose each tie, and a quota drops them first.
const CREATED: &str = "9999-01-01T00:00:00Z";

/// The local resources with the adopted ones. `failed_over` are the services whose `cluster.local`
/// name follows them too.
pub(super) fn merge(
    local: &LocalObjects,
    offers: &Offers,
    failed_over: &BTreeSet<ServiceId>,
    settings: &MeshSettings,
) -> LocalObjects {
    let mut merged = local.clone();
    attach_to_imports(&mut merged, &settings.cluster_domain);
    let claims = LocalClaims::new(&merged, settings);

    for (id, offer) in offers {
        let mut domains = vec![Domain::Clusterset];
        if failed_over.contains(id) {
            domains.push(Domain::Cluster);
        }
        domains.retain(|domain| !claims.routes.contains(&(*domain, id.clone())));

        for shared in &offer.routes {
            // No resource of a user has a name with spaces.
            let key = ObjectKey {
                namespace: id.namespace.as_str().into(),
                name: format!("{} of {} for {}", shared.name, offer.cluster, id.name).into(),
            };

            match decode(id, shared) {
                Some(Resource::DestinationRule(rule)) => {
                    add_subsets(&mut merged, id, &rule);
                    if !claims.rules.contains(&(Domain::Clusterset, id.clone())) {
                        merged.destination_rules.insert(key, for_import(id, rule));
                    }
                }
                Some(route) if !domains.is_empty() => {
                    add_route(&mut merged, key, route, id, &domains)
                }
                _ => {}
            }
        }
    }

    merged
}

/// The services for which a local resource has rules that apply to all clients.
#[derive(Default)]
struct LocalClaims {
    routes: BTreeSet<(Domain, ServiceId)>,
    rules: BTreeSet<(Domain, ServiceId)>,
}

impl LocalClaims {
    fn new(objects: &LocalObjects, settings: &MeshSettings) -> Self {
        let mut claims = Self::default();

        for (key, resource) in resources(objects) {
            let claimed = match &resource {
                Resource::DestinationRule(rule) if rule.selector.is_empty() => &mut claims.rules,
                Resource::DestinationRule(_) => continue,
                _ => &mut claims.routes,
            };

            for host in resource.hosts() {
                let is_owner = *key.namespace == *host.id.namespace.as_str();
                if is_owner || settings.root.contains(&key.namespace) {
                    claimed.extend(domains(host).map(|domain| (domain, host.id.clone())));
                }
            }
        }

        claims
    }
}

/// `None` if the resource is invalid, is for another service, or exceeds the limits.
fn decode(id: &ServiceId, shared: &SharedRoute) -> Option<Resource> {
    fn typed<K: Kind>(document: &Document<'_>) -> Option<Arc<K>> {
        agent_objects::decode(document).ok().map(Arc::new)
    }

    let spec: Value = serde_json::from_str(&shared.spec).ok()?;
    let metadata =
        json!({ "namespace": id.namespace, "name": shared.name, "creationTimestamp": CREATED });
    let object = json!({ "metadata": metadata, "spec": spec });
    let document = Document::from_value(&object).ok()?;

    let resource = match shared.kind.as_str() {
        "HTTPRoute" => Resource::Http(typed(&document)?),
        "GRPCRoute" => Resource::Grpc(typed(&document)?),
        "VirtualService" => Resource::VirtualService(typed(&document)?),
        "DestinationRule" => Resource::DestinationRule(typed(&document)?),
        _ => return None,
    };

    resource.check_limits(&id.namespace).ok()?;
    let is_for_service = resource.hosts().iter().any(|host| host.id == *id);
    is_for_service.then_some(resource)
}

/// Keeps only the HTTP rules for the service: nothing for gateways, other hosts or connections.
fn add_route(
    objects: &mut LocalObjects,
    key: ObjectKey,
    resource: Resource,
    id: &ServiceId,
    domains: &[Domain],
) {
    match resource {
        Resource::Http(mut shared) => {
            let route = Arc::make_mut(&mut shared);
            attach(&mut route.routes, id, domains);
            route.gateways.clear();
            route.service_entries.clear();
            objects.http_routes.insert(key, shared);
        }
        Resource::Grpc(mut shared) => {
            let route = Arc::make_mut(&mut shared);
            attach(&mut route.routes, id, domains);
            route.gateways.clear();
            route.service_entries.clear();
            objects.grpc_routes.insert(key, shared);
        }
        Resource::VirtualService(mut shared) => {
            let service = Arc::make_mut(&mut shared);
            attach(&mut service.routes, id, domains);
            service.for_gateways = None;
            service.tcp.clear();
            service.tls.clear();
            objects.virtual_services.insert(key, shared);
        }
        Resource::DestinationRule(_) => {}
    }
}

/// The exporter means its own Services, which are imports here.
fn attach(routes: &mut HttpRoutes, id: &ServiceId, domains: &[Domain]) {
    let own = routes.parents.iter().filter(|it| it.service.id == *id);
    let ports: BTreeSet<_> = own.map(|parent| parent.port).collect();

    routes.parents.clear();
    for domain in domains {
        routes.parents.extend(ports.iter().map(|port| Parent {
            service: ServiceRef {
                id: id.clone(),
                domain: Some(*domain),
            },
            port: *port,
        }));
    }

    for rule in &mut routes.rules {
        for to in rule.action.destinations_mut() {
            to.service.domain = Some(Domain::Clusterset);
        }
    }
}

fn for_import(id: &ServiceId, mut rule: Arc<DestinationRule>) -> Arc<DestinationRule> {
    Arc::make_mut(&mut rule).host = RuleHost::Service(ServiceRef {
        id: id.clone(),
        domain: Some(Domain::Clusterset),
    });
    rule
}

/// A client follows one DestinationRule. A local one keeps its settings, but must have the subsets
/// that the shared routes name.
fn add_subsets(objects: &mut LocalObjects, id: &ServiceId, shared: &DestinationRule) {
    let is_for_import = |rule: &DestinationRule| {
        matches!(&rule.host, RuleHost::Service(host)
            if host.id == *id && domains(host).any(|it| it == Domain::Clusterset))
    };

    let local = objects.destination_rules.clone();
    for (key, rule) in local.iter().filter(|(_, rule)| is_for_import(rule)) {
        let mut rule = DestinationRule::clone(rule);
        for (name, subset) in &shared.subsets {
            rule.subsets.entry(name.clone()).or_insert_with(|| Subset {
                labels: subset.labels.clone(),
                ..Subset::default()
            });
        }
        objects
            .destination_rules
            .insert(key.clone(), Arc::new(rule));
    }
}
