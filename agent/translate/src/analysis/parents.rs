//! Checks of the services and ports that HTTP routes attach to.

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use agent_ir::CatalogEntry;
use agent_objects::source_state::{Reason, Severity};
use agent_objects::{FieldPath, VirtualService};
use agent_policy::{Domain, HttpRoutes, Parent};
use federation_model::AppProtocol;

use super::{Checker, list, name_of};

impl Checker<'_> {
    /// With Istio's semantics, sidecars follow only one VirtualService for each host.
    pub(super) fn other_virtual_service(&mut self, VirtualService { routes, .. }: &VirtualService) {
        if !self.settings.semantics.is_istio() || routes.rules.is_empty() {
            return;
        }
        let overlaps = |other: &Parent| {
            routes.parents.iter().any(|own| {
                own.service.id == other.service.id
                    && own.service.hosts().any(|host| other.service.hosts().any(|it| it == host))
            })
        };
        let older = self.objects.virtual_services.iter().map(|(key, other)| (key, &other.routes)).find(
            |(key, other)| {
                key.namespace == self.key.namespace
                    && (&other.created, *key) < (&routes.created, self.key)
                    && other.clients == routes.clients
                    && !other.rules.is_empty()
                    && other.parents.iter().any(overlaps)
            },
        );
        if let Some((key, _)) = older {
            let message =
                format!("sidecars follow only the older VirtualService {key} for the same host: merge them");
            self.warn(Reason::SameHost, FieldPath::of(&["spec", "hosts"]), message);
        }
    }

    /// A service whose requests follow the rules.
    pub(super) fn parent(&mut self, field: &FieldPath, Parent { service, port }: &Parent, has_http: bool) {
        let Some(found) = self.find(service) else { return };
        if found.is_empty() {
            return self.add_unknown_service(Severity::Warning, field.clone(), service);
        }
        if let Some(port) = port.filter(|port| !has_port(&found, *port)) {
            let message = format!("{} has no TCP port {port}; it has {}", name_of(service), ports(&found));
            return self.warn(Reason::UnknownPort, field.clone(), message);
        }
        let all = found.iter().flat_map(|service| &service.tcp);
        let mut concerned = all.filter(|(number, _)| port.is_none_or(|port| port == **number)).peekable();
        if has_http && concerned.peek().is_some() && concerned.all(|(_, app)| *app == AppProtocol::Tcp) {
            let message = format!(
                "the rules have no effect, because {} declares its port as TCP: set {} to http, http2 or grpc",
                name_of(service),
                if service.domain == Some(Domain::External) { "protocol" } else { "appProtocol" },
            );
            self.warn(Reason::NotHttp, field.clone(), message);
        }
    }

    /// A common error is the port of the pod instead of that of the Service.
    pub(super) fn ports_of_matches(&mut self, routes: &HttpRoutes, field: impl Fn(usize) -> FieldPath) {
        let services: Option<Vec<_>> =
            routes.parents.iter().map(|parent| self.find(&parent.service)).collect();
        let is_known =
            |services: &Vec<Vec<_>>| !services.is_empty() && services.iter().all(|found| !found.is_empty());
        let Some(services) = services.filter(is_known) else { return };
        let services = services.concat();
        for (index, rule) in routes.rules.iter().enumerate() {
            let named = rule.matches.iter().filter_map(|condition| NonZeroU16::new(condition.port?));
            for port in named.collect::<BTreeSet<_>>().into_iter().filter(|port| !has_port(&services, *port))
            {
                let message =
                    format!("no host has the TCP port {port}; their Services have {}", ports(&services));
                self.warn(Reason::UnknownPort, field(index).key("match"), message);
            }
        }
    }
}

fn has_port(services: &[&CatalogEntry], port: NonZeroU16) -> bool {
    services.iter().any(|service| service.tcp.is_empty() || service.tcp.contains_key(&port))
}

fn ports(services: &[&CatalogEntry]) -> String {
    list(services.iter().flat_map(|service| service.tcp.keys()).collect::<BTreeSet<_>>())
}
