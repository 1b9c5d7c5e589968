//! Checks of Istio Gateways, and of VirtualServices for them.

use agent_inject::gateway::GATEWAY_POD_LABEL;
use agent_objects::source_state::Reason;
use agent_objects::{FieldPath, IstioGateway, ServerHost, VirtualService};
use agent_policy::matches_labels;

use super::Checker;

impl Checker<'_> {
    /// Reports a selector that matches the gateway pods of another team, which do not serve it.
    pub(super) fn istio_gateway(&mut self, gateway: &IstioGateway) {
        let Self {
            key,
            settings,
            inventory,
            ..
        } = *self;
        if settings.semantics.gateways().selects_existing_pods {
            return;
        }

        let mut pods = inventory.pods.as_deref().into_iter().flatten();
        let selects_other_team = pods.any(|(namespace, labels)| {
            *namespace.as_str() != *key.namespace
                && !settings.is_root(namespace.as_str())
                && labels.contains_key(GATEWAY_POD_LABEL)
                && matches_labels(&gateway.selector, labels)
        });

        if selects_other_team {
            let message = "matches gateway pods of another namespace, which serve only the Gateways of that namespace: to use them, \
                           move the Gateway there, or add that namespace to the chart value sidecars.rootNamespaces";
            let field = FieldPath::of(&["spec", "selector"]);
            self.warn(Reason::NotRootNamespace, field, message);
        }
    }

    /// What a VirtualService says to gateways.
    pub(super) fn for_gateways(&mut self, service: &VirtualService) {
        let Some(own) = &service.for_gateways else {
            return;
        };

        for name in &own.names {
            let Some(gateway) = self.objects.istio_gateways.get(name) else {
                let message = format!(
                    "there is no valid Istio Gateway {name}; create it or correct the name"
                );

                self.warn(
                    Reason::UnknownGateway,
                    FieldPath::of(&["spec", "gateways"]),
                    message,
                );
                continue;
            };

            let is_common = |host: &ServerHost| {
                host.namespaces.includes(Some(&self.key.namespace))
                    && own.hosts.iter().any(|own| host.name.common(own).is_some())
            };

            let IstioGateway { servers, .. } = gateway.as_ref();
            if !servers
                .iter()
                .flat_map(|server| &server.hosts)
                .any(is_common)
            {
                let message = format!(
                    "no server of Gateway {name} has such a host for this namespace; correct one of them"
                );
                self.warn(
                    Reason::UnusedHost,
                    FieldPath::of(&["spec", "hosts"]),
                    message,
                );
            }

            if let Some(service) = service.at(name) {
                self.virtual_service(&service, true);
            }
        }
    }
}
