//! Routes for other clusters that connect to services here through this cluster's gateways.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_data_plane::endpoint_selector::{EndpointTraits, Tag, TraitsByAddress};
use agent_data_plane::{ExportedPort, ServicePortId};
use agent_exports::local::{LocalEndpoint, LocalExport};
use federation_model::export::Protocol;
use federation_model::{ExportKind, ServicePort, SpiffeId};

use super::context::PlanContext;
use super::service::VisibleService;
use super::targets;

/// The ports of this cluster's own export with `protocol`, if other clusters may connect to it.
/// Ports that lose a conflict in this cluster's merge are included: an importer that sees fewer
/// exporters may merge differently.
pub(crate) fn routes(
    service: &VisibleService<'_>,
    protocol: Protocol,
    context: &PlanContext,
) -> Vec<(ServicePortId, ExportedPort)> {
    let Some(own) = service.own else {
        return Vec::new();
    };

    let export = &own.export;
    if export.kind != ExportKind::ClusterSetIp
        || !export.visible_to_other_clusters()
        || !service.has_assigned_vip()
    {
        return Vec::new();
    }

    let is_udp = protocol == Protocol::Udp;
    let gateway = SpiffeId::gateway(&context.trust_domain);
    if is_udp && !gateway.is_some_and(|gateway| export.has_datagrams_from(&gateway)) {
        return Vec::new();
    }

    let ports = export.ports.iter().filter(|port| port.protocol == protocol);
    ports
        .map(|port| {
            let endpoints: BTreeSet<_> = targets::ready_backends(own, port)
                .map(|it| it.address)
                .collect();

            let traits = Arc::new(if is_udp {
                TraitsByAddress::new()
            } else {
                traits(own, port)
            });

            let id = ServicePortId {
                service: service.id.clone(),
                port: port.port,
            };
            let scope = export.scope.clone();
            let end_to_end = own.gateways_forward && !is_udp;
            let sticky = export.session_affinity.is_client_ip();

            let subsets = own
                .subsets
                .iter()
                .map(|(name, subset)| (name.clone(), subset & &endpoints))
                .collect();

            let clients = own.clients.get(&port.port).cloned().unwrap_or_default();
            let endpoints = Arc::new(endpoints);
            let proxy_protocol = own.proxy_protocol;

            let mut route = ExportedPort {
                scope,
                end_to_end,
                endpoints,
                traits,
                sticky,
                affinity_seconds: export.session_affinity.timeout_seconds(),
                subsets,
                clients,
                proxy_protocol,
            };

            // A client may have missed the promotion or the fence.
            if service.is_passive(context) {
                route.remove_endpoints();
            }
            (id, route)
        })
        .collect()
}

fn traits(own: &LocalExport, port: &ServicePort) -> TraitsByAddress {
    let traits = |backend: &LocalEndpoint| {
        let listed = own
            .export
            .endpoint_list
            .as_ref()
            .and_then(|list| list.endpoints().get(&backend.id));

        let class = listed.map(|listed| listed.class.as_ref());
        EndpointTraits {
            id: backend.id,
            end_to_end: own.gateways_forward || own.sidecars.contains_key(&backend.address),
            identity: Tag::of_identity(own.sidecars.get(&backend.address)),
            labels: class
                .iter()
                .flat_map(|class| &class.labels)
                .map(Tag::of_label)
                .chain(own.is_subset_only(backend).then_some(Tag::SUBSET_ONLY))
                .collect(),
        }
    };

    targets::ready_backends(own, port)
        .map(|backend| (backend.address, traits(backend)))
        .collect()
}
