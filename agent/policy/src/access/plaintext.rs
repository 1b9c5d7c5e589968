//! Policies for clients without mTLS, of which a proxy knows only the address.
//!
//! A pod can drop its identity at will, for example with a label that prevents its sidecar. So a
//! value that restricts a pod also matches its addresses. No address ever grants the access of an
//! identity.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::ops::RangeInclusive;
use std::sync::Arc;

use federation_model::{SpiffeId, TrustDomain};

use super::{
    AddressSet, Attribute, Authorization, AuthorizationPolicy, AuthorizationRule, Call,
    ClientIdentity, Condition, Connection, EffectivePolicies, Glob, IpRange, MatchEffect, RuleSet,
    SecurityPolicies, Sent, Verdict, ranges_where,
};

impl SecurityPolicies {
    /// The values that restrict the pods that they name, without duplicates.
    pub fn restricted_clients(&self) -> Vec<ClientIdentity> {
        let policies = self.rules.values().chain(self.shared.values());

        let mut clients = Vec::new();
        for policy in policies.flat_map(|named| named.values()) {
            for client in policy.restricted_clients() {
                if !clients.contains(client) {
                    clients.push(client.clone());
                }
            }
        }
        clients
    }

    /// Sets [`Condition::pod_addresses`]. `pods` has the possible addresses of each local identity.
    pub fn add_pod_addresses(&mut self, pods: &BTreeMap<&SpiffeId, Vec<IpRange>>) {
        let policies = self.rules.values_mut().chain(self.shared.values_mut());
        for policy in policies.flat_map(|named| named.values_mut()) {
            if policy.restricted_clients().next().is_none() {
                continue;
            }

            let effect = policy.action.effect();
            for condition in Arc::make_mut(policy).client_conditions_mut() {
                let named = pods.iter().filter(|(id, _)| {
                    let mut clients = restricted_clients(condition, effect);
                    clients.any(|it| it.includes(id, id.trust_domain(), MatchEffect::Restricts))
                });
                condition.pod_addresses = named.flat_map(|(_, all)| all).copied().collect();
            }
        }
    }
}

impl AuthorizationPolicy {
    /// Its rules as the user has written them.
    pub fn rules_without_pod_addresses(&self) -> Vec<AuthorizationRule> {
        let mut policy = self.clone();
        for condition in policy.client_conditions_mut() {
            condition.pod_addresses = AddressSet::default();
        }
        policy.rules
    }

    fn restricted_clients(&self) -> impl Iterator<Item = &ClientIdentity> {
        let conditions = self.rules.iter().flat_map(AuthorizationRule::conditions);
        conditions.flat_map(|condition| restricted_clients(condition, self.action.effect()))
    }

    fn client_conditions_mut(&mut self) -> impl Iterator<Item = &mut Condition> {
        let rules = self.rules.iter_mut();
        rules.flat_map(|rule| rule.from.iter_mut().flatten().chain(&mut rule.when))
    }
}

/// `effect` is that of the rule. The value `*` asks whether a client has mTLS, and names no pod.
fn restricted_clients(
    condition: &Condition,
    effect: MatchEffect,
) -> impl Iterator<Item = &ClientIdentity> {
    let clients = match &condition.attribute {
        Attribute::Identity(clients) if !effect.of_values(condition.is_negated).grants() => {
            clients.as_slice()
        }
        _ => &[],
    };

    clients.iter().filter(|client| {
        !matches!(
            client,
            ClientIdentity::Principal(Glob::Any) | ClientIdentity::Namespace(Glob::Any)
        )
    })
}

impl Authorization {
    /// Whether a policy can deny a client.
    pub fn is_enforced(&self) -> bool {
        self.stages().any(|stage| stage.enforced.is_some())
    }

    /// Whether a rule restricts the pod at this address by its identity.
    pub fn names_pod_at(&self, address: IpAddr) -> bool {
        let mut conditions = self.conditions();
        conditions.any(|condition| condition.pod_addresses.contains(address))
    }

    /// The blocks to which the rules compare the address of a client.
    pub fn address_blocks(&self) -> Vec<IpRange> {
        let mut blocks = Vec::new();
        for condition in self.conditions() {
            if let Attribute::Address(listed) | Attribute::ForwardedAddress(listed) =
                &condition.attribute
            {
                blocks.extend(listed);
            }
            blocks.extend(condition.pod_addresses.blocks().map(IpRange));
        }
        blocks
    }

    /// The ports that the rules name.
    pub fn named_ports(&self) -> BTreeSet<NonZeroU16> {
        let mut ports = BTreeSet::new();
        for condition in self.conditions() {
            if let Attribute::Port(listed) = &condition.attribute {
                ports.extend(listed);
            }
        }
        ports
    }

    /// The addresses from which a client may open a plaintext connection to a port.
    pub fn plaintext_sources(
        &self,
        own: &TrustDomain,
        port: NonZeroU16,
    ) -> Vec<RangeInclusive<IpAddr>> {
        ranges_where(&self.address_blocks(), |source| {
            self.decide(own, plaintext(source, port, Sent::Tcp)).verdict == Verdict::Allowed
        })
    }

    fn stages(&self) -> impl Iterator<Item = &RuleSet> {
        [&self.custom, &self.deny].into_iter().chain(&self.allow)
    }

    fn conditions(&self) -> impl Iterator<Item = &Condition> {
        let rules = self.stages().flat_map(|it| it.enforced.iter().flatten());
        rules.flat_map(|named| named.rule.conditions())
    }
}

impl EffectivePolicies {
    /// The addresses from which a client may send all these requests in plaintext, and without a
    /// token.
    pub fn plaintext_readers(
        &self,
        own: &TrustDomain,
        requests: &[crate::Request],
    ) -> Vec<RangeInclusive<IpAddr>> {
        let mut issuers = self.authentications.iter().flat_map(|(_, it)| &it.issuers);
        if issuers.any(|issuer| issuer.is_required) {
            return Vec::new();
        }

        ranges_where(&self.http.address_blocks(), |source| {
            requests.iter().all(|request| {
                let port = NonZeroU16::new(request.port).unwrap_or(NonZeroU16::MAX);
                let call = plaintext(source, port, Sent::Request(request));
                self.decide(own, call).verdict == Verdict::Allowed
            })
        })
    }
}

fn plaintext(source: IpAddr, port: NonZeroU16, sent: Sent<'_>) -> Call<'_> {
    Call {
        client: None,
        port,
        sent,
        connection: Connection {
            source: Some(source),
            server_name: Some(""),
            ..Connection::default()
        },
    }
}
