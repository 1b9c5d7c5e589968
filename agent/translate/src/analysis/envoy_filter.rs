//! Checks of EnvoyFilters.

use agent_objects::FieldPath;
use agent_objects::source_state::Reason;
use agent_policy::envoy_filter::{EnvoyFilter, ISTIO_VERSION, Operation};

use super::Checker;

impl Checker<'_> {
    pub(super) fn envoy_filter(&mut self, filter: &EnvoyFilter) {
        if !self.settings.allows_envoy_filters(&self.key.namespace) {
            let message = "is ignored outside of a root namespace; add the namespace to the chart value sidecars.envoyFilterNamespaces";
            self.warn(
                Reason::NotRootNamespace,
                FieldPath::of(&["metadata", "namespace"]),
                message,
            );
        }

        for (index, patch) in filter.patches.iter().enumerate() {
            if patch.operation == Operation::OtherVersion {
                let field = FieldPath::of(&["spec", "configPatches"]).index(index);
                let message = format!(
                    "has no effect, because its proxyVersion does not match {ISTIO_VERSION}: remove proxyVersion to apply it"
                );
                self.warn(Reason::FieldIgnored, field, message);
            }
        }
    }
}
