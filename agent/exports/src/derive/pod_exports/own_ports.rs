//! The ports of a pod's export. Clients of a headless Service use the ports of the pod, which the
//! SRV records name. The numbers in the Service also work, unless the pod has such a port itself.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;

use federation_model::export::{MAX_PORTS, Protocol};
use federation_model::{Export, PortName, ServicePort};

use crate::local::LocalEndpoint;

/// The ports of the Service that gateways can forward.
pub(super) fn forwarded(headless: &Export) -> impl Iterator<Item = &ServicePort> {
    headless
        .ports
        .iter()
        .filter(|port| port.protocol != Protocol::Sctp)
}

/// Adds a backend for each target port, and returns all ports of the export.
pub(super) fn add(
    headless: &Export,
    tcp: &mut Vec<LocalEndpoint>,
    udp: &mut Vec<LocalEndpoint>,
) -> Vec<ServicePort> {
    let mut ports: Vec<_> = forwarded(headless).cloned().collect();
    add_for_protocol(Protocol::Tcp, tcp, &mut ports);
    add_for_protocol(Protocol::Udp, udp, &mut ports);

    // A Service with several ports needs their names.
    if ports.len() > 1 {
        for port in ports.iter_mut().filter(|port| port.name.is_none()) {
            port.name = name(None, port.port);
        }
    }

    ports
}

fn add_for_protocol(
    protocol: Protocol,
    backends: &mut Vec<LocalEndpoint>,
    ports: &mut Vec<ServicePort>,
) {
    let mut own = BTreeSet::new();
    let mut service_ports = BTreeMap::new();
    for backend in backends.iter() {
        if let Some(target) = NonZeroU16::new(backend.address.port()) {
            service_ports.entry(target).or_insert(backend.port);
            own.insert(LocalEndpoint {
                port: target,
                ..backend.clone()
            });
        }
    }

    for (target, port) in &service_ports {
        ports.extend(renumbered(ports, protocol, *port, *target));
    }

    backends.retain(|backend| !service_ports.contains_key(&backend.port));
    backends.extend(own);
    backends.retain(|backend| find(ports, protocol, backend.port).is_some());
    backends.sort();
}

/// A copy of `port` with the number `target`. `None` if that number or the new name is taken.
fn renumbered(
    ports: &[ServicePort],
    protocol: Protocol,
    port: NonZeroU16,
    target: NonZeroU16,
) -> Option<ServicePort> {
    let original = find(ports, protocol, port)?;
    let name = Some(name(original.name.as_ref(), target)?);
    let is_taken =
        find(ports, protocol, target).is_some() || ports.iter().any(|port| port.name == name);
    if is_taken || ports.len() >= MAX_PORTS {
        return None;
    }

    Some(ServicePort {
        name,
        port: target,
        ..original.clone()
    })
}

fn find(ports: &[ServicePort], protocol: Protocol, number: NonZeroU16) -> Option<&ServicePort> {
    ports
        .iter()
        .find(|port| port.protocol == protocol && port.port == number)
}

/// It keeps the beginning of the original name, which can declare the application protocol.
fn name(original: Option<&PortName>, number: NonZeroU16) -> Option<PortName> {
    let original = original.map_or("port", PortName::as_str);
    format!("{original}-{number}").parse().ok()
}
