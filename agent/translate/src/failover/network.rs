//! The clients that NetworkPolicies admit to a port of some pods.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::client_filter::{ClientFilter, ClientSet};
use agent_ir::Workload;
use agent_objects::source_state::{Reason, SourceState};
use agent_objects::{
    CNI_POLICY_KINDS, IpBlock, Kind, LabelSelector, NetworkPeer, NetworkPolicy, PodPort, Table,
};
use federation_model::Namespace;

use super::services::PodClass;
use crate::ingress::NamespaceLabels;
use agent_policy::ranges_where;

pub(super) type PodFilter = ClientFilter<Arc<PodGroup>>;
type PodSet = ClientSet<Arc<PodGroup>>;

/// The pods that one of several selectors matches.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PodGroup {
    by_name: BTreeMap<Arc<str>, BTreeSet<LabelSelector>>,
    /// Selectors of namespaces, each with the selector of their pods.
    by_labels: BTreeSet<(LabelSelector, LabelSelector)>,
}

impl PodGroup {
    fn add(&mut self, namespace: &Arc<str>, pods: &LabelSelector) {
        let selectors = self.by_name.entry(Arc::clone(namespace)).or_default();
        selectors.insert(pods.clone());
    }

    /// Adds the pods of a peer in a policy of `namespace`.
    fn add_peer(&mut self, namespace: &Arc<str>, peer: &NetworkPeer) {
        match (&peer.namespace_selector, &peer.pod_selector) {
            (Some(namespaces), pods) => {
                let pods = pods.clone().unwrap_or_default();
                self.by_labels.insert((namespaces.clone(), pods));
            }
            (None, Some(pods)) => self.add(namespace, pods),
            (None, None) => {}
        }
    }

    /// `None` if it has no selector.
    fn shared(self) -> Option<Arc<Self>> {
        if self == Self::default() {
            return None;
        }
        Some(Arc::new(self))
    }

    /// The namespaces that it names.
    pub(super) fn named_namespaces(&self) -> impl Iterator<Item = &Arc<str>> {
        self.by_name.keys()
    }

    /// Its selectors for the pods of a namespace. No selector of namespaces matches one that is
    /// being deleted, because the agent drops its labels.
    pub(super) fn selectors<'a>(
        &'a self,
        namespace: &Namespace,
        namespaces: &'a NamespaceLabels,
    ) -> impl Iterator<Item = &'a LabelSelector> + use<'a> {
        let labels = namespaces.get(namespace);
        let matching = self.by_labels.iter();
        let matching = matching.filter(move |(it, _)| labels.is_some_and(|own| it.matches(own)));

        let named = self.by_name.get(namespace.as_str()).into_iter().flatten();
        named.chain(matching.map(|(_, pods)| pods))
    }
}

/// Whether a filter admits a pod that connects from `address`.
pub(super) fn admits(
    filter: &PodFilter,
    client: &Workload,
    address: Option<IpAddr>,
    namespaces: &NamespaceLabels,
) -> bool {
    filter.admits(address, |group| {
        let mut selectors = group.selectors(&client.namespace, namespaces);
        selectors.any(|selector| selector.matches(&client.labels))
    })
}

/// Adds what the ingress rules of some pods require. Returns whether a policy that may not select
/// them has restricted the filter.
pub(super) fn require_ingress(
    filter: &mut PodFilter,
    policies: &Table<NetworkPolicy>,
    pods: &PodClass,
    has_all_labels: bool,
    port: &PodPort<'_>,
) -> bool {
    let own = policies.group(|key| (*key.namespace).cmp(pods.namespace.as_str()));
    let possible = own.filter(|(_, policy)| policy.may_isolate(&pods.labels));
    let (certain, doubtful): (Vec<_>, Vec<_>) = possible
        .map(|(_, policy)| policy)
        .partition(|policy| is_selected(policy.pod_selector(), &pods.labels, has_all_labels));

    // Each policy that selects a pod only admits more clients.
    let mut alternatives = Vec::new();
    if !certain.is_empty() {
        alternatives.push(certain.as_slice());
    } else if !has_all_labels {
        alternatives.extend(doubtful.chunks(1));
    }

    let namespace = pods.namespace.as_str().into();
    let mut is_restricted = false;
    for policies in alternatives {
        if let Some(set) = admitted_by(policies, &namespace, port) {
            filter.require(set);
            is_restricted = true;
        }
    }
    is_restricted && !has_all_labels && !doubtful.is_empty()
}

fn is_selected(selector: &LabelSelector, labels: &BTreeMap<String, String>, has_all: bool) -> bool {
    if has_all {
        selector.matches(labels)
    } else {
        selector.must_match(labels)
    }
}

/// `None` for all clients.
fn admitted_by(
    policies: &[&Arc<NetworkPolicy>],
    namespace: &Arc<str>,
    port: &PodPort<'_>,
) -> Option<PodSet> {
    let mut group = PodGroup::default();
    let mut blocks = Vec::new();

    let rules = policies.iter().flat_map(|policy| policy.ingress());
    for rule in rules.filter(|rule| rule.includes(port)) {
        if rule.peers().is_empty() {
            return None;
        }
        for peer in rule.peers() {
            group.add_peer(namespace, peer);
            blocks.extend(&peer.ip_block);
        }
    }

    let addresses = blocks.into_iter().flat_map(|block| {
        let all = block.except.iter().chain([&block.cidr]);
        ranges_where(all, |address| contains(block, address))
    });
    Some(ClientSet {
        only_for: None,
        pods: group.shared(),
        addresses: addresses.collect(),
    })
}

fn contains(block: &IpBlock, address: IpAddr) -> bool {
    block.cidr.0.contains(&address) && !block.except.iter().any(|it| it.0.contains(&address))
}

/// The pods whose outgoing connections a policy restricts.
pub(super) fn restricted_clients(policies: &Table<NetworkPolicy>) -> Option<Arc<PodGroup>> {
    let mut group = PodGroup::default();
    for (key, policy) in policies.iter().filter(|(_, it)| it.restricts_egress()) {
        group.add(&key.namespace, policy.pod_selector());
    }
    group.shared()
}

/// The pods whose egress rules allow a port of some pods. `labels` are those of their namespace.
pub(super) fn allowed_by_egress(
    policies: &Table<NetworkPolicy>,
    pods: &PodClass,
    has_all_labels: bool,
    labels: Option<&Arc<BTreeMap<String, String>>>,
    port: &PodPort<'_>,
) -> Option<Arc<PodGroup>> {
    let is_peer = |peer: &NetworkPeer, namespace: &str| {
        if let Some(block) = &peer.ip_block {
            let has_all = block.cidr.0.prefix_len() == 0 && block.except.is_empty();
            return has_all || pods.addresses.iter().any(|it| contains(block, *it));
        }

        let has_namespace = match &peer.namespace_selector {
            Some(selector) => labels.is_some_and(|labels| selector.matches(labels)),
            None => peer.pod_selector.is_some() && namespace == pods.namespace.as_str(),
        };
        let selector = peer.pod_selector.as_ref();
        has_namespace && selector.is_none_or(|it| is_selected(it, &pods.labels, has_all_labels))
    };

    let mut group = PodGroup::default();
    for (key, policy) in policies.iter().filter(|(_, it)| it.restricts_egress()) {
        let mut rules = policy.egress().iter().filter(|rule| rule.includes(port));
        if rules.any(|rule| {
            rule.peers().is_empty() || rule.peers().iter().any(|it| is_peer(it, &key.namespace))
        }) {
            group.add(&key.namespace, policy.pod_selector());
        }
    }
    group.shared()
}

/// One cause for each namespace with a network policy that the agent cannot evaluate. The empty
/// name stands for all namespaces.
pub fn unevaluated_policies(source: &SourceState) -> BTreeMap<Arc<str>, String> {
    let mut causes = BTreeMap::new();
    for (kind, policies) in &source.objects.cni_policies {
        for key in policies.keys() {
            causes
                .entry(Arc::clone(&key.namespace))
                .or_insert_with(|| format!("only the CNI can evaluate the {kind} {key}"));
        }
    }

    let forbidden = source.problems.iter();
    for problem in forbidden.filter(|problem| problem.reason == Reason::Forbidden) {
        let mut kinds = CNI_POLICY_KINDS.iter().chain([&NetworkPolicy::RESOURCE]);
        if let Some(kind) = kinds.find(|kind| problem.object == Some(kind.plural.into())) {
            causes.insert("".into(), format!("the agent may not read {}", kind.plural));
        }
    }
    causes
}
