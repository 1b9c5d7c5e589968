//! Checks of ServiceEntries, and of DestinationRules for their hosts.

use std::sync::Arc;

use agent_objects::{FieldPath, ObjectKey};
use agent_policy::{DestinationRule, Hostname, ServiceEntry};

use super::{Checker, list};
use crate::mesh::external::{self, Entries};
use crate::source_state::Reason;

impl Checker<'_> {
    /// `entries` are those of the host.
    pub(super) fn external_rule(
        &mut self,
        rule: &Arc<DestinationRule>,
        entries: &[(&ObjectKey, &Hostname, &Arc<ServiceEntry>)],
    ) {
        let field = FieldPath::of(&["spec", "host"]);
        let mut owners = entries.iter().map(|(key, ..)| &*key.namespace);
        let owner = if self.root.contains(&self.key.namespace) {
            owners.next()
        } else {
            owners.find(|own| **own == *self.key.namespace)
        };
        let Some(owner) = owner else {
            let namespaces = list(entries.iter().map(|(key, ..)| &key.namespace));
            let message = format!(
                "is ignored, because the DestinationRules of a host must be in the namespace of its ServiceEntry or the root namespace: move it to {namespaces}"
            );
            return self.warn(Reason::OtherNamespace, field, message);
        };
        let applied = external::rule(&self.objects.destination_rules, &rule.service.id, owner, self.root);
        if let Some((other, _)) = applied.filter(|(key, _)| *key != self.key) {
            self.warn_same_host(other);
        }
    }

    /// Clients use the ServiceEntry of their own namespace, or else the oldest one.
    pub(super) fn service_entry(&mut self, entry: &ServiceEntry, entries: &Entries<'_>) {
        for (index, host) in entry.hosts.iter().enumerate() {
            let of_host = host.id().and_then(|id| entries.get(&id)).into_iter().flatten();
            let older = of_host.take_while(|(key, ..)| *key != self.key);
            let mut older = older.filter(|(key, ..)| key.namespace == self.key.namespace);
            let has_port = |other: &ServiceEntry| {
                let number = other
                    .ports
                    .iter()
                    .find(|port| entry.ports.iter().any(|own| own.number == port.number))?;
                Some(number.number)
            };
            if let Some((other, port)) = older.find_map(|(key, _, other)| Some((key, has_port(other)?))) {
                let message = format!(
                    "is ignored for port {port}, because ServiceEntry {other} has the same host and port, and is older: merge them"
                );
                self.warn(Reason::SameHost, FieldPath::of(&["spec", "hosts"]).index(index), message);
            }
        }
    }
}
