//! Checks of the services and ports that HTTP routes attach to.

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use agent_ir::CatalogEntry;
use agent_objects::source_state::{Reason, Severity};
use agent_objects::{FieldPath, Kind, VirtualService};
use agent_policy::{Domain, HttpRoutes, Parent, ServiceRef};
use federation_model::AppProtocol;

use super::{Checker, list, name_of};

impl<'a> Checker<'a> {
    /// With Istio's semantics, sidecars follow only one VirtualService for each host.
    pub(super) fn other_virtual_service(&mut self, VirtualService { routes, .. }: &VirtualService) {
        if !self.settings.semantics.routes().follows_one_virtual_service || routes.rules.is_empty()
        {
            return;
        }

        let cluster_domain = &self.settings.cluster_domain;
        let overlaps = |other: &Parent| {
            routes.parents.iter().any(|own| {
                own.service.id == other.service.id
                    && own
                        .service
                        .hosts(cluster_domain)
                        .any(|host| other.service.hosts(cluster_domain).any(|it| it == host))
            })
        };

        let older = self
            .objects
            .virtual_services
            .iter()
            .map(|(key, other)| (key, &other.routes))
            .find(|(key, other)| {
                key.namespace == self.key.namespace
                    && (&other.created, *key) < (&routes.created, self.key)
                    && other.clients == routes.clients
                    && !other.rules.is_empty()
                    && other.parents.iter().any(overlaps)
            });

        if let Some((key, _)) = older {
            let message = format!(
                "sidecars follow only the older VirtualService {key} for the same host: merge them"
            );
            self.warn(Reason::SameHost, FieldPath::of(&["spec", "hosts"]), message);
        }
    }

    /// A service whose requests follow the rules.
    pub(super) fn parent(
        &mut self,
        field: &FieldPath,
        Parent { service, port }: &Parent,
        has_http: bool,
    ) {
        let Some(found) = self.find(service) else {
            return;
        };
        if found.is_empty() {
            return self.parent_without_ports(field, service);
        }

        if let Some(port) = port.filter(|port| !has_port(&found, *port)) {
            let message = format!(
                "{} has no TCP port {port}; it has {}",
                name_of(service),
                ports(&found)
            );
            return self.warn(Reason::UnknownPort, field.clone(), message);
        }

        let all = found.iter().flat_map(|service| &service.tcp);
        let mut concerned = all
            .filter(|(number, _)| port.is_none_or(|port| port == **number))
            .peekable();

        if has_http
            && concerned.peek().is_some()
            && concerned.all(|(_, app)| *app == AppProtocol::Tcp)
        {
            let message = format!(
                "the rules have no effect, because {} declares its port as TCP: set {} to http, http2 or grpc",
                name_of(service),
                if service.domain == Some(Domain::External) {
                    "protocol"
                } else {
                    "appProtocol"
                },
            );

            self.warn(Reason::NotHttp, field.clone(), message);
        }
    }

    /// The resource that is being checked, if it is a VirtualService.
    pub(super) fn own_virtual_service(&self) -> Option<&'a VirtualService> {
        if *self.kind != VirtualService::RESOURCE {
            return None;
        }
        self.objects
            .virtual_services
            .get(self.key)
            .map(AsRef::as_ref)
    }

    /// A host that is not in the catalog: an alias, a wildcard of Services, a host for gateways, or
    /// an error.
    fn parent_without_ports(&mut self, field: &FieldPath, service: &ServiceRef) {
        let own = self.own_virtual_service();
        let inventory = self.inventory;
        if let Some(alias) = inventory.aliases.get(service) {
            if own.is_none() || alias.service().is_none() {
                let message = format!(
                    "sidecars follow the routes of the ExternalName Service {} only in a VirtualService, and only if its target is a \
                     Service: name the target",
                    service.id
                );
                self.warn(Reason::UnsupportedBackend, field.clone(), message);
            }

            return;
        }

        let is_external = |host: &ServiceRef| host.domain == Some(Domain::External);
        let is_for_gateways = is_external(service)
            && own.is_some_and(|own| {
                own.for_gateways.is_some()
                    && !own.routes.parents.iter().all(|it| is_external(&it.service))
            });

        if !is_for_gateways
            && service
                .service_wildcard(&self.settings.cluster_domain)
                .is_none()
        {
            self.add_unknown_service(Severity::Warning, field.clone(), service);
        }
    }

    /// The TCP and TLS routes of a Service replace its endpoints, so they cannot lead to the host
    /// of a ServiceEntry.
    pub(super) fn streams(&mut self, service: &VirtualService) {
        let is_service = |parent: &Parent| {
            self.entries(&parent.service)
                .any(|(domain, _)| domain != Domain::External)
                || parent
                    .service
                    .service_wildcard(&self.settings.cluster_domain)
                    .is_some()
        };
        if !service.routes.parents.iter().any(is_service) {
            return;
        }

        let tcp = service.tcp.iter().map(|rule| ("tcp", &rule.to));
        for (field, to) in tcp.chain(service.tls.iter().map(|rule| ("tls", &rule.to))) {
            for (to, _) in to
                .iter()
                .filter(|(to, _)| to.service.domain == Some(Domain::External))
            {
                let message = format!(
                    "sidecars send no connections for a Service to the host {}: use a Service",
                    to.service.name(&self.settings.cluster_domain)
                );

                self.warn(
                    Reason::UnsupportedBackend,
                    FieldPath::of(&["spec", field]),
                    message,
                );
            }
        }
    }

    /// A common error is the port of the pod instead of that of the Service.
    pub(super) fn ports_of_matches(
        &mut self,
        routes: &HttpRoutes,
        field: impl Fn(usize) -> FieldPath,
    ) {
        let services: Option<Vec<_>> = routes
            .parents
            .iter()
            .map(|parent| self.find(&parent.service))
            .collect();

        let is_known = |services: &Vec<Vec<_>>| {
            !services.is_empty() && services.iter().all(|found| !found.is_empty())
        };
        let Some(services) = services.filter(is_known) else {
            return;
        };

        let services = services.concat();

        for (index, rule) in routes.rules.iter().enumerate() {
            let named = rule
                .matches
                .iter()
                .filter_map(|condition| NonZeroU16::new(condition.port?));

            for port in named
                .collect::<BTreeSet<_>>()
                .into_iter()
                .filter(|port| !has_port(&services, *port))
            {
                let message = format!(
                    "no host has the TCP port {port}; their Services have {}",
                    ports(&services)
                );
                self.warn(Reason::UnknownPort, field(index).key("match"), message);
            }
        }
    }
}

fn has_port(services: &[&CatalogEntry], port: NonZeroU16) -> bool {
    services
        .iter()
        .any(|service| service.tcp.is_empty() || service.tcp.contains_key(&port))
}

fn ports(services: &[&CatalogEntry]) -> String {
    list(
        services
            .iter()
            .flat_map(|service| service.tcp.keys())
            .collect::<BTreeSet<_>>(),
    )
}
