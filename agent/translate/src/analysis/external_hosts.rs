//! Checks of ServiceEntries.

use agent_ir::BackendId;
use agent_objects::source_state::{Problem, Reason, Severity};
use agent_objects::{FieldPath, Kind, ObjectKey};
use agent_policy::ServiceEntry;
use federation_model::AppProtocol;

use super::Checker;
use crate::MeshSettings;

/// The finding for an `exportTo` that lists namespaces that do not get the ServiceEntry.
fn narrowed(key: &ObjectKey, entry: &ServiceEntry, settings: &MeshSettings) -> Option<Problem> {
    let names_others = entry
        .clients
        .listed()
        .any(|other| *other.as_str() != *key.namespace);
    let is_narrowed = names_others && settings.is_local_entry(&key.namespace);
    if !is_narrowed {
        return None;
    }

    Some(Problem::in_field(
        Severity::Warning,
        Reason::NotRootNamespace,
        &ServiceEntry::RESOURCE,
        key.clone(),
        FieldPath::of(&["spec", "exportTo"]),
        format!(
            "applies only to the clients and routes of {}: if other namespaces use its hosts, copy it there or move it to a root namespace",
            key.namespace
        ),
    ))
}

impl Checker<'_> {
    /// Whether a route can use a backend that may be external. At a gateway, the ServiceEntries of
    /// its namespace also count.
    pub(super) fn has_entry(&self, id: &BackendId, is_at_gateway: bool) -> bool {
        let mut namespaces = vec![&self.key.namespace];
        if is_at_gateway {
            namespaces.extend(self.objects.istio_gateways.keys().map(|key| &key.namespace));
        }

        !self.settings.is_local_entry(&self.key.namespace)
            || namespaces
                .into_iter()
                .flat_map(|name| name.parse())
                .any(|name| self.inventory.catalog.is_visible(id, &name))
    }

    /// Without addresses, only the port identifies a TCP service.
    fn shared_tcp_port(&mut self, entry: &ServiceEntry) {
        let ports = |entry: &ServiceEntry| -> Vec<_> {
            let tcp = entry.ports.iter().filter(|port| {
                port.app == AppProtocol::Tcp && !port.tls && entry.addresses.is_empty()
            });
            tcp.map(|port| port.number).collect()
        };

        for port in ports(entry) {
            let others = self.objects.service_entries.iter().filter(|(key, other)| {
                let is_in_scope = key.namespace == self.key.namespace
                    || !self.settings.is_local_entry(&key.namespace);
                is_in_scope
                    && other.clients.includes(Some(&self.key.namespace))
                    && ports(other).contains(&port)
            });

            if let Some(host) = others
                .flat_map(|(_, other)| &other.hosts)
                .find(|host| entry.hosts.first() != Some(host))
            {
                let message = format!(
                    "is missing, so sidecars cannot tell its connections to port {port} from those to {host}: add addresses"
                );
                self.warn(
                    Reason::SameHost,
                    FieldPath::of(&["spec", "addresses"]),
                    message,
                );
            }
        }
    }

    /// Clients use the ServiceEntry of their own namespace, or else the oldest one.
    pub(super) fn service_entry(&mut self, entry: &ServiceEntry) {
        self.shared_tcp_port(entry);
        self.findings
            .extend(narrowed(self.key, entry, self.settings));

        for (index, host) in entry.hosts.iter().enumerate() {
            let of_host = host
                .id()
                .and_then(|id| self.entries.get(&id))
                .into_iter()
                .flatten();

            let older = of_host.take_while(|(key, ..)| *key != self.key);
            let mut older = older.filter(|(key, ..)| key.namespace == self.key.namespace);

            let has_port = |other: &ServiceEntry| {
                let number = other
                    .ports
                    .iter()
                    .find(|port| entry.ports.iter().any(|own| own.number == port.number))?;
                Some(number.number)
            };

            if let Some((other, port)) =
                older.find_map(|(key, _, other)| Some((key, has_port(other)?)))
            {
                let message = format!(
                    "is ignored for port {port}, because ServiceEntry {other} has the same host and port, and is older: merge them"
                );
                self.warn(
                    Reason::SameHost,
                    FieldPath::of(&["spec", "hosts"]).index(index),
                    message,
                );
            }
        }
    }
}
