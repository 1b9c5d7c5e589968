//! Patches of a gateway's configuration. A patch adds or replaces routes and listeners, and changes
//! the groups of pods. All other changes are rare, and are sent as a whole configuration.

use agent_data_plane::{GatewayConfig, ServicePortId};
use federation_api::convert::{ConvertError, field};
use federation_model::SharedMap;

use super::{client_access, egress_listener, ingress_route};
use crate::gateway as wire;

type Routes<T> = SharedMap<ServicePortId, T>;

/// Whether a patch can turn `base` into `next`.
pub fn is_possible(base: &GatewayConfig, next: &GatewayConfig) -> bool {
    fn keeps_all<T: PartialEq>(base: &Routes<T>, next: &Routes<T>) -> bool {
        next.changes(base).all(|change| change.after.is_some())
    }

    // Without `..`, so that a new field cannot be forgotten.
    let GatewayConfig {
        trust,
        peers,
        paths,
        ingress,
        egress,
        udp_ingress,
        udp_egress,
        drains,
        withheld_endpoints,
        active_exports,
        clients,
    } = base;

    (trust, peers, paths) == (&next.trust, &next.peers, &next.paths)
        && (drains, withheld_endpoints) == (&next.drains, &next.withheld_endpoints)
        && *active_exports == next.active_exports
        && (&clients.tcp, &clients.udp) == (&next.clients.tcp, &next.clients.udp)
        && keeps_all(ingress, &next.ingress)
        && keeps_all(egress, &next.egress)
        && keeps_all(udp_ingress, &next.udp_ingress)
        && keeps_all(udp_egress, &next.udp_egress)
}

/// The routes and listeners of `next` that are missing or different in `base`, and the addresses
/// with other groups. Leaves the versions empty.
pub fn between(base: &GatewayConfig, next: &GatewayConfig) -> wire::GatewayConfig {
    fn changed<'a, T: PartialEq, W: From<(&'a ServicePortId, &'a T)>>(
        base: &'a Routes<T>,
        next: &'a Routes<T>,
    ) -> Vec<W> {
        next.changes(base)
            .filter_map(|change| Some((change.key, change.after?).into()))
            .collect()
    }

    wire::GatewayConfig {
        ingress: changed(&base.ingress, &next.ingress),
        egress: changed(&base.egress, &next.egress),
        udp_ingress: changed(&base.udp_ingress, &next.udp_ingress),
        udp_egress: changed(&base.udp_egress, &next.udp_egress),
        pod_groups: (next.clients.groups.changes(&base.clients.groups))
            .map(|change| client_access::groups_to_wire(change.key, change.after))
            .collect(),
        ..wire::GatewayConfig::default()
    }
}

/// Applies a patch to a copy of `base`. The caller compares the versions.
///
/// # Errors
/// If a route or a listener is invalid.
pub fn apply(
    base: &GatewayConfig,
    patch: wire::GatewayConfig,
) -> Result<GatewayConfig, ConvertError> {
    let mut next = base.clone();
    next.ingress.extend(field::map(
        "ingress",
        patch.ingress,
        usize::MAX,
        ingress_route,
    )?);

    next.egress.extend(field::map(
        "egress",
        patch.egress,
        usize::MAX,
        egress_listener,
    )?);

    next.udp_ingress.extend(field::map(
        "udp_ingress",
        patch.udp_ingress,
        usize::MAX,
        ingress_route,
    )?);

    next.udp_egress.extend(field::map(
        "udp_egress",
        patch.udp_egress,
        usize::MAX,
        egress_listener,
    )?);

    client_access::update_groups(&mut next.clients, patch.pod_groups)?;
    Ok(next)
}
