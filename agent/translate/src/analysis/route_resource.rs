//! Checks of VirtualServices, HTTPRoutes and GRPCRoutes.

mod destination;

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use agent_ir::Origin;
use agent_objects::source_state::{Reason, Severity};
use agent_objects::{FieldPath, Kind, ParentRef, VirtualService};
use agent_policy::{Action, Forward, HttpRoutes, HttpRule, Order, Parent};
use federation_model::AppProtocol;

use super::Checker;
use super::hidden_rules::hidden_rules;
use crate::routing::delegates::delegates;
use crate::routing::service_entries::entry_key;

/// The names of fields in a kind of resource.
struct Fields {
    parents: &'static str,
    rules: &'static str,
    destinations: &'static str,
    destination: DestinationFields,
}

/// The fields below a destination.
struct DestinationFields {
    service: &'static [&'static str],
    port: &'static [&'static str],
    subset: &'static [&'static str],
}

const VIRTUAL_SERVICE: Fields = Fields {
    parents: "hosts",
    rules: "http",
    destinations: "route",
    destination: DestinationFields {
        service: &["destination", "host"],
        port: &["destination", "port", "number"],
        subset: &["destination", "subset"],
    },
};

/// HTTPRoutes and GRPCRoutes.
const ROUTE: Fields = Fields {
    parents: "parentRefs",
    rules: "rules",
    destinations: "backendRefs",
    destination: DestinationFields {
        service: &["name"],
        port: &["port"],
        subset: &[],
    },
};

/// Mirrors can be in several fields, so that the rule is reported.
const MIRROR: DestinationFields = DestinationFields {
    service: &[],
    port: &[],
    subset: &[],
};

impl Checker<'_> {
    pub(super) fn virtual_service(&mut self, service: &VirtualService, is_at_ingress: bool) {
        let position = |rule: usize| service.positions.get(rule).copied().unwrap_or(rule);
        self.http_routes(&VIRTUAL_SERVICE, &service.routes, position, is_at_ingress);
        self.delegations(service);
    }

    /// An HTTPRoute or a GRPCRoute.
    pub(super) fn route(&mut self, routes: &HttpRoutes, entries: &[ParentRef]) {
        for entry in entries
            .iter()
            .map(|parent| entry_key(self.key, parent))
            .filter(|key| !self.objects.service_entries.contains_key(key))
        {
            let message =
                format!("there is no valid ServiceEntry {entry}; create it or correct the name");
            self.warn(
                Reason::UnknownService,
                FieldPath::of(&["spec", ROUTE.parents]),
                message,
            );
        }

        self.http_routes(&ROUTE, routes, |rule| rule, false);
    }

    /// `position` returns the position of a rule in the resource.
    fn http_routes(
        &mut self,
        fields: &Fields,
        routes: &HttpRoutes,
        position: impl Fn(usize) -> usize,
        is_at_ingress: bool,
    ) {
        let field = |rule| FieldPath::of(&["spec", fields.rules]).index(position(rule));

        for (index, rule) in routes.rules.iter().enumerate() {
            if let Action::Forward(forward) = &rule.action {
                let origins = if is_at_ingress {
                    [Origin::Ingress].into()
                } else {
                    self.origins(&routes.parents, rule)
                };
                self.forward(fields, &field(index), forward, &origins);

                // Gateways of other controllers may support more.
                let severity = if routes.parents.is_empty() {
                    Severity::Warning
                } else {
                    Severity::Error
                };
                self.unsupported_backends(severity, field(index).key(fields.destinations), forward);
            }
        }

        for (rule, by) in hidden_rules(routes) {
            let next_step = match routes.order {
                Order::AsWritten => "move this rule before it, or remove one of them",
                Order::MostSpecific => "change the conditions, or remove one of them",
            };
            let message = format!(
                "never applies, because {} matches all of its requests: {next_step}",
                field(by)
            );
            self.warn(Reason::HiddenRule, field(rule), message);
        }

        let parents = FieldPath::of(&["spec", fields.parents]);
        for parent in &routes.parents {
            self.parent(&parents, parent, !routes.rules.is_empty());
        }

        self.ports_of_matches(routes, field);
    }

    /// The known ports whose requests a rule can match.
    fn origins(&self, parents: &[Parent], HttpRule { matches, .. }: &HttpRule) -> BTreeSet<Origin> {
        let mut origins = BTreeSet::new();
        for parent in parents {
            for (domain, entry) in self.entries(&parent.service) {
                let ports = entry.tcp.iter().filter(|(port, app)| {
                    **app != AppProtocol::Tcp
                        && parent.port.is_none_or(|named| named == **port)
                        && (matches.is_empty()
                            || matches
                                .iter()
                                .any(|one| one.port.is_none_or(|named| named == port.get())))
                });
                origins.extend(ports.map(|(port, _)| Origin::Service(domain, *port)));
            }
        }

        origins
    }

    fn forward(
        &mut self,
        fields: &Fields,
        rule: &FieldPath,
        forward: &Forward,
        origins: &BTreeSet<Origin>,
    ) {
        let destinations = rule.clone().key(fields.destinations);

        for (index, weighted) in forward.to.iter().enumerate() {
            let severity = if weighted.weight == 0 {
                Severity::Warning
            } else {
                Severity::Error
            };

            let field = destinations.clone().index(index);
            if let Some(to) = &weighted.to {
                self.destination(severity, to, origins, &field, &fields.destination);
            }
        }

        for mirror in &forward.mirrors {
            self.destination(Severity::Warning, &mirror.to, origins, rule, &MIRROR);
        }

        let sum: u32 = forward.to.iter().map(|weighted| weighted.weight).sum();
        if *self.kind == VirtualService::RESOURCE && forward.to.len() > 1 && sum != 100 {
            let message = format!(
                "the weights add up to {sum} instead of 100, and each destination gets its weight divided by {sum}: correct them"
            );
            self.warn(Reason::Weights, destinations, message);
        }
    }

    fn delegations(&mut self, service: &VirtualService) {
        let all = &self.objects.virtual_services;

        // In files, the delegate can be in the cluster already.
        let severity = if self.inventory.is_complete() {
            Severity::Error
        } else {
            Severity::Warning
        };

        for (delegation, delegate) in service
            .delegations
            .iter()
            .zip(delegates(self.key, service, all))
        {
            if let Err(message) = delegate {
                let field = FieldPath::of(&["spec", "http"])
                    .index(delegation.position)
                    .key("delegate");
                self.add(severity, Reason::InvalidDelegate, field, message);
            }
        }
    }

    fn unsupported_backends(&mut self, severity: Severity, field: FieldPath, forward: &Forward) {
        for (index, _) in forward
            .to
            .iter()
            .enumerate()
            .filter(|(_, weighted)| weighted.to.is_none())
        {
            let message = "is of an unsupported kind, so that its requests fail: use a Service or a ServiceImport";
            let field = field.clone().index(index).key("kind");
            self.add(
                severity,
                Reason::UnsupportedBackend,
                field,
                message.to_owned(),
            );
        }
    }

    /// With Istio's semantics, a destination without a port has that of the Gateway's server.
    fn has_server_port(&self, ports: &BTreeSet<NonZeroU16>) -> bool {
        let names = self
            .own_virtual_service()
            .into_iter()
            .flat_map(|own| &own.for_gateways);

        let gateways = names
            .flat_map(|own| &own.names)
            .filter_map(|name| self.objects.istio_gateways.get(name));
        let mut servers = gateways.flat_map(|gateway| &gateway.servers);
        self.settings.semantics.gateways().defaults_to_server_port
            && servers.any(|server| ports.contains(&server.port))
    }
}
