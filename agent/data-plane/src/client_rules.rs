//! Which clients may call a service, by their identity.

mod effect;
mod glob;

use std::fmt;

use federation_model::{SpiffeId, TrustDomain};
use serde::{Deserialize, Serialize};

pub use self::effect::MatchEffect;
pub use self::glob::Glob;

/// What policies call the local trust domain.
const OWN: &str = "cluster.local/";

/// Clients with mTLS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientIdentity {
    /// Those with such a SPIFFE id, without `spiffe://`: `east.lab/ns/shop/sa/web`.
    Principal(Glob),
    /// Those of these namespaces.
    Namespace(Glob),
    /// Those with this service account.
    Account { namespace: String, name: String },
}

/// A condition on the identity of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientCondition {
    /// One of them must include the client.
    pub clients: Vec<ClientIdentity>,
    /// Whether none may include it instead.
    pub is_negated: bool,
}

/// Conditions that must all be true.
pub type ClientRule = Vec<ClientCondition>;

/// Which clients may call a service. By default, all of them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientRules {
    /// Clients that match one of these rules are refused.
    pub deny: Vec<ClientRule>,
    /// A client must match one rule of each list.
    pub allow: Vec<Vec<ClientRule>>,
    /// The AuthorizationPolicy (`namespace/name`) of each entry of `deny`. Empty if it is unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deny_policies: Vec<String>,
    /// The policies of each entry of `allow`, separated by commas.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow_policies: Vec<String>,
}

impl ClientIdentity {
    /// Whether it includes a client. `own` is the trust domain of the called cluster.
    pub fn includes(&self, client: &SpiffeId, own: &TrustDomain, effect: MatchEffect) -> bool {
        let domain = client.trust_domain();
        let path = client.path();

        // The local east-west gateway connects for pods without a proxy, which have no identity.
        if client.is_gateway() && domain == own {
            return false;
        }

        // The gateway of another cluster can connect for any workload of that cluster. So it is
        // restricted if one of these workloads can be.
        if client.is_gateway() && effect == MatchEffect::Restricts {
            return self
                .trust_domain(own)
                .is_none_or(|named| named == domain.as_str());
        }

        // A value without a trust domain grants access only in the local one. Otherwise the CA of
        // another cluster could decide which clients get access.
        let is_domain_implied = effect == MatchEffect::Restricts || domain == own;

        match self {
            Self::Principal(glob) => {
                let (glob, names_domain) = glob.with_domain(own);
                glob.matches(&format!("{domain}{path}")) && (names_domain || is_domain_implied)
            }
            Self::Namespace(namespace) => {
                is_domain_implied && client.namespace().is_some_and(|it| namespace.matches(it))
            }
            Self::Account { namespace, name } => {
                let account = path
                    .strip_prefix("/ns/")
                    .and_then(|it| it.split_once("/sa/"));
                is_domain_implied && account == Some((namespace.as_str(), name.as_str()))
            }
        }
    }

    /// The same clients for another cluster, if a policy of the trust domain `origin` names them.
    ///
    /// A value that grants access and has no trust domain means the clients of `origin`, so the
    /// result names that domain. `None` if a principal cannot express that: the value then grants
    /// nothing. A value that restricts already covers all trust domains.
    pub fn seen_from(&self, origin: &TrustDomain, effect: MatchEffect) -> Option<Self> {
        if let Self::Principal(glob) = self
            && let (glob, true) = glob.with_domain(origin)
        {
            return Some(Self::Principal(glob));
        }
        if effect == MatchEffect::Restricts {
            return Some(self.clone());
        }

        let principal = match self {
            Self::Principal(Glob::Any) => Glob::Prefix(format!("{origin}/")),
            Self::Principal(Glob::Prefix(text)) if origin.as_str().starts_with(text) => {
                Glob::Prefix(format!("{origin}/"))
            }
            Self::Namespace(Glob::Exact(name)) => Glob::Prefix(format!("{origin}/ns/{name}/")),
            Self::Namespace(Glob::Prefix(name)) => Glob::Prefix(format!("{origin}/ns/{name}")),
            Self::Namespace(Glob::Any) => Glob::Prefix(format!("{origin}/ns/")),
            Self::Account { namespace, name } => {
                Glob::Exact(format!("{origin}/ns/{namespace}/sa/{name}"))
            }
            Self::Principal(_) | Self::Namespace(Glob::Suffix(_)) => return None,
        };
        Some(Self::Principal(principal))
    }

    /// The trust domain that it names. `None` for a wildcard, a namespace or a service account.
    pub fn trust_domain(&self, own: &TrustDomain) -> Option<String> {
        let Self::Principal(glob) = self else {
            return None;
        };

        let (glob, names_domain) = glob.with_domain(own);
        if names_domain {
            Some(glob.domain().unwrap_or_default().to_owned())
        } else {
            None
        }
    }
}

impl Glob {
    /// Writes out the local trust domain. Also returns whether the text names a whole trust domain.
    pub fn with_domain(&self, own: &TrustDomain) -> (Self, bool) {
        let write_out = |text: &str| {
            let text = text.strip_prefix("spiffe://").unwrap_or(text);
            text.strip_prefix(OWN)
                .map_or_else(|| text.to_owned(), |rest| format!("{own}/{rest}"))
        };

        match self {
            Self::Exact(text) => (Self::Exact(write_out(text)), true),
            Self::Prefix(text) if text.contains('/') => (Self::Prefix(write_out(text)), true),
            other => (other.clone(), false),
        }
    }

    fn domain(&self) -> Option<&str> {
        match self {
            Self::Exact(text) | Self::Prefix(text) => Some(text.split_once('/')?.0),
            _ => None,
        }
    }
}

impl ClientRules {
    /// Whether a client may call the service. `own` is the trust domain of the called cluster.
    pub fn allow(&self, client: &SpiffeId, own: &TrustDomain) -> bool {
        self.denying_policies(client, own).is_none()
    }

    /// Whether each client may call the service, whatever its identity is.
    pub fn allow_all(&self) -> bool {
        let has_unconditional_rule = |rules: &Vec<ClientRule>| rules.iter().any(Vec::is_empty);
        self.deny.is_empty() && self.allow.iter().all(has_unconditional_rule)
    }

    /// `None` if the client may call the service. The text is empty if the policies are unknown.
    pub fn denying_policies(&self, client: &SpiffeId, own: &TrustDomain) -> Option<&str> {
        let denial = self
            .deny
            .iter()
            .position(|rule| matches(rule, client, own, MatchEffect::Restricts));
        if let Some(index) = denial {
            return Some(self.deny_policies.get(index).map_or("", String::as_str));
        }

        let index = self.allow.iter().position(|rules| {
            !rules
                .iter()
                .any(|rule| matches(rule, client, own, MatchEffect::Grants))
        })?;
        Some(self.allow_policies.get(index).map_or("", String::as_str))
    }
}

/// Whether all conditions of a rule with this `effect` are true.
fn matches(rule: &ClientRule, client: &SpiffeId, own: &TrustDomain, effect: MatchEffect) -> bool {
    rule.iter().all(|condition| {
        let effect = effect.of_values(condition.is_negated);
        let mut listed = condition.clients.iter();
        listed.any(|it| it.includes(client, own, effect)) != condition.is_negated
    })
}

impl fmt::Display for ClientIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Principal(glob) => write!(f, "{}", String::from(glob.clone())),
            Self::Namespace(glob) => write!(f, "namespace {}", String::from(glob.clone())),
            Self::Account { namespace, name } => write!(f, "service account {namespace}/{name}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn principal(text: &str) -> ClientIdentity {
        ClientIdentity::Principal(Glob::try_from(text.to_owned()).unwrap())
    }

    fn rule(identity: ClientIdentity, is_negated: bool) -> ClientRule {
        vec![ClientCondition {
            clients: vec![identity],
            is_negated,
        }]
    }

    #[test]
    fn clients_are_allowed_by_identity() {
        let own: TrustDomain = "east.lab".parse().unwrap();
        let clients = [
            "spiffe://east.lab/ns/shop/sa/web",
            "spiffe://west.lab/ns/shop/sa/web",
            "spiffe://west.lab/isthmus/gateway",
        ];

        let allowed =
            |rules: ClientRules| clients.map(|id| rules.allow(&id.parse().unwrap(), &own));
        let allow = |rule: ClientRule| ClientRules {
            allow: vec![vec![rule]],
            ..ClientRules::default()
        };

        let deny = |rule: ClientRule| ClientRules {
            deny: vec![rule],
            ..ClientRules::default()
        };
        let shop = || ClientIdentity::Namespace(Glob::Exact("shop".to_owned()));
        let web = || ClientIdentity::Account {
            namespace: "shop".to_owned(),
            name: "web".to_owned(),
        };

        for (rules, expected) in [
            (ClientRules::default(), [true, true, true]),
            (
                allow(rule(principal("cluster.local/ns/shop/sa/web"), false)),
                [true, false, false],
            ),
            (
                allow(rule(principal("west.lab/*"), false)),
                [false, true, true],
            ),
            (
                allow(rule(principal("west.lab/ns/shop/*"), false)),
                [false, true, false],
            ),
            (allow(rule(principal("*"), false)), [true, false, false]),
            (allow(rule(shop(), false)), [true, false, false]),
            (allow(rule(web(), false)), [true, false, false]),
            // The client of the gateway could belong to the namespace.
            (allow(rule(shop(), true)), [false, false, false]),
            (deny(rule(shop(), false)), [false, false, false]),
            (
                deny(rule(principal("east.lab/ns/shop/*"), false)),
                [false, true, true],
            ),
            (
                deny(rule(principal("*/sa/other"), false)),
                [true, true, false],
            ),
            (deny(rule(shop(), true)), [true, false, false]),
            (
                ClientRules {
                    allow: vec![Vec::new()],
                    ..ClientRules::default()
                },
                [false; 3],
            ),
        ] {
            assert_eq!(allowed(rules.clone()), expected, "{rules:?}");
        }
    }
}
