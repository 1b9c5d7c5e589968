//! Finds the filter chains whose routes lead to one service port.

use std::collections::BTreeSet;

use agent_ir::IngressGateway;
use agent_policy::{Decrypted, Destination, HttpHosts, Targets, TcpPort, TlsHost};

use super::ports::{listener_name, tls_chain_name};
use crate::open_connections::calls::CalledPort;
use crate::open_connections::chains::PortChains;

/// The destinations of routes that resolve to the port.
struct Destinations<'a>(BTreeSet<&'a Destination>);

pub(crate) fn port_chains(gateway: &IngressGateway, called: &CalledPort) -> PortChains {
    let destinations = Destinations::new(gateway, called);
    let ingress = &gateway.listeners;
    let mut chains = PortChains::default();

    for (number, port) in &ingress.tcp {
        let listener = listener_name(ingress, *number);
        match port {
            TcpPort::Tcp(targets) if destinations.are_in_targets(targets) => {
                chains.own.insert(listener);
            }
            TcpPort::Http(hosts) if destinations.are_in_routes(hosts) => {
                chains.others.insert(listener);
            }
            TcpPort::Tcp(_) | TcpPort::Http(_) => {}
            TcpPort::Tls(hosts) => {
                let mut with_routes = BTreeSet::new();
                for (host, then) in hosts {
                    if targets(then).is_some_and(|it| destinations.are_in_targets(it)) {
                        chains.own.insert(tls_chain_name(&listener, host, then));
                    } else if then.http().is_some_and(|it| destinations.are_in_routes(it)) {
                        with_routes.insert(host);
                    }
                }

                // A connection serves all hosts that share their routes.
                for shared in ingress.shared_routes.get(number).into_iter().flatten() {
                    if shared.iter().any(|host| with_routes.contains(host)) {
                        with_routes.extend(shared);
                    }
                }

                for (host, then) in hosts.iter().filter(|(host, _)| with_routes.contains(host)) {
                    chains.others.insert(tls_chain_name(&listener, host, then));
                }
            }
        }
    }

    chains
}

fn targets(host: &TlsHost) -> Option<&Targets> {
    match host {
        TlsHost::Passthrough(targets)
        | TlsHost::Mesh(Decrypted::Tcp(targets))
        | TlsHost::Terminate {
            then: Decrypted::Tcp(targets),
            ..
        } => Some(targets),
        TlsHost::Mesh(_) | TlsHost::Terminate { .. } => None,
    }
}

impl<'a> Destinations<'a> {
    fn new(gateway: &'a IngressGateway, called: &CalledPort) -> Self {
        let mut destinations = BTreeSet::new();
        for ((destination, _), backend) in &gateway.backends {
            if backend.as_ref().is_ok_and(|it| called.matches(it)) {
                destinations.insert(destination);
            }
        }
        Self(destinations)
    }

    fn are_in_targets(&self, targets: &Targets) -> bool {
        let mut destinations = targets.iter().filter_map(|(to, _)| to.as_ref());
        destinations.any(|to| self.0.contains(to))
    }

    fn are_in_routes(&self, hosts: &HttpHosts) -> bool {
        let routes = hosts.values().flat_map(|routes| &routes.0);
        let mut destinations = routes.flat_map(|route| route.action.destinations());
        destinations.any(|to| self.0.contains(to))
    }
}
