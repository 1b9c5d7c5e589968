//! Derived Services: they give an import an address that the kube-proxy of every node forwards.

use std::collections::BTreeSet;

use agent_imports::pod_access::prefers_zone;
use federation_model::export::{Protocol, SessionAffinity};
use federation_model::{ExportKind, Import, ServiceId, ServicePort};

use super::imports::vips;
use super::services::ImportedService;
use crate::content::{DerivedContent, DerivedKind};
use crate::input::Input;
use crate::observed::{ObjectName, ObservedObjects};
use crate::{metadata, names};

/// The derived Service of an import. It does not depend on which clusters are alive. `None` if the
/// import has no VIP or only SCTP ports.
pub(super) fn derived(
    service: &ImportedService<'_>,
    input: &Input,
    observed: &ObservedObjects,
) -> Option<(ObjectName, DerivedContent)> {
    let name = choose_name(service.id, observed);

    let headless = DerivedContent {
        import: service.id.clone(),
        kind: DerivedKind::Headless,
        ports: Vec::new(),
        is_direct: false,
        session_affinity: SessionAffinity::None,
        prefers_zone: false,
        selector: false,
    };

    if service.import.kind == ExportKind::Headless {
        return Some((name, headless));
    }

    let existing = observed
        .derived
        .get(&name)
        .and_then(|existing| existing.content.as_ref());

    let ports = derived_ports(service.import, existing);
    if ports.is_empty() || vips(service, input).is_empty() {
        return None;
    }

    let is_direct = input.access(service.id).local_path.is_direct();
    let session_affinity = service.import.session_affinity;
    let prefers_zone = input.plan.pod_access.gateway_zones.is_some()
        && prefers_zone(service.import.traffic_distribution.as_deref());

    Some((
        name,
        DerivedContent {
            kind: DerivedKind::ClusterIp,
            ports,
            is_direct,
            session_affinity,
            prefers_zone,
            ..headless
        },
    ))
}

/// An existing Service keeps its name, because a new one would have another cluster IP.
fn choose_name(import: &ServiceId, observed: &ObservedObjects) -> ObjectName {
    let hashed = names::derived_name(import);
    let is_managed =
        |name: &ObjectName| observed.derived.get(name).map(|existing| existing.managed);
    let has_hashed = is_managed(&hashed) == Some(true);

    match names::readable_name(import) {
        Some(readable) if !has_hashed && is_managed(&readable).unwrap_or(true) => readable,
        _ => hashed,
    }
}

/// The TCP and UDP ports of the import. A port has the name that it has in the import, with three
/// exceptions: it has no name, that name is not free, or clients may already use its numbered name.
fn derived_ports(import: &Import, existing: Option<&DerivedContent>) -> Vec<ServicePort> {
    let all = import.ports.iter().map(|merged| &merged.port);
    let forwarded: Vec<_> = all.filter(|it| it.protocol != Protocol::Sctp).collect();
    let mut taken: BTreeSet<_> = forwarded
        .iter()
        .filter_map(|port| names::numbered_port_name(port))
        .collect();

    let mut ports = Vec::new();
    for port in forwarded {
        let numbered = names::numbered_port_name(port);
        let mut existing_ports = existing.iter().flat_map(|service| &service.ports);
        let keeps_numbered = existing_ports.any(|it| it.name == numbered);

        let name = match &port.name {
            Some(own) if !keeps_numbered && !taken.contains(own) => Some(own.clone()),
            _ => numbered,
        };
        taken.extend(name.clone());

        ports.push(ServicePort {
            name,
            app_protocol: port
                .app_protocol
                .clone()
                .filter(|text| metadata::is_qualified_name(text)),
            ..port.clone()
        });
    }

    ports.sort_by_key(|port| (port.port, port.protocol));
    ports
}
