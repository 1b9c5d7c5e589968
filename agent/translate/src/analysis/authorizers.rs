//! What a policy with the action `CUSTOM` denies without asking its authorizer.

use agent_objects::source_state::Reason;
use agent_objects::{FieldPath, ServerKind};
use agent_policy::{
    Attribute, AuthorizationPolicy, AuthorizationRule, GatewayTarget, PolicyAction, PolicyTarget,
    Selection, Truth, gateway_labels, matches_labels,
};

use super::Checker;

impl Checker<'_> {
    pub(super) fn authorizer(&mut self, policy: &AuthorizationPolicy) {
        if !is_asking(policy) {
            return;
        }

        self.second_authorizer(policy);
        let has_no_ports = |rule: &AuthorizationRule| {
            !rule
                .conditions()
                .any(|condition| matches!(condition.attribute, Attribute::Port(_)))
        };
        let Some(index) = policy.rules.iter().position(has_no_ports) else {
            return;
        };

        let of_service = policy
            .selection
            .labels()
            .and_then(|selector| self.tcp_port(selector));

        if let Some(port) = of_service.or_else(|| self.tcp_server(&policy.selection)) {
            let message = format!(
                "{port}, where it denies connections without asking the authorizer; add the ports of the pods that it is for"
            );
            self.warn(
                Reason::AuthorizerNotAsked,
                FieldPath::of(&["spec", "rules"]).index(index),
                message,
            );
        }
    }

    fn second_authorizer(&mut self, policy: &AuthorizationPolicy) {
        let overlaps = |other: &Selection| match (policy.selection.labels(), other.labels()) {
            (Some(own), Some(other)) => matches_labels(own, other) || matches_labels(other, own),
            _ => policy.selection == *other,
        };

        let other = self
            .objects
            .authorization_policies
            .iter()
            .find(|(key, other)| {
                is_asking(other)
                    && other.action != policy.action
                    && self.reaches(key, &self.key.namespace)
                    && overlaps(&other.selection)
            });

        if let Some((key, _)) = other {
            let message = format!(
                "AuthorizationPolicy {key} names another provider for these workloads, and a proxy denies what needs a second one; use one \
                 provider"
            );

            self.warn(
                Reason::AuthorizerNotAsked,
                FieldPath::of(&["spec", "provider", "name"]),
                message,
            );
        }
    }

    /// Describes a server of a selected Istio Gateway that does not read HTTP.
    fn tcp_server(&self, selection: &Selection) -> Option<String> {
        let gateways = self.objects.istio_gateways.iter();
        let mut reached = gateways.filter(|(key, _)| self.reaches(self.key, &key.namespace));

        reached.find_map(|(key, gateway)| {
            let server = gateway.servers.iter().find(|server| {
                !matches!(
                    server.kind,
                    ServerKind::Http { .. }
                        | ServerKind::Https(_)
                        | ServerKind::Mesh { is_http: true }
                )
            })?;

            let target = GatewayTarget::new(&gateway_labels(&gateway.selector), [].into());
            if selection.includes(PolicyTarget::Gateway(&target)) == Truth::True {
                Some(format!("port {} of Gateway {key} is not HTTP", server.port))
            } else {
                None
            }
        })
    }
}

fn is_asking(policy: &AuthorizationPolicy) -> bool {
    matches!(policy.action, PolicyAction::Custom(_)) && !policy.is_dry_run
}
