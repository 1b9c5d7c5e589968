//! Validation errors in mesh resources that only other objects or other rules show. The resources
//! apply nevertheless.
//!
//! Reading order: [`inventory`] → [`route_resource`] (VirtualServices, HTTPRoutes and GRPCRoutes) →
//! [`parents`] → [`hidden_rules`] → [`destination_rule`] → [`external_hosts`] → [`gateways`];
//! [`access`] → [`undeclared_protocol`], [`datagrams`]; [`telemetry`]; [`rate_limits`]; [`without_proxies`].
//! [`clusterset`] checks FailoverPolicies and TrafficOverrides, and [`unapplied`] what only
//! manifests show.

mod access;
mod ambient;
mod authorizers;
mod blocked_failovers;
pub mod clusterset;
mod datagrams;
mod destination_rule;
mod envoy_filter;
mod external_hosts;
mod gateways;
mod hidden_rules;
mod inventory;
mod parents;
mod rate_limits;
mod root_namespace;
mod route_resource;
mod telemetry;
#[cfg(test)]
mod tests;
pub mod unapplied;
mod undeclared_protocol;
mod without_proxies;

use std::fmt::Display;

use agent_ir::CatalogEntry;
use agent_objects::source_state::{Problem, Reason, Severity};
use agent_objects::{
    FieldPath, GrpcRoute, HttpRoute, IstioGateway, Kind, LocalObjects, ObjectKey, Resource,
    VirtualService,
};
use agent_policy::envoy_filter::EnvoyFilter;
use agent_policy::telemetry::Telemetry;
use agent_policy::{
    DestinationRule, DestinationRules, Domain, RootNamespaces, RuleEntry, ServiceEntry, ServiceRef,
    external_host,
};
use federation_model::Namespace;
use k8s_openapi::api::core::v1::Service;

use super::routing::{destination_rules, domains, routing_resources};
use crate::MeshSettings;
use crate::cluster::endpoints::ignored_endpoints_message;
use crate::ingress::istio::servers;
use crate::routing::service_entries;

pub(crate) use self::hidden_rules::{includes_path, includes_text};
pub use inventory::{Inventory, PodInventory};

/// Checks the resources of a cluster again when they or the services change.
#[derive(Debug)]
pub struct Analyzer {
    settings: MeshSettings,
    /// Only the mesh resources.
    objects: LocalObjects,
    inventory: Inventory,
}

impl Analyzer {
    /// Without resources.
    pub fn new(settings: MeshSettings) -> Self {
        Self {
            settings,
            objects: LocalObjects::default(),
            inventory: Inventory::default(),
        }
    }

    /// The findings; `None` if nothing changed that they depend on.
    pub fn update(&mut self, objects: &LocalObjects, inventory: Inventory) -> Option<Vec<Problem>> {
        let mut resources = LocalObjects {
            gateways: objects.gateways.clone(),
            istio_gateways: objects.istio_gateways.clone(),
            authorization_policies: objects.authorization_policies.clone(),
            request_authentications: objects.request_authentications.clone(),
            rate_limit_policies: objects.rate_limit_policies.clone(),
            peer_authentications: objects.peer_authentications.clone(),
            envoy_filters: objects.envoy_filters.clone(),
            telemetries: objects.telemetries.clone(),
            ..routing_resources(objects)
        };

        if !resources.authorization_policies.is_empty() {
            resources.services = objects.services.clone();
            resources.exports = objects.exports.clone();
        }

        if self.inventory == inventory && self.objects == resources {
            return None;
        }

        self.objects = resources.clone();
        self.inventory = inventory;

        // Other controllers support more. The status of a route has the validation errors for the
        // agent's own Gateways.
        resources.http_routes.retain(|_, route| {
            !(route.routes.parents.is_empty() && route.service_entries.is_empty())
        });
        resources.grpc_routes.retain(|_, route| {
            !(route.routes.parents.is_empty() && route.service_entries.is_empty())
        });

        Some(check(&resources, &self.inventory, &self.settings))
    }
}

/// Checks all resources. Each problem has a resource and a field, and is an error if requests fail.
pub fn check(
    objects: &LocalObjects,
    inventory: &Inventory,
    settings: &MeshSettings,
) -> Vec<Problem> {
    let mut resolved = objects.clone();
    inventory.aliases.resolve(&mut resolved, settings);
    crate::routing::import_services::attach_to_imports(&mut resolved, &settings.cluster_domain);

    let objects = &resolved;
    let entries = service_entries::entries(objects);
    let root = &settings.root;
    let rules = destination_rules(&objects.destination_rules, settings);
    let mut findings = Vec::new();

    let mut check = |kind, key: &ObjectKey, check: &dyn Fn(&mut Checker<'_>)| {
        let mut checker = Checker {
            kind,
            key,
            objects,
            root,
            settings,
            inventory,
            rules: &rules,
            entries: &entries,
            findings: Vec::new(),
        };

        check(&mut checker);
        findings.append(&mut checker.findings);
    };

    for (id, first) in &inventory.ignored_endpoints {
        check(&Service::RESOURCE, &ObjectKey::from(id), &|checker| {
            checker.warn(
                Reason::AddressInUse,
                FieldPath::of(&["endpoints"]),
                ignored_endpoints_message(*first),
            );
        });
    }

    // The other resources have no effect then, and can belong to another mesh.
    if !settings.has_proxies() {
        without_proxies::check(objects, root, inventory, &mut check);
        return findings;
    }

    check_each_kind(objects, &mut check);
    undeclared_protocol::check(objects, inventory, &mut check);
    datagrams::check(&inventory.open_udp_ports, &mut check);
    blocked_failovers::check(&inventory.blocked_failovers, &mut check);
    rate_limits::check(objects, &mut check);
    access::check(objects, root, check);
    findings.extend(ambient::unknown_waypoints(objects, inventory));
    findings.extend(
        servers::by_selector(&objects.istio_gateways, settings)
            .filter_map(|server| server.finding()),
    );
    findings.extend(root_namespace::check(objects, settings));
    findings.extend_from_slice(&inventory.left_out);
    findings
}

/// Runs the checks of routing resources, EnvoyFilters and Telemetries.
fn check_each_kind(
    objects: &LocalObjects,
    check: &mut impl FnMut(&'static Resource, &ObjectKey, &dyn Fn(&mut Checker<'_>)),
) {
    for (key, service) in &objects.virtual_services {
        check(&VirtualService::RESOURCE, key, &|checker| {
            checker.virtual_service(service, false);
            checker.streams(service);
            checker.for_gateways(service);
            checker.other_virtual_service(service);
        });
    }

    for (key, route) in &objects.http_routes {
        check(&HttpRoute::RESOURCE, key, &|checker| {
            checker.route(&route.routes, &route.service_entries)
        });
    }

    for (key, route) in &objects.grpc_routes {
        check(&GrpcRoute::RESOURCE, key, &|checker| {
            checker.route(&route.routes, &route.service_entries)
        });
    }

    for (key, rule) in &objects.destination_rules {
        check(&DestinationRule::RESOURCE, key, &|checker| {
            checker.destination_rule(rule)
        });
    }

    for (key, gateway) in &objects.istio_gateways {
        check(&IstioGateway::RESOURCE, key, &|checker| {
            checker.istio_gateway(gateway)
        });
    }

    for (key, entry) in &objects.service_entries {
        check(&ServiceEntry::RESOURCE, key, &|checker| {
            checker.service_entry(entry)
        });
    }

    for (key, filter) in &objects.envoy_filters {
        check(&EnvoyFilter::RESOURCE, key, &|checker| {
            checker.envoy_filter(filter)
        });
    }

    for (key, telemetry) in &objects.telemetries {
        check(&Telemetry::RESOURCE, key, &|checker| {
            checker.telemetry(telemetry)
        });
    }
}

/// Checks the resources in files. The cluster can have other services.
pub fn check_files(objects: &LocalObjects, settings: &MeshSettings) -> Vec<Problem> {
    let inventory = Inventory::without_federation(objects, None, settings);
    let mut findings = check(objects, &inventory, settings);
    findings.extend(unapplied::check(objects, None));
    findings
}

/// Checks one resource.
struct Checker<'a> {
    kind: &'static Resource,
    key: &'a ObjectKey,
    objects: &'a LocalObjects,
    root: &'a RootNamespaces,
    inventory: &'a Inventory,
    settings: &'a MeshSettings,
    rules: &'a DestinationRules,
    entries: &'a service_entries::Entries<'a>,
    findings: Vec<Problem>,
}

impl<'a> Checker<'a> {
    fn add(&mut self, severity: Severity, reason: Reason, field: FieldPath, message: String) {
        let kind = self.kind;
        let key = self.key.clone();
        let finding = Problem::in_field(severity, reason, kind, key, field, message);

        // A rule can apply to sidecars and to several gateways.
        if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    fn warn(&mut self, reason: Reason, field: FieldPath, message: impl Into<String>) {
        self.add(Severity::Warning, reason, field, message.into());
    }

    /// The services that the resource can mean: one in each domain. `None` if those of the domain
    /// are unknown.
    fn find(&self, service: &ServiceRef) -> Option<Vec<&'a CatalogEntry>> {
        let is_known = self.inventory.is_complete() || service.domain != Some(Domain::Clusterset);
        if is_known {
            Some(self.entries(service).map(|(_, entry)| entry).collect())
        } else {
            None
        }
    }

    fn entries(&self, service: &ServiceRef) -> impl Iterator<Item = (Domain, &'a CatalogEntry)> {
        let ids = domains(service)
            .map(|domain| (domain, service.id.clone()))
            .chain(
                service
                    .external_id(&self.settings.cluster_domain)
                    .map(|id| (Domain::External, id)),
            );
        ids.filter_map(|(domain, id)| Some((domain, self.inventory.catalog.get(domain, &id)?)))
    }

    /// Reports a missing service, but only once for each resource. It is a warning if others than
    /// the known ones may exist.
    fn add_unknown_service(&mut self, severity: Severity, field: FieldPath, service: &ServiceRef) {
        let severity = if self.inventory.is_complete() {
            severity
        } else {
            Severity::Warning
        };

        let message = match service.domain {
            Some(Domain::External) => {
                format!(
                    "there is no known ServiceEntry with the host {}; create it or correct the name",
                    external_host(&service.id)
                )
            }
            _ => format!(
                "there is no known Service {} with a cluster IP and a TCP port; create it or correct the name",
                service.id
            ),
        };

        let is_known = |finding: &Problem| {
            finding.message == message
                && (finding.severity == severity || severity == Severity::Warning)
        };

        if !self.findings.iter().any(is_known) {
            self.add(severity, Reason::UnknownService, field, message);
        }
    }

    /// The complete names of a service, each with the namespace of its Service or ServiceEntry.
    fn owners(&self, service: &ServiceRef) -> Vec<(String, Namespace)> {
        let entries = service
            .external_id(&self.settings.cluster_domain)
            .and_then(|id| self.entries.get(&id))
            .into_iter()
            .flatten();

        let external: Vec<_> = entries
            .filter_map(|(key, host, _)| Some((host.to_string(), key.namespace.parse().ok()?)))
            .collect();
        let local = domains(service).map(|domain| {
            (
                domain.host(&service.id, &self.settings.cluster_domain),
                service.id.namespace.clone(),
            )
        });

        if external.is_empty() {
            local.collect()
        } else {
            external
        }
    }

    /// The DestinationRules that clients of the service can follow.
    fn rules_of(&self, service: &ServiceRef) -> Vec<&'a RuleEntry> {
        self.owners(service)
            .iter()
            .flat_map(|(host, owner)| self.rules.usable(host, owner))
            .collect()
    }
}

/// For messages: `Service shop/web`, or `host api.example.com`.
fn name_of(service: &ServiceRef) -> String {
    match service.domain {
        Some(Domain::External) => format!("host {}", external_host(&service.id)),
        _ => format!("Service {}", service.id),
    }
}

/// For messages: `80, 443`, or `none`.
fn list<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    const MAX: usize = 10;

    let mut items: Vec<String> = items
        .into_iter()
        .take(MAX + 1)
        .map(|item| item.to_string())
        .collect();

    if let Some(last) = items.get_mut(MAX) {
        "…".clone_into(last);
    }

    if items.is_empty() {
        "none".to_owned()
    } else {
        items.join(", ")
    }
}
