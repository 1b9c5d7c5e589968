//! The EndpointSlices with the exports of each cluster (KEP-1645), and the addresses of the local
//! gateways.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use agent_data_plane::ServicePortId;
use federation_model::export::Protocol;
use federation_model::{ClusterId, Endpoint, ExportKind, IpFamily, ServiceId, ServicePort};

use super::DesiredSlice;
use super::imports::vips;
use super::services::ImportedService;
use crate::catalog::Exporter;
use crate::content::{ImportContent, SliceContent, SliceEndpoint, SlicePort, SliceRole};
use crate::input::Input;
use crate::observed::{ObjectName, ObservedObjects};
use crate::{metadata, names};

/// Maximum number of endpoints in one slice (discovery/v1).
pub(crate) const MAX_SLICE: usize = 1_000;

/// The addresses of the local gateways, by IP family.
pub(crate) type Gateways = BTreeMap<IpFamily, Vec<IpAddr>>;

/// The ready gateways. While none is known, as after the start of the agent, those in the existing
/// derived slices: an empty slice would serve no traffic at all.
pub(crate) fn gateways(input: &Input, observed: &ObservedObjects) -> Gateways {
    let slices = observed
        .slices
        .values()
        .filter(|slice| slice.managed)
        .filter_map(|s| s.content.as_ref());

    let derived = slices.filter(|slice| matches!(slice.role, SliceRole::Derived { .. }));
    let addresses: BTreeSet<IpAddr> = if input.gateways.is_empty() {
        derived
            .flat_map(|slice| slice.endpoints.iter().map(|endpoint| endpoint.address))
            .collect()
    } else {
        input.gateways.clone()
    };

    let mut gateways = Gateways::new();

    for address in addresses
        .into_iter()
        .filter(|address| is_valid_endpoint(*address))
        .take(MAX_SLICE)
    {
        gateways
            .entry(IpFamily::of(address))
            .or_default()
            .push(address);
    }

    gateways
}

/// Adds the slices of the exporting clusters that are alive. This cluster counts as alive.
pub(super) fn add_exporters(
    slices: &mut BTreeMap<ObjectName, DesiredSlice>,
    service: &ImportedService<'_>,
    import: &ImportContent,
    input: &Input,
    gateways: &Gateways,
) {
    // The cluster IP of an import follows later, and other replicas need the ports before.
    let families = match import.kind {
        ExportKind::Headless => import.families.clone(),
        ExportKind::ClusterSetIp => vips(service, input).into_iter().map(IpFamily::of).collect(),
    };
    let alive = |cluster: &ClusterId| {
        cluster == &input.plan.cluster || input.catalog.alive.contains(cluster)
    };

    for cluster in service
        .import
        .clusters
        .iter()
        .filter(|cluster| alive(cluster))
    {
        let Some(exporter) = service.exporter(cluster) else {
            continue;
        };

        let ports = match import.kind {
            ExportKind::Headless => exporter.ports.iter().map(exported_port).collect(),
            ExportKind::ClusterSetIp => gateway_ports(service, cluster, input),
        };
        if ports.is_empty() && import.kind == ExportKind::ClusterSetIp {
            continue;
        }

        for family in &families {
            let endpoints = match import.kind {
                ExportKind::Headless => exported_endpoints(exporter, *family),
                ExportKind::ClusterSetIp => {
                    let addresses = gateways.get(family).map(Vec::as_slice).unwrap_or_default();
                    addresses
                        .iter()
                        .map(|address| gateway(*address, exporter.ready))
                        .collect()
                }
            };

            for (index, part) in endpoints.chunks(MAX_SLICE).enumerate() {
                let content = SliceContent {
                    role: SliceRole::Mcs {
                        service: service.id.clone(),
                        source: cluster.clone(),
                    },
                    family: *family,
                    ports: ports.clone(),
                    endpoints: part.to_vec(),
                };

                let name = names::mcs_slice_name(service.id, cluster, *family, index);
                slices.insert(
                    name,
                    DesiredSlice {
                        import: service.id.clone(),
                        content,
                    },
                );
            }
        }
    }
}

/// The ports that `cluster` serves. Traffic for a port goes only to exporters that have it
/// (KEP-1645).
fn gateway_ports(
    service: &ImportedService<'_>,
    cluster: &ClusterId,
    input: &Input,
) -> Vec<SlicePort> {
    let served = service
        .import
        .ports
        .iter()
        .filter(|merged| merged.clusters.contains(cluster));

    let forwarded = served.filter(|merged| merged.port.protocol != Protocol::Sctp);
    forwarded
        .filter_map(|merged| gateway_port(service.id, &merged.port, input))
        .collect()
}

/// The port of the gateways for `port`; `None` while they have no listener for it.
pub(super) fn gateway_port(
    service: &ServiceId,
    port: &ServicePort,
    input: &Input,
) -> Option<SlicePort> {
    let id = ServicePortId {
        service: service.clone(),
        port: port.port,
    };
    Some(SlicePort {
        port: *input.listen_ports.get(&id)?,
        ..exported_port(port)
    })
}

pub(super) fn exported_port(port: &ServicePort) -> SlicePort {
    SlicePort {
        name: port.name.clone(),
        protocol: port.protocol,
        app_protocol: port
            .app_protocol
            .clone()
            .filter(|text| metadata::is_qualified_name(text)),
        port: port.port,
    }
}

pub(super) fn gateway(address: IpAddr, ready: bool) -> SliceEndpoint {
    SliceEndpoint {
        address,
        ready,
        hostname: None,
        zone: None,
        has_zone_hint: false,
    }
}

/// The exporter's own endpoints of one IP family. Sorted, so that their order in the export does
/// not matter.
fn exported_endpoints(exporter: &Exporter, family: IpFamily) -> Vec<SliceEndpoint> {
    let usable = |endpoint: &&Endpoint| {
        IpFamily::of(endpoint.address) == family && is_valid_endpoint(endpoint.address)
    };

    let endpoints = exporter
        .endpoints
        .iter()
        .filter(usable)
        .map(|endpoint| SliceEndpoint {
            address: endpoint.address,
            ready: endpoint.ready,
            hostname: endpoint.hostname.as_ref().map(ToString::to_string),
            zone: endpoint.zone.clone(),
            has_zone_hint: false,
        });

    endpoints.collect::<BTreeSet<_>>().into_iter().collect()
}

/// Whether the API server accepts the address (core/v1, validation of endpoints). One invalid
/// address would make it reject the whole slice.
pub(super) fn is_valid_endpoint(address: IpAddr) -> bool {
    let link_local = match address {
        IpAddr::V4(v4) => v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_unicast_link_local() || v6.to_ipv4_mapped().is_some(),
    };
    !(link_local || address.is_unspecified() || address.is_loopback() || address.is_multicast())
}
