//! Checks of DestinationRules.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_objects::FieldPath;
use agent_objects::source_state::{Reason, Severity};
use agent_policy::{
    Client, DestinationRule, Domain, RuleEntry, RuleHost, ServiceRef, Source, matches_labels,
};

use super::{Checker, list};
use crate::backends::client_tls::{Caller, names_files};
use crate::secrets::may_use_files;

/// Labels that no pod has: they select the place of an endpoint.
const TOPOLOGY_LABELS: &str = "topology.istio.io/";

impl Checker<'_> {
    pub(super) fn destination_rule(&mut self, rule: &Arc<DestinationRule>) {
        self.tls_credentials(rule);

        let RuleHost::Service(service) = &rule.host else {
            return;
        };

        let behavior = self.settings.semantics.destinations();
        let is_wildcard = service.name(&self.settings.cluster_domain).starts_with('*');
        if self.is_ignored(rule, service) || (behavior.expands_service_wildcards && is_wildcard) {
            return;
        }

        let Some(found) = self.find(service) else {
            return;
        };
        if found.is_empty() {
            let host = FieldPath::of(&["spec", "host"]);
            return self.add_unknown_service(Severity::Warning, host, service);
        }

        self.empty_subsets(rule, service);
    }

    /// Reports Secrets and files that clients cannot use.
    fn tls_credentials(&mut self, rule: &DestinationRule) {
        let source = Source::new(self.kind.kind, self.key);

        for message in rule
            .credentials()
            .chain([&String::new()])
            .filter_map(|name| {
                self.inventory
                    .secret_errors
                    .get(&(source.clone(), name.clone()))
            })
        {
            self.add(
                Severity::Error,
                Reason::InvalidCertificate,
                FieldPath::of(&["spec"]),
                format!("connections fail, because {message}"),
            );
        }

        if rule.selector.is_empty()
            && names_files(rule)
            && !may_use_files(&self.key.namespace, None, Caller::Sidecar, self.settings)
        {
            let message = "only the proxies of its namespace load its TLS files, so the clients of other namespaces cannot connect: add a \
                           workloadSelector and give those clients a rule of their own, or move it to a root namespace";
            self.warn(Reason::FileNotAllowed, FieldPath::of(&["spec"]), message);
        }
    }

    fn empty_subsets(&mut self, rule: &DestinationRule, service: &ServiceRef) {
        let is_extended = self
            .inventory
            .catalog
            .get(Domain::Cluster, &service.id)
            .is_some_and(|entry| entry.spans_clusters);

        let is_local = service.domain != Some(Domain::Clusterset) && !is_extended;
        let local = if is_local {
            self.inventory.endpoints.get(&service.id)
        } else {
            None
        };

        let endpoints: Vec<_> = local.into_iter().flatten().collect();

        for (name, subset) in &rule.subsets {
            let is_by_topology = subset
                .labels
                .keys()
                .any(|label| label.starts_with(TOPOLOGY_LABELS));

            // Without any endpoint, the subset is not the cause.
            if !endpoints.is_empty()
                && !is_by_topology
                && !endpoints
                    .iter()
                    .any(|endpoint| matches_labels(&subset.labels, endpoint))
            {
                let message = format!(
                    "no ready pod of Service {} with a sidecar has the labels of the subset {name:?}: correct them, or start such pods",
                    service.id
                );

                self.warn(
                    Reason::EmptySubset,
                    FieldPath::of(&["spec", "subsets"]),
                    message,
                );
            }
        }
    }

    /// Reports why not even the clients of its own namespace follow a rule.
    fn is_ignored(&mut self, rule: &DestinationRule, service: &ServiceRef) -> bool {
        let field = FieldPath::of(&["spec", "host"]);
        let own = self.key.namespace.parse().ok();
        let mut owners = self.owners(service);
        let behavior = self.settings.semantics.destinations();
        let namespaces: BTreeSet<_> = owners.iter().map(|(_, owner)| owner.clone()).collect();
        let is_for_any_owner = behavior.depends_on_client
            || !rule.selector.is_empty()
            || self.root.contains(&self.key.namespace);
        owners.retain(|(_, owner)| is_for_any_owner || own.as_ref() == Some(owner));

        if owners.is_empty() && !namespaces.is_empty() {
            let message = format!(
                "is ignored, because it must be in the namespace of its Service or ServiceEntry, or in a root namespace: move it to {}",
                list(namespaces)
            );
            self.warn(Reason::OtherNamespace, field, message);
            return true;
        }

        let client = Client {
            namespace: own.as_ref(),
            labels: &rule.selector,
        };
        let applied: Vec<_> = owners
            .iter()
            .filter_map(|(host, owner)| self.rules.select(host, owner, client))
            .collect();

        let is_own = |entry: &&RuleEntry| {
            own.as_ref() == Some(&entry.namespace) && entry.name == self.key.name
        };
        if behavior.merges_rules || applied.iter().any(is_own) {
            return false;
        }

        let Some(other) = applied.first() else {
            return false;
        };

        let message = format!(
            "is ignored, because DestinationRule {other} has the same host: only the oldest one applies, so merge them"
        );
        self.warn(Reason::SameHost, field, message);
        true
    }
}
