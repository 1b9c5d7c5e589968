//! Which pods accept connections with and without mTLS, by their PeerAuthentications.

use std::collections::BTreeMap;

use agent_data_plane::sidecars::PortSet;
use agent_ir::Workload;
use agent_objects::{ObjectKey, PeerAuthentication, PeerMode, Table};
use agent_policy::{RootNamespaces, Source, matches_labels};

type Named<'a> = (&'a ObjectKey, &'a PeerAuthentication);

/// The PeerAuthentications of a cluster. The smallest scope applies: workload, namespace, all
/// namespaces.
#[derive(Debug)]
pub struct PeerPolicies<'a> {
    /// The oldest of each scope first.
    all: Vec<Named<'a>>,
    /// Policies of these namespaces without a selector apply to all namespaces.
    root: &'a RootNamespaces,
}

impl<'a> PeerPolicies<'a> {
    /// The policies, with the root namespaces.
    pub fn new(policies: &'a Table<PeerAuthentication>, root: &'a RootNamespaces) -> Self {
        let mut all: Vec<_> = policies
            .iter()
            .map(|(key, policy)| (key, policy.as_ref()))
            .collect();
        all.sort_by_key(|(key, policy)| (&policy.created, *key));
        Self { all, root }
    }

    /// Sets the mTLS modes of a workload. Its proxy sees only the `redirected` ports.
    pub(crate) fn apply(&self, workload: &mut Workload, redirected: &PortSet) {
        let selected = self.select(workload.namespace.as_str(), &workload.labels);
        workload.mtls_required = ports(&selected, |mode| mode == PeerMode::Strict);
        if workload.mode.has_proxy() {
            workload.mtls_accepted =
                ports(&selected, |mode| mode != PeerMode::Disable).and(redirected);
        }

        workload.mtls_sources = selected
            .iter()
            .map(|(key, _)| Source::new("PeerAuthentication", key))
            .collect();
    }

    /// The ports that accept only mTLS in pods with these labels, which may not exist yet.
    pub fn required_by_labels(
        &self,
        namespace: &str,
        labels: &BTreeMap<String, String>,
    ) -> PortSet {
        ports(&self.select(namespace, labels), |mode| {
            mode == PeerMode::Strict
        })
    }

    /// The policy of each scope, the smallest scope first.
    fn select(&self, namespace: &str, labels: &BTreeMap<String, String>) -> Vec<Named<'a>> {
        let find = |namespace: &str, has_selector: bool| {
            self.all
                .iter()
                .copied()
                .find(|(key, PeerAuthentication { selector, .. })| {
                    *key.namespace == *namespace
                        && selector.is_empty() != has_selector
                        && matches_labels(selector, labels)
                })
        };

        let of_roots = self.root.iter().map(|root| find(root.as_str(), false));
        [find(namespace, true), find(namespace, false)]
            .into_iter()
            .chain(of_roots)
            .flatten()
            .collect()
    }
}

/// The ports with such a mode. Only the policy of a workload can name single ports.
fn ports(selected: &[Named<'_>], has: impl Fn(PeerMode) -> bool) -> PortSet {
    let by_default = has(selected
        .iter()
        .find_map(|(_, policy)| policy.mode)
        .unwrap_or(PeerMode::Permissive));
    let named = selected
        .iter()
        .filter(|(_, policy)| !policy.selector.is_empty())
        .flat_map(|(_, policy)| &policy.ports);

    let exceptions = named.filter(|(_, mode)| mode.is_some_and(|mode| has(mode) != by_default));
    PortSet {
        by_default,
        exceptions: exceptions.map(|(port, _)| *port).collect(),
    }
}
