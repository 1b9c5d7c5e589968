//! The filter chains of an Envoy through which clients reach one service port.

use std::collections::BTreeSet;

use agent_ir::{Proxy, Role};

use super::calls::CalledPort;
use crate::{ingress, outbound, standalone, waypoint};

/// Names of filter chains, or of listeners whose only chain has no name.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PortChains {
    /// Those that forward TCP connections only for the routes to this port.
    pub(crate) own: BTreeSet<String>,
    /// Those that served the port before it failed over manually, and also serve other services.
    pub(crate) earlier: BTreeSet<String>,
    /// The remaining ones. Those for HTTP also serve other services.
    pub(crate) others: BTreeSet<String>,
}

impl PortChains {
    pub(super) fn new(proxy: Proxy<'_>, called: &CalledPort) -> Self {
        match proxy.role {
            Role::Sidecar(_) => outbound::port_chains(proxy, called),
            Role::Ingress(None) => Self::default(),
            Role::Ingress(Some((_, gateway))) => ingress::port_chains(gateway, called),
            Role::Waypoint(_, waypoint) => Self {
                others: waypoint::routing_chains(waypoint),
                ..Self::default()
            },
            Role::Standalone(_) => standalone::outbound::port_chains(proxy, called),
        }
    }

    pub(super) fn into_all(self) -> impl Iterator<Item = String> {
        self.own.into_iter().chain(self.earlier).chain(self.others)
    }
}
