//! Checks of the services and ports that HTTP routes attach to.

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use agent_ir::CatalogEntry;
use agent_objects::FieldPath;
use agent_policy::{Domain, HttpRoutes, Parent};
use federation_model::data_plane::AppProtocol;

use super::{Checker, list, name_of};
use crate::source_state::{Reason, Severity};

impl Checker<'_> {
    /// A service whose requests follow the rules.
    pub(super) fn parent(&mut self, field: &FieldPath, Parent { service, port }: &Parent) {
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
        if concerned.peek().is_some() && concerned.all(|(_, app)| *app == AppProtocol::Tcp) {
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
