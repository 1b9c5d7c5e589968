//! The servers of all Gateways that share Envoys, and which of them conflict.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use agent_objects::{IstioGateway, ObjectKey, Server, ServerKind, Table};
use agent_policy::{Hostname, gateway_labels};

/// A server of a Gateway.
#[derive(Debug)]
pub(crate) struct PlannedServer<'a> {
    pub(crate) gateway: &'a ObjectKey,
    /// Its position in `spec.servers`.
    pub(crate) position: usize,
    pub(crate) server: &'a Server,
    /// Why it is not used.
    pub(crate) conflict: Option<String>,
}

/// Servers of different families cannot share a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Family {
    Http,
    Tls,
    Tcp,
}

impl Family {
    fn classify(server: &Server) -> Self {
        match server.kind {
            ServerKind::Http { .. } => Self::Http,
            ServerKind::Https(_) | ServerKind::Tls(_) | ServerKind::Passthrough => Self::Tls,
            ServerKind::Tcp => Self::Tcp,
        }
    }
}

/// The hosts of a port, each with the Gateway that uses it.
type UsedHosts<'a> = BTreeMap<&'a Hostname, &'a ObjectKey>;

/// The servers by the selector of their Gateways. If two conflict, that of the older Gateway is used.
pub(crate) fn by_selector(gateways: &Table<IstioGateway>) -> BTreeMap<String, Vec<PlannedServer<'_>>> {
    let mut sorted: Vec<_> = gateways.iter().collect();
    sorted.sort_by_key(|(key, gateway)| (&gateway.created, *key));
    let mut all: BTreeMap<String, Vec<PlannedServer<'_>>> = BTreeMap::new();
    let mut used: BTreeMap<(String, NonZeroU16), (Family, UsedHosts<'_>)> = BTreeMap::new();
    for (key, gateway) in sorted {
        let selector = gateway_labels(&gateway.selector);
        for (position, server) in gateway.servers.iter().enumerate() {
            let family = Family::classify(server);
            let (first, hosts) =
                used.entry((selector.clone(), server.port)).or_insert_with(|| (family, BTreeMap::new()));
            let names = server.hosts.iter().map(|host| &host.name);
            let conflict = conflict(server.port, (*first, hosts), family, names.clone());
            if conflict.is_none() {
                hosts.extend(names.map(|name| (name, key)));
            }
            let planned = PlannedServer { gateway: key, position, server, conflict };
            all.entry(selector.clone()).or_default().push(planned);
        }
    }
    all
}

fn conflict<'a>(
    port: NonZeroU16,
    (first, hosts): (Family, &UsedHosts<'_>),
    family: Family,
    mut names: impl Iterator<Item = &'a Hostname>,
) -> Option<String> {
    let other = hosts.values().next()?;
    if first != family {
        return Some(format!("Gateway {other} uses the port {port} with another protocol"));
    }
    match family {
        Family::Http => None,
        Family::Tcp => Some(format!("Gateway {other} uses the port {port} already")),
        Family::Tls => names.find_map(|name| {
            let other = hosts.get(name)?;
            Some(format!("Gateway {other} has a server for {name} on port {port} already"))
        }),
    }
}
