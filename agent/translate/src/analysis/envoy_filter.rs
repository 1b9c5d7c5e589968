//! Checks of EnvoyFilters.

use agent_objects::FieldPath;
use agent_objects::source_state::Reason;

use super::Checker;

impl Checker<'_> {
    pub(super) fn envoy_filter(&mut self) {
        if !self.settings.allows_envoy_filters(&self.key.namespace) {
            let message = "is ignored outside of a root namespace; add the namespace to the chart value sidecars.envoyFilterNamespaces";
            self.warn(Reason::NotRootNamespace, FieldPath::of(&["metadata", "namespace"]), message);
        }
    }
}
