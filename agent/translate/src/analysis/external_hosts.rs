//! Checks of ServiceEntries.

use agent_objects::FieldPath;
use agent_objects::source_state::Reason;
use agent_policy::ServiceEntry;
use federation_model::AppProtocol;

use super::Checker;

impl Checker<'_> {
    /// Without addresses, only the port identifies a TCP service.
    fn shared_tcp_port(&mut self, entry: &ServiceEntry) {
        let ports = |entry: &ServiceEntry| -> Vec<_> {
            let tcp = entry
                .ports
                .iter()
                .filter(|port| port.app == AppProtocol::Tcp && !port.tls && entry.addresses.is_empty());
            tcp.map(|port| port.number).collect()
        };
        for port in ports(entry) {
            let others = self.objects.service_entries.values().filter(|other| {
                other.clients.includes(Some(&self.key.namespace)) && ports(other).contains(&port)
            });
            if let Some(host) =
                others.flat_map(|other| &other.hosts).find(|host| entry.hosts.first() != Some(host))
            {
                let message = format!(
                    "is missing, so sidecars cannot tell its connections to port {port} from those to {host}: add addresses"
                );
                self.warn(Reason::SameHost, FieldPath::of(&["spec", "addresses"]), message);
            }
        }
    }

    /// Clients use the ServiceEntry of their own namespace, or else the oldest one.
    pub(super) fn service_entry(&mut self, entry: &ServiceEntry) {
        self.shared_tcp_port(entry);
        for (index, host) in entry.hosts.iter().enumerate() {
            let of_host = host.id().and_then(|id| self.entries.get(&id)).into_iter().flatten();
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
