//! Rules for TCP connections, and for TLS that is forwarded as it is.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use agent_policy::{Destination, Hostname, Targets, TlsHost};

use super::Bound;

/// The destinations of the oldest VirtualService with a rule for the port; of TLS connections, only
/// for the host that the client sent as SNI.
pub(super) fn tcp(servers: &[Bound<'_>], port: NonZeroU16, sni: Option<&Hostname>) -> Targets {
    let bindings = servers.iter().flat_map(|bound| {
        let is_concerned =
            move |(_, host): (&Hostname, &Hostname)| sni.is_none_or(|sni| sni.covers(host));
        bound
            .bindings
            .iter()
            .filter(move |binding| binding.common(bound.server.server).any(is_concerned))
    });

    let mut rules = bindings.flat_map(|binding| &binding.service.tcp);
    let rule = rules.find(|rule| rule.ports.is_empty() || rule.ports.contains(&port));
    rule.map(|rule| targets(&rule.to)).unwrap_or_default()
}

/// The destinations by the name that clients send. `all` are the servers of the port: a more
/// specific one has its own connections.
pub(super) fn passthrough(
    bound: Bound<'_>,
    port: NonZeroU16,
    all: &[Bound<'_>],
) -> BTreeMap<Hostname, TlsHost> {
    let server = bound.server.server;
    let is_of = |bound: &Bound<'_>, name: &Hostname| {
        bound
            .server
            .server
            .hosts
            .iter()
            .any(|host| host.name == *name)
    };

    let is_own = |name: &Hostname| {
        let most_specific = name
            .covering()
            .find(|host| all.iter().any(|other| is_of(other, host)));
        most_specific.is_some_and(|host| is_of(&bound, &host))
    };

    let mut hosts = BTreeMap::new();

    for binding in bound.bindings {
        for rule in binding
            .service
            .tls
            .iter()
            .filter(|rule| rule.port.is_none_or(|own| own == port))
        {
            for (_, common) in binding.common(server) {
                let names = rule.hosts.iter().filter_map(|name| common.common(name));
                for name in names.filter(|name| is_own(name)) {
                    hosts
                        .entry(name.clone())
                        .or_insert_with(|| TlsHost::Passthrough(targets(&rule.to)));
                }
            }
        }
    }

    hosts
}

fn targets(to: &[(Destination, u32)]) -> Targets {
    to.iter()
        .map(|(to, weight)| (Some(to.clone()), *weight))
        .collect()
}
