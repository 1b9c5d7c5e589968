//! Reports why the destination of a route has no backend.

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use agent_ir::{Origin, Unresolved};
use agent_objects::FieldPath;
use agent_objects::source_state::{Reason, Severity};
use agent_policy::{Destination, Domain, RuleEntry, ServiceRef};

use super::DestinationFields;
use crate::analysis::{Checker, list, name_of};

impl Checker<'_> {
    /// `severity` is that of a destination that does not exist.
    pub(super) fn destination(
        &mut self,
        severity: Severity,
        to: &Destination,
        origins: &BTreeSet<Origin>,
        field: &FieldPath,
        fields: &DestinationFields,
    ) {
        let service_field = field.clone().join(FieldPath::of(fields.service));
        let service = &to.service;
        let host = service.name(&self.settings.cluster_domain);

        // Routes of an external service search all domains, which also suits an unknown origin.
        let unknown = if origins.is_empty() {
            Some(Origin::Service(Domain::External, NonZeroU16::MAX))
        } else {
            None
        };

        let results: BTreeSet<_> = origins
            .iter()
            .chain(&unknown)
            .map(|origin| self.inventory.catalog.resolve(to, *origin))
            .collect();

        if let Some(Ok(id)) = results.first()
            && !self.has_entry(id, origins.contains(&Origin::Ingress))
        {
            let message = format!(
                "the ServiceEntry for {host} applies only to another namespace: create one in {}, or in a root namespace",
                self.key.namespace
            );
            self.warn(Reason::OtherNamespace, service_field.clone(), message);
        }

        let Some(Err(reason)) = results.last() else {
            return;
        };

        // Only the requests to some ports or names fail.
        let severity = if results.first().is_some_and(Result::is_ok) {
            Severity::Warning
        } else {
            severity
        };

        match reason {
            Unresolved::Service => {
                if self.missing_service(severity, service, service_field) {
                    return;
                }
            }
            Unresolved::Port(known) => {
                if let Some(message) = self.missing_port(to, known, origins) {
                    let field = field.clone().join(FieldPath::of(fields.port));
                    self.add(severity, Reason::UnknownPort, field, message);
                }
            }
            Unresolved::Subset => {}
        }

        self.missing_subset(
            severity,
            to,
            reason,
            field.clone().join(FieldPath::of(fields.subset)),
        );
    }

    /// Reports why a service has no backend. Returns false if the services of its domain are unknown.
    fn missing_service(
        &mut self,
        severity: Severity,
        service: &ServiceRef,
        field: FieldPath,
    ) -> bool {
        let name = name_of(service);
        if self.inventory.aliases.get(service).is_some() {
            let message = format!(
                "{name} is of type ExternalName, and this route cannot follow it: name its target"
            );
            self.add(severity, Reason::UnsupportedBackend, field, message);
            return true;
        }

        let Some(found) = self.find(service) else {
            return false;
        };
        if found.is_empty() {
            self.add_unknown_service(severity, field, service);
        } else {
            let message = format!(
                "{name} exists only as a local or only as an imported service, so requests to the other name fail: use the full name"
            );
            self.add(severity, Reason::UnknownService, field, message);
        }

        true
    }

    /// The message for a destination that selects none of the `known` ports of its service.
    fn missing_port(
        &self,
        to: &Destination,
        known: &BTreeSet<NonZeroU16>,
        origins: &BTreeSet<Origin>,
    ) -> Option<String> {
        if known.is_empty() && !self.inventory.is_complete() {
            return None;
        }

        let name = name_of(&to.service);
        let ports = list(known);
        match to.port {
            Some(port) => Some(format!("{name} has no TCP port {port}; it has {ports}")),
            None if origins.is_empty() => None,
            None if origins.contains(&Origin::Ingress) && self.has_server_port(known) => None,
            None => Some(format!(
                "is required, because {name} has the TCP ports {ports}"
            )),
        }
    }

    fn missing_subset(
        &mut self,
        mut severity: Severity,
        to: &Destination,
        reason: &Unresolved,
        field: FieldPath,
    ) {
        let Some(subset) = &to.subset else { return };
        let rules = self.rules_of(&to.service);
        let defines = |entry: &&RuleEntry| entry.rule.subsets.contains_key(subset);
        if *reason != Unresolved::Subset && rules.iter().any(defines) {
            return;
        }

        let message = if let Some(entry) = rules.iter().find(|entry| !defines(entry)) {
            let subsets = list(entry.rule.subsets.keys());
            format!(
                "DestinationRule {entry} does not define the subset {subset:?}; it has {subsets}"
            )
        } else {
            // In files, the rule can be in the cluster already.
            if !self.inventory.is_complete() {
                severity = Severity::Warning;
            }
            let host = to.service.name(&self.settings.cluster_domain);
            format!("no known DestinationRule for {host} defines the subset {subset:?}; add one")
        };

        self.add(severity, Reason::UnknownSubset, field, message);
    }
}
