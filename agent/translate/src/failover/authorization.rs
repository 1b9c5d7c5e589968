//! What the PeerAuthentications and AuthorizationPolicies of some pods require on one port.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_policy::{
    Attribute, Authorization, AuthorizationPolicy, ByNamespace, Call, Connection, IpRange,
    MatchEffect, PolicyKey, PolicySet, PolicyTarget, RequestAuthentication, Sent, Truth, Verdict,
    matches_labels,
};
use federation_model::export::Protocol;
use federation_model::{AppProtocol, Namespace, SpiffeId, TrustDomain};

use super::guard::LocalPolicies;
use super::services::{LocalPort, PodClass};
use crate::workloads::peer_authentication::PeerPolicies;

type Labels = BTreeMap<String, String>;

/// The checks of the local pods for one of their ports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PodCheck {
    rules: Arc<Authorization>,
    port: NonZeroU16,
    /// Whether the proxy of the pods reads no HTTP on the port.
    is_opaque: bool,
    /// Whether the pods have a proxy, and the port is for UDP.
    filters_datagrams: bool,
    requires_mtls: bool,
    /// Whether the application relies on its proxy to verify a token.
    needs_token: bool,
    /// The first policy about requests, as `Kind namespace/name`.
    pub(super) request_policy: Option<String>,
    /// Whether other clusters enforce all those policies too.
    pub(super) is_shared: bool,
}

impl PodCheck {
    /// One check for each number that the port can have, unless the policies admit all clients.
    fn for_labels(
        policies: &LocalPolicies,
        pods: &PodClass,
        labels: &Labels,
        port: &LocalPort,
        number: Option<NonZeroU16>,
    ) -> Vec<Self> {
        let security = &*policies.security;
        let set = security.policy_set(&pods.namespace, PolicyTarget::Pod(Some(labels)));
        let effective = security.lower(&set);

        // A datagram counts as a plaintext connection without HTTP.
        let has_proxy = pods.has_proxy;
        let filters_datagrams = has_proxy && port.protocol == Protocol::Udp;
        let is_opaque = filters_datagrams || (has_proxy && port.app == AppProtocol::Tcp);
        let rules = match (has_proxy, is_opaque) {
            (true, true) => effective.tcp,
            (true, false) => effective.http,
            (false, _) => without_identities(&effective.http).into(),
        };

        let mut authentications = effective.authentications.iter();
        let token = authentications.find(|(_, it)| has_proxy && !is_opaque && is_relied_on(it));
        let mut about_requests = Vec::new();
        if let PolicySet::Selected(selected) = &set
            && !is_opaque
        {
            about_requests.extend(request_policies(&security.rules, &selected.rules));
            about_requests.extend(request_policies(&security.shared, &selected.shared));
        }
        let unshared = about_requests.iter().find(|(_, is_shared)| !is_shared);

        let request_policy = match (token, unshared.or_else(|| about_requests.first())) {
            (Some((name, _)), _) => Some(format!("RequestAuthentication {name}")),
            (None, Some((name, _))) => Some(format!("AuthorizationPolicy {name}")),
            (None, None) => None,
        };

        let strict = PeerPolicies::new(&policies.peer_authentications, &security.root)
            .required_by_labels(pods.namespace.as_str(), labels);
        let numbers = match number {
            Some(number) => BTreeSet::from([number]),
            None => distinct_ports(&rules, &strict.exceptions),
        };

        let checks = numbers.into_iter().map(|number| Self {
            rules: Arc::clone(&rules),
            port: number,
            is_opaque,
            filters_datagrams,
            requires_mtls: has_proxy && !filters_datagrams && strict.contains(number.get()),
            needs_token: token.is_some(),
            request_policy: request_policy.clone(),
            is_shared: token.is_none() && unshared.is_none() && !about_requests.is_empty(),
        });
        checks
            .filter(|check| check.requires_mtls || check.has_rules())
            .collect()
    }

    /// Whether it can deny a client with mTLS.
    pub(super) fn has_rules(&self) -> bool {
        self.needs_token || self.rules.is_enforced()
    }

    /// Whether only the local pods could decide about some clients with mTLS.
    pub(super) fn restricts_proxies_in_doubt(&self) -> bool {
        self.request_policy.is_some() && !self.is_shared
    }

    /// `client` is `None` for plaintext.
    pub(super) fn decide(
        &self,
        own: &TrustDomain,
        client: Option<&SpiffeId>,
        source: Option<IpAddr>,
    ) -> Verdict {
        if self.requires_mtls && client.is_none() {
            return Verdict::Denied;
        }

        let call = Call {
            client,
            port: self.port,
            sent: if self.is_opaque { Sent::Tcp } else { Sent::Any },
            connection: Connection {
                source,
                ..Connection::default()
            },
        };

        let verdict = self.rules.decide(own, call).verdict;
        if self.needs_token {
            verdict.min(Verdict::Depends)
        } else {
            verdict
        }
    }

    /// The blocks to which its rules compare the address of a client.
    pub(super) fn address_blocks(&self) -> Vec<IpRange> {
        self.rules.address_blocks()
    }

    /// Whether the east-west gateway must decide for a client. The proxy of the pods sees only the
    /// gateway, so it neither recognizes a pod by its address nor filters these datagrams.
    pub(super) fn is_hidden_by_gateway(&self, address: IpAddr) -> bool {
        self.filters_datagrams || self.rules.names_pod_at(address)
    }
}

/// The checks for a port of some pods. Pods with unknown labels get those of each selector that can
/// match them. The second result tells whether there is such a selector.
pub(super) fn checks(
    policies: &LocalPolicies,
    pods: &PodClass,
    has_all_labels: bool,
    port: &LocalPort,
) -> (Vec<PodCheck>, bool) {
    let mut variants = BTreeSet::new();
    if !has_all_labels {
        for selector in selectors(policies, &pods.namespace) {
            let mut labels = selector.clone();
            labels.extend(Labels::clone(&pods.labels));
            if matches_labels(selector, &labels) && labels != *pods.labels {
                variants.insert(labels);
            }
        }
    }

    let number = pods.port(port).number.and_then(NonZeroU16::new);
    let mut all = PodCheck::for_labels(policies, pods, &pods.labels, port, number);
    let mut is_doubtful = false;
    for labels in &variants {
        for check in PodCheck::for_labels(policies, pods, labels, port, number) {
            if !all.contains(&check) {
                all.push(check);
                is_doubtful = true;
            }
        }
    }
    (all, is_doubtful)
}

/// The selectors of all policies for the pods of a namespace, except those for ingress gateways.
fn selectors<'a>(
    policies: &'a LocalPolicies,
    namespace: &'a Namespace,
) -> impl Iterator<Item = &'a Labels> {
    let all = &*policies.security;
    let rules = all
        .in_scope(&all.rules, namespace)
        .chain(all.shared_in(namespace));
    let rules = rules.filter_map(|(.., policy)| policy.selection.labels());
    let tokens = all.in_scope(&all.tokens, namespace);
    let tokens = tokens.filter_map(|(.., policy)| policy.selection.labels());

    let peers = &policies.peer_authentications;
    let peers = peers.group(|key| (*key.namespace).cmp(namespace.as_str()));
    let selectors = rules.chain(tokens).chain(peers.map(|(_, it)| &it.selector));
    selectors.filter(|selector| !agent_policy::selects_gateways(selector))
}

/// The names of the policies that read requests, each with whether all clusters enforce it.
fn request_policies(
    table: &ByNamespace<AuthorizationPolicy>,
    keys: &[PolicyKey],
) -> Vec<(String, bool)> {
    let mut found = Vec::new();
    for (namespace, name) in keys {
        if let Some(policy) = table.get(namespace).and_then(|all| all.get(name))
            && policy.can_deny()
            && policy.is_about_requests()
        {
            found.push((format!("{namespace}/{name}"), policy.shared.is_some()));
        }
    }
    found
}

/// Any client can omit an optional token. It cannot forge the headers with the claims.
fn is_relied_on(authentication: &RequestAuthentication) -> bool {
    authentication.issuers.iter().any(|issuer| {
        issuer.is_required || issuer.claims_header.is_some() || !issuer.claim_headers.is_empty()
    })
}

/// No proxy checks the identities of local clients at these pods. Rules about identities are there
/// for the clients of other clusters, so they keep no local client from failing over.
fn without_identities(rules: &Authorization) -> Authorization {
    let mut rules = rules.clone();
    let [local, shared] = &mut rules.allow;

    for (stage, effect) in [
        (&mut rules.custom, MatchEffect::Restricts),
        (&mut rules.deny, MatchEffect::Restricts),
        (local, MatchEffect::Grants),
        (shared, MatchEffect::Grants),
    ] {
        let Some(enforced) = &mut stage.enforced else {
            continue;
        };
        enforced.retain_mut(|named| {
            let rest = named.rule.simplify(|condition| match condition.attribute {
                Attribute::Identity(_) => effect.grants().into(),
                _ => Truth::Unknown,
            });
            rest.map(|rest| named.rule = rest).is_some()
        });
    }
    rules
}

/// The ports that policies name, and one that stands for all others.
fn distinct_ports(rules: &Authorization, named: &BTreeSet<u16>) -> BTreeSet<NonZeroU16> {
    let mut ports = BTreeSet::from_iter(named.iter().copied().filter_map(NonZeroU16::new));
    ports.extend(rules.named_ports());

    let mut all = (1..=u16::MAX).filter_map(NonZeroU16::new);
    let other = all.find(|port| !ports.contains(port));
    ports.extend(other);
    ports
}
