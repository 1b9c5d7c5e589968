//! DNS records of one service (KEP-1645, "Multicluster DNS"; its DNS specification).

use std::collections::BTreeSet;
use std::net::IpAddr;

use agent_ir::dns::{DnsEndpoint, DnsKind, DnsPort, DnsService};
use federation_model::{Endpoint, Export, ExportKind, UnixMillis, Vip};

use super::context::PlanContext;
use super::pod_access::ServiceAccess;
use super::service::VisibleService;

/// `None` if the name does not exist: the service has no address yet, or is headless without a
/// ready endpoint.
pub(crate) fn records(service: &VisibleService<'_>, context: &PlanContext) -> Option<DnsService> {
    let kind = match service.import.kind {
        ExportKind::ClusterSetIp => {
            let addresses = import_addresses(service.vip()?, service.access, context);
            DnsKind::Vip((!addresses.is_empty()).then_some(addresses)?)
        }
        ExportKind::Headless => DnsKind::Headless(endpoints(service, context)?),
    };

    let ports = service.import.ports.iter().map(|merged| DnsPort {
        name: merged.port.name.clone(),
        protocol: merged.port.protocol,
        port: merged.port.port.get(),
    });

    Some(DnsService {
        kind,
        ports: ports.collect(),
    })
}

/// Empty until a derived Service has its cluster IP: a pod would cache a VIP that leads nowhere.
fn import_addresses(vip: &Vip, access: &ServiceAccess, context: &PlanContext) -> Vec<IpAddr> {
    if context.has_derived_services {
        access.addresses()
    } else {
        context.vip_view.addresses(vip)
    }
}

/// Ready endpoints of the exporters that this cluster may connect to, in IP families that it uses.
/// Exporters whose service type lost the conflict, and fenced ones, are left out.
fn endpoints(service: &VisibleService<'_>, context: &PlanContext) -> Option<BTreeSet<DnsEndpoint>> {
    // `may_call` does not depend on the time.
    let caller = context.caller(UnixMillis(0));
    let usable = |export: &&Export| {
        let exporter = context.clusters.get(&export.cluster);
        service.import.clusters.contains(&export.cluster)
            && caller.policy_allows(service.id, &export.cluster)
            && !exporter.is_some_and(|exporter| exporter.is_fenced(service.id))
    };
    let exports = service.exports.iter().map(AsRef::as_ref);
    let found: BTreeSet<DnsEndpoint> = exports
        .filter(usable)
        .flat_map(|export| {
            export
                .endpoints
                .iter()
                .map(move |endpoint| (export, endpoint))
        })
        .filter(|(_, endpoint)| endpoint.ready)
        .flat_map(|(export, endpoint)| {
            addresses(service, export, endpoint, context)
                .into_iter()
                .map(|address| DnsEndpoint {
                    cluster: export.cluster.clone(),
                    hostname: endpoint
                        .hostname
                        .as_ref()
                        .map_or_else(|| address_label(address), ToString::to_string),
                    address,
                    is_drained: !caller.may_call(service.id, &export.cluster),
                    target_ports: endpoint.target_ports.clone(),
                })
        })
        .collect();
    if found.is_empty() {
        return None;
    }

    Some(found)
}

/// The address of the import that an endpoint in another network has for itself, if any. Otherwise
/// its own address.
fn addresses(
    service: &VisibleService<'_>,
    export: &Export,
    endpoint: &Endpoint,
    context: &PlanContext,
) -> Vec<IpAddr> {
    let network = |cluster| {
        context
            .clusters
            .get(cluster)
            .map(|cluster| &cluster.network)
    };

    match &endpoint.vip_service {
        Some(name) if network(&export.cluster) != network(&context.cluster) => {
            let Some((vip, access)) = service.pod_vips.get(name) else {
                return Vec::new();
            };
            import_addresses(vip, access, context)
        }
        _ => Vec::from_iter(
            context
                .vip_view
                .uses(endpoint.address)
                .then_some(endpoint.address),
        ),
    }
}

/// An address as a DNS label: `10-0-0-1`, `fd00-0-0-0-0-0-0-1`. IPv6 is not shortened: a label may
/// not begin with `-`.
fn address_label(address: IpAddr) -> String {
    match address {
        IpAddr::V4(v4) => v4.to_string().replace('.', "-"),
        IpAddr::V6(v6) => v6
            .segments()
            .map(|segment| format!("{segment:x}"))
            .join("-"),
    }
}
