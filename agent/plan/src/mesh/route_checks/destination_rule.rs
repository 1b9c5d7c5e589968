//! Checks of DestinationRules.

use std::sync::Arc;

use agent_objects::{FieldPath, ObjectKey};
use agent_policy::{DestinationRule, Domain, matches_labels};

use super::Checker;
use crate::mesh::routing::is_for_all;
use crate::source_state::{Reason, Severity};

/// Labels that no pod has: they select the place of an endpoint.
const TOPOLOGY_LABELS: &str = "topology.istio.io/";

impl Checker<'_> {
    pub(super) fn destination_rule(&mut self, rule: &Arc<DestinationRule>) {
        let host = FieldPath::of(&["spec", "host"]);
        if !is_for_all(self.key, &rule.service, self.root) {
            let namespace = &rule.service.id.namespace;
            let message = format!(
                "is ignored, because the DestinationRules of a Service must be in its namespace or the root namespace: move it to {namespace}"
            );
            return self.warn(Reason::OtherNamespace, host, message);
        }
        let applied = self.rules_of(&rule.service);
        if let Some((other, _)) = applied.first().filter(|_| !applied.iter().any(|(key, _)| *key == self.key))
        {
            return self.warn_same_host(other);
        }
        let Some(found) = self.find(&rule.service) else { return };
        if found.is_empty() {
            return self.add_unknown_service(Severity::Warning, host, &rule.service);
        }
        let local = self
            .inventory
            .endpoints
            .get(&rule.service.id)
            .filter(|_| rule.service.domain != Some(Domain::Clusterset));
        let endpoints: Vec<_> = local.into_iter().flatten().collect();
        for (name, subset) in &rule.subsets {
            let is_by_topology = subset.labels.keys().any(|label| label.starts_with(TOPOLOGY_LABELS));
            // Without any endpoint, the subset is not the cause.
            if !endpoints.is_empty()
                && !is_by_topology
                && !endpoints.iter().any(|endpoint| matches_labels(&subset.labels, endpoint))
            {
                let message = format!(
                    "no ready pod of Service {} with a sidecar has the labels of the subset {name:?}: correct them, or start such pods",
                    rule.service.id
                );
                self.warn(Reason::EmptySubset, FieldPath::of(&["spec", "subsets"]), message);
            }
        }
    }

    pub(super) fn warn_same_host(&mut self, other: &ObjectKey) {
        let message = format!(
            "is ignored, because DestinationRule {other} has the same host: only the oldest one applies, so merge them"
        );
        self.warn(Reason::SameHost, FieldPath::of(&["spec", "host"]), message);
    }
}
