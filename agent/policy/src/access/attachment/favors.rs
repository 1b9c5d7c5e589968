//! Finds rules that treat a waypoint better than its client. A pod that sees only the identity of
//! the waypoint would then accept clients that its policies deny.

use federation_model::{SpiffeId, TrustDomain};

use super::rules::account;
use crate::access::{
    Attribute, Authorization, AuthorizationPolicy, AuthorizationRule, ClientIdentity, Condition,
    Glob, MatchEffect, PolicyAction,
};

impl Authorization {
    /// Whether a condition that does not name a waypoint treats it better than its client. `None`:
    /// any client of the cluster.
    ///
    /// If there is none, the rules allow the waypoint only what they allow the client, or what they
    /// grant the waypoint by name. An external authorizer can have such a condition.
    pub fn favors(
        &self,
        own: &TrustDomain,
        waypoint: &SpiffeId,
        client: Option<&SpiffeId>,
    ) -> bool {
        if self.custom.enforced.iter().flatten().next().is_some() {
            return true;
        }

        let [local, shared] = &self.allow;
        let stages = [
            (&self.deny, MatchEffect::Restricts),
            (local, MatchEffect::Grants),
            (shared, MatchEffect::Grants),
        ];

        stages.into_iter().any(|(rules, effect)| {
            let rules = rules.enforced.iter().flatten();
            let conditions = rules.flat_map(|named| named.rule.conditions());
            conditions
                .filter_map(|condition| ListedClients::new(condition, effect))
                .any(|listed| listed.favors(own, waypoint, client))
        })
    }
}

impl AuthorizationPolicy {
    /// Like [`Authorization::favors`], for any waypoint of another cluster and any of its clients.
    pub fn can_favor_waypoints(&self) -> bool {
        if !self.can_deny() {
            return false;
        }

        let mut conditions = self.rules.iter().flat_map(AuthorizationRule::conditions);
        matches!(self.action, PolicyAction::Custom(_))
            || conditions.any(|condition| can_favor(condition, self.action.effect()))
    }
}

/// The values of a condition on the identity.
struct ListedClients<'a> {
    clients: &'a [ClientIdentity],
    effect: MatchEffect,
}

impl<'a> ListedClients<'a> {
    fn new(condition: &'a Condition, rule_effect: MatchEffect) -> Option<Self> {
        let Attribute::Identity(clients) = &condition.attribute else {
            return None;
        };

        let effect = rule_effect.of_values(condition.is_negated);
        Some(Self { clients, effect })
    }

    fn favors(&self, own: &TrustDomain, waypoint: &SpiffeId, client: Option<&SpiffeId>) -> bool {
        // An author who names the waypoint means it.
        let mut accounts = self.clients.iter().filter(|it| account(it).is_some());
        let names_waypoint = accounts.any(|it| it.includes(waypoint, own, self.effect));

        let helps_client = match client {
            Some(client) => self.helps(client, own),
            None => self.clients.iter().any(includes_all),
        };
        self.helps(waypoint, own) && !names_waypoint && !helps_client
    }

    /// A list that grants access helps those in it. A list that restricts helps the others.
    fn helps(&self, id: &SpiffeId, own: &TrustDomain) -> bool {
        let is_listed = self
            .clients
            .iter()
            .any(|it| it.includes(id, own, self.effect));
        is_listed == self.effect.grants()
    }
}

fn can_favor(condition: &Condition, rule_effect: MatchEffect) -> bool {
    let Some(listed) = ListedClients::new(condition, rule_effect) else {
        // The pod sees the address of the waypoint.
        return matches!(
            condition.attribute,
            Attribute::Address(_) | Attribute::ForwardedAddress(_)
        );
    };

    !listed
        .clients
        .iter()
        .all(|it| has_whole_domains(it) || (listed.effect.grants() && account(it).is_some()))
}

fn includes_all(client: &ClientIdentity) -> bool {
    matches!(
        client,
        ClientIdentity::Principal(Glob::Any) | ClientIdentity::Namespace(Glob::Any)
    )
}

/// Whether it includes all workloads of a trust domain or none. A waypoint has the trust domain of
/// its clients.
fn has_whole_domains(client: &ClientIdentity) -> bool {
    match client {
        ClientIdentity::Principal(Glob::Prefix(text)) => text
            .split_once('/')
            .is_none_or(|(_, path)| "ns/".starts_with(path)),
        _ => includes_all(client),
    }
}
