//! The ports of a Service.

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use federation_model::export::{MAX_PORTS, Protocol};
use federation_model::{ExportKind, PortName, ServicePort};
use k8s_openapi::api::core::v1::{ServicePort as KubePort, ServiceSpec};

use super::{invalid_field, shorten};
use crate::local::InvalidExport;

/// Maximum length of `appProtocol` in bytes: an IANA service name or a qualified name (KEP-2528).
const MAX_APP_PROTOCOL: usize = 253 + 1 + 63;

/// Parses and checks `spec.ports`. Names are unique, and required if there are several ports. Pairs
/// of protocol and number are unique. Only a headless Service may have no ports.
pub(super) fn ports(
    spec: &ServiceSpec,
    kind: ExportKind,
) -> Result<Vec<ServicePort>, InvalidExport> {
    let given = spec.ports.as_deref().unwrap_or_default();
    if given.is_empty() && kind != ExportKind::Headless {
        return Err(invalid_field(
            "spec.ports",
            "a Service with a cluster IP needs at least one port",
        ));
    }

    if given.len() > MAX_PORTS {
        return Err(invalid_field(
            "spec.ports",
            format!("{} ports, at most {MAX_PORTS} are allowed", given.len()),
        ));
    }

    let mut names = BTreeSet::new();
    let mut numbers = BTreeSet::new();
    let mut ports = Vec::with_capacity(given.len());

    for (index, port) in given.iter().enumerate() {
        let parsed = parse_port(index, port)?;
        if given.len() > 1 && parsed.name.is_none() {
            let problem = "is required if there are several ports";
            return Err(invalid_field(format!("spec.ports[{index}].name"), problem));
        }

        if let Some(name) = &parsed.name
            && !names.insert(name.clone())
        {
            return Err(invalid_field(
                format!("spec.ports[{index}].name"),
                format!("{name} is used by two ports"),
            ));
        }

        if !numbers.insert((parsed.protocol, parsed.port)) {
            let problem = format!("{} is used twice for the same protocol", parsed.port);
            return Err(invalid_field(format!("spec.ports[{index}].port"), problem));
        }

        ports.push(parsed);
    }

    Ok(ports)
}

fn parse_port(index: usize, port: &KubePort) -> Result<ServicePort, InvalidExport> {
    let path = |leaf: &str| format!("spec.ports[{index}].{leaf}");
    let number = u16::try_from(port.port).ok().and_then(NonZeroU16::new);
    let number = number.ok_or_else(|| {
        invalid_field(
            path("port"),
            format!("{} is not a port number from 1 to 65535", port.port),
        )
    })?;

    let protocol = protocol(port.protocol.as_deref())
        .map_err(|problem| invalid_field(path("protocol"), problem))?;

    let name = match port.name.as_deref() {
        None | Some("") => None,
        Some(name) => Some(
            name.parse::<PortName>()
                .map_err(|error| invalid_field(path("name"), error))?,
        ),
    };

    let app_protocol = port.app_protocol.clone().filter(|text| !text.is_empty());
    if let Some(text) = &app_protocol
        && (text.len() > MAX_APP_PROTOCOL || !text.chars().all(|c| c.is_ascii_graphic()))
    {
        let problem = format!("{:?} is not an application protocol", shorten(text));
        return Err(invalid_field(path("appProtocol"), problem));
    }

    Ok(ServicePort {
        name,
        protocol,
        app_protocol,
        port: number,
    })
}

/// Parses the protocol of a port. The default is TCP, as in Kubernetes.
pub(super) fn protocol(text: Option<&str>) -> Result<Protocol, String> {
    match text {
        None | Some("" | "TCP") => Ok(Protocol::Tcp),
        Some("UDP") => Ok(Protocol::Udp),
        Some("SCTP") => Ok(Protocol::Sctp),
        Some(other) => Err(format!(
            "{:?} is not a protocol; use TCP, UDP or SCTP",
            shorten(other)
        )),
    }
}
