//! In Istio, a destination without a port has the port of the server, unless its service has only
//! one.

use std::num::NonZeroU16;
use std::sync::Arc;

use agent_policy::{
    Decrypted, Destination, HttpHosts, Ingress, PortRoute, Targets, TcpPort, TlsHost,
};

/// Gives the port of its listener to each destination for which `needs` is true with that port.
pub(in crate::ingress) fn complete(
    ingress: &mut Ingress,
    needs: impl Fn(&Destination, NonZeroU16) -> bool,
) {
    for (&number, port) in &mut ingress.tcp {
        let listener = Listener {
            number,
            needs: &|to| to.port.is_none() && needs(to, number),
        };

        match port {
            TcpPort::Http(hosts) => listener.http(hosts),
            TcpPort::Tcp(targets) => listener.tcp(targets),
            TcpPort::Tls(hosts) => hosts.values_mut().for_each(|host| listener.tls(host)),
        }
    }
}

struct Listener<'a> {
    number: NonZeroU16,
    needs: &'a dyn Fn(&Destination) -> bool,
}

impl Listener<'_> {
    fn tls(&self, host: &mut TlsHost) {
        match host {
            TlsHost::Passthrough(targets) => self.tcp(targets),
            TlsHost::Mesh(then) | TlsHost::Terminate { then, .. } => match then {
                Decrypted::Http(hosts) => self.http(hosts),
                Decrypted::Tcp(targets) => self.tcp(targets),
            },
        }
    }

    fn tcp(&self, targets: &mut Targets) {
        self.set(targets.iter_mut().filter_map(|(to, _)| to.as_mut()));
    }

    /// Copies only the rules that change.
    fn http(&self, hosts: &mut HttpHosts) {
        let changes = |rule: &PortRoute| rule.action.destinations().any(self.needs);
        for rules in hosts
            .values_mut()
            .filter(|rules| rules.0.iter().any(changes))
        {
            for rule in Arc::make_mut(rules)
                .0
                .iter_mut()
                .filter(|rule| changes(rule))
            {
                self.set(Arc::make_mut(&mut rule.action).destinations_mut());
            }
        }
    }

    fn set<'d>(&self, destinations: impl Iterator<Item = &'d mut Destination>) {
        for to in destinations {
            if (self.needs)(to) {
                to.port = Some(self.number);
            }
        }
    }
}
