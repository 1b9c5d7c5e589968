//! Checks of Istio Gateways, and of VirtualServices for them.

use agent_objects::source_state::Reason;
use agent_objects::{FieldPath, IstioGateway, ServerHost, VirtualService};

use super::Checker;

impl Checker<'_> {
    /// What a VirtualService says to gateways.
    pub(super) fn for_gateways(&mut self, service: &VirtualService) {
        let Some(own) = &service.for_gateways else { return };
        for name in &own.names {
            let Some(gateway) = self.objects.istio_gateways.get(name) else {
                let message =
                    format!("there is no valid Istio Gateway {name}; create it or correct the name");
                self.warn(Reason::UnknownGateway, FieldPath::of(&["spec", "gateways"]), message);
                continue;
            };
            let is_common = |host: &ServerHost| {
                host.namespaces.includes(Some(&self.key.namespace))
                    && own.hosts.iter().any(|own| host.name.common(own).is_some())
            };
            let IstioGateway { servers, .. } = gateway.as_ref();
            if !servers.iter().flat_map(|server| &server.hosts).any(is_common) {
                let message = format!(
                    "no server of Gateway {name} has such a host for this namespace; correct one of them"
                );
                self.warn(Reason::UnusedHost, FieldPath::of(&["spec", "hosts"]), message);
            }
            if let Some(service) = service.at(name) {
                self.virtual_service(&service, true);
            }
        }
    }
}
