//! The servers of all Gateways that share Envoys, and which of them conflict.

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_objects::source_state::{Problem, Reason, Severity};
use agent_objects::{FieldPath, IstioGateway, Kind, ObjectKey, Server, ServerKind, Table};
use agent_policy::{Hostname, gateway_labels};

use crate::MeshSettings;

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
            ServerKind::Https(_)
            | ServerKind::Tls(_)
            | ServerKind::Passthrough
            | ServerKind::Mesh { .. } => Self::Tls,
            ServerKind::Tcp => Self::Tcp,
        }
    }
}

/// The hosts of a port, each with the Gateway that uses it.
type UsedHosts<'a> = BTreeMap<&'a Hostname, &'a ObjectKey>;

/// The servers of the Gateways with each selector. Those with pods in their own namespace conflict
/// only there.
pub(crate) fn by_selector<'a>(
    gateways: &'a Table<IstioGateway>,
    settings: &MeshSettings,
) -> impl Iterator<Item = PlannedServer<'a>> + use<'a> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (key, gateway) in gateways {
        let namespace = if super::is_shared(key, gateway, settings) {
            None
        } else {
            Some(&key.namespace)
        };

        groups
            .entry((namespace, gateway_labels(&gateway.selector)))
            .or_default()
            .push((key, gateway));
    }

    groups
        .into_values()
        .flat_map(|gateways| plan(gateways, |port| port))
}

/// The servers of Gateways that share Envoys, which listen on `target` ports. If two conflict, that
/// of the older Gateway is used.
pub(super) fn plan<'a>(
    mut gateways: Vec<(&'a ObjectKey, &'a Arc<IstioGateway>)>,
    target: impl Fn(NonZeroU16) -> NonZeroU16,
) -> Vec<PlannedServer<'a>> {
    gateways.sort_by_key(|(key, gateway)| (&gateway.created, *key));
    let mut all = Vec::new();

    let mut used: BTreeMap<NonZeroU16, (Family, UsedHosts<'_>)> = BTreeMap::new();
    for (key, gateway) in gateways {
        for (position, server) in gateway.servers.iter().enumerate() {
            let family = Family::classify(server);
            let (first, hosts) = used
                .entry(target(server.port))
                .or_insert_with(|| (family, BTreeMap::new()));
            let names = server.hosts.iter().map(|host| &host.name);
            let conflict = conflict(server.port, (*first, hosts), family, names.clone());
            if conflict.is_none() {
                hosts.extend(names.map(|name| (name, key)));
            }

            all.push(PlannedServer {
                gateway: key,
                position,
                server,
                conflict,
            });
        }
    }

    all
}

impl PlannedServer<'_> {
    /// Reports its conflict.
    pub(crate) fn finding(&self) -> Option<Problem> {
        Some(Problem::in_field(
            Severity::Error,
            Reason::ServerConflict,
            &IstioGateway::RESOURCE,
            self.gateway.clone(),
            FieldPath::of(&["spec", "servers"]).index(self.position),
            format!(
                "is ignored, because {}: remove one of them, or use another selector",
                self.conflict.as_ref()?
            ),
        ))
    }
}

fn conflict<'a>(
    port: NonZeroU16,
    (first, hosts): (Family, &UsedHosts<'_>),
    family: Family,
    mut names: impl Iterator<Item = &'a Hostname>,
) -> Option<String> {
    let other = hosts.values().next()?;
    if first != family {
        return Some(format!(
            "Gateway {other} uses the port {port} with another protocol"
        ));
    }

    match family {
        Family::Http => None,
        Family::Tcp => Some(format!("Gateway {other} uses the port {port} already")),
        Family::Tls => names.find_map(|name| {
            let other = hosts.get(name)?;
            Some(format!(
                "Gateway {other} has a server for {name} on port {port} already"
            ))
        }),
    }
}
