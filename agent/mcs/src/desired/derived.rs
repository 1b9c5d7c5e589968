//! Derived Services: they make the kube-proxy of every node forward an import's VIPs to the local gateways.

use federation_model::export::Protocol;
use federation_model::{ServiceId, ServicePort};

use crate::content::{DerivedContent, ImportContent};
use crate::observed::ObjectName;
use crate::{metadata, names};

/// The derived Service of an import; `None` if the import has no VIP, or only SCTP ports. It does not depend on which
/// clusters are alive.
pub(super) fn derived(id: &ServiceId, import: &ImportContent) -> Option<(ObjectName, DerivedContent)> {
    if import.ips.is_empty() {
        return None;
    }
    let forwarded = import.ports.iter().filter(|port| port.protocol != Protocol::Sctp);
    let mut ports: Vec<ServicePort> = forwarded.map(derived_port).collect();
    ports.sort_by_key(|port| (port.port, port.protocol));
    if ports.is_empty() {
        return None;
    }
    let content = DerivedContent {
        import: id.clone(),
        ports,
        session_affinity: import.session_affinity,
        selector: false,
        vips: import.ips.clone(),
    };
    Some((names::derived_name(id), content))
}

fn derived_port(port: &ServicePort) -> ServicePort {
    ServicePort {
        name: names::derived_port_name(port),
        app_protocol: port.app_protocol.clone().filter(|text| metadata::is_qualified_name(text)),
        ..port.clone()
    }
}
