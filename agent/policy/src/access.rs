//! Authorization for a workload, in one neutral form.
//!
//! A request is denied if an authorizer denies it, or if a policy of [`PolicyAction::Deny`] matches
//! it. Otherwise it is allowed if the workload has no policies of [`PolicyAction::Allow`], or if
//! one of them matches. A doubt never gives access: see [`MatchEffect`].
//!
//! Reading order: this file → `policies` (which policies apply to a workload) → `effective` and
//! `attachment` (their rules, in stages) → `evaluate` (one rule) → `decide` (all stages).

mod address_ranges;
mod aliases;
mod attachment;
mod authorizer;
mod checks;
mod decide;
mod effective;
mod evaluate;
mod glob;
mod http_settings;
mod limits;
mod path;
mod plaintext;
mod policies;
mod policy_set;
mod tokens;
mod truth;

use std::net::IpAddr;
use std::num::NonZeroU16;
use std::sync::Arc;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::Text;

pub use address_ranges::{AddressSet, is_complete, ranges_where};
pub use agent_data_plane::client_rules::{ClientIdentity, Glob, MatchEffect};
pub use aliases::TrustDomainAliases;
pub use attachment::{Attachment, NamespaceTargets, PortMap, RoutedPort, TargetService};
pub use authorizer::{Authorizer, AuthorizerBody, AuthorizerProtocol, HttpAuthorizer};
pub use checks::{ConnectionChecks, ExportScopes, PolicyStage};
pub use decide::{Call, Connection, Decision, EnforcementPoint, Sent, Verdict};
pub use effective::{Authorization, EffectivePolicies, NamedRule, RuleSet};
pub use glob::glob_regex;
pub use http_settings::{HttpSettings, PathNormalization};
pub use limits::{LimitScope, RateLimitPolicy, RequestLimit};
pub use path::{AMBIGUOUS_PATH, any_reading, path_condition};
pub use policies::{
    ByNamespace, GatewayTarget, PolicyTarget, SecurityPolicies, Selection, Selective, USE_WAYPOINT,
    gateway_labels, selects_gateways,
};
pub use policy_set::{PolicyKey, PolicySet, SelectedPolicies};
pub use tokens::{ClaimHeader, RequestAuthentication, TokenHeader, TokenIssuer, TokenKeys};
pub use truth::Truth;

/// A policy for some workloads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthorizationPolicy {
    /// What it applies to.
    pub selection: Selection,
    /// What happens to requests that match.
    #[serde(rename = "effect")]
    pub action: PolicyAction,
    /// Whether it only counts what it would deny.
    pub is_dry_run: bool,
    /// Its `spec` as JSON, if it holds in all clusters.
    pub shared: Option<Arc<str>>,
    /// One of them must match. Without rules, the policy matches nothing.
    pub rules: Vec<AuthorizationRule>,
}

/// What a policy does with requests that match.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyAction {
    /// They are allowed, and others are not.
    Allow,
    /// They are denied.
    Deny,
    /// The [`Authorizer`] with this name decides whether they are denied.
    #[serde(rename = "Ask")]
    Custom(String),
    /// They are logged.
    #[serde(rename = "Log")]
    Audit,
}

impl PolicyAction {
    /// What a match of a rule with this action means for the client.
    pub fn effect(&self) -> MatchEffect {
        match self {
            Self::Allow => MatchEffect::Grants,
            Self::Deny | Self::Custom(_) | Self::Audit => MatchEffect::Restricts,
        }
    }
}

/// A part of a policy. All of its fields must match.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthorizationRule {
    /// Clients: all conditions of one entry must be true. Empty: all clients.
    pub from: Vec<Vec<Condition>>,
    /// The same for requests.
    pub to: Vec<Vec<Condition>>,
    /// Conditions that must all be true.
    pub when: Vec<Condition>,
}

/// A condition on a connection or request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// One of its values must match.
    pub attribute: Attribute,
    /// Whether none may match instead.
    pub is_negated: bool,
    /// The possible addresses of the local pods that an [`Attribute::Identity`] names, if their
    /// match restricts them. A client there matches also without mTLS.
    #[serde(default, skip_serializing_if = "AddressSet::is_empty")]
    pub pod_addresses: AddressSet,
}

impl Condition {
    pub fn new(attribute: Attribute, is_negated: bool) -> Self {
        Self {
            attribute,
            is_negated,
            pod_addresses: AddressSet::default(),
        }
    }
}

/// An attribute of a connection or request, with values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Attribute {
    /// The identity of the client, which only connections with mTLS have.
    Identity(Vec<ClientIdentity>),
    /// The address of the client or of the last proxy.
    Address(Vec<IpRange>),
    /// The address of the client according to proxies (`X-Forwarded-For`).
    ForwardedAddress(Vec<IpRange>),
    /// The address of the workload.
    Destination(Vec<IpRange>),
    /// The port of the workload.
    Port(Vec<NonZeroU16>),
    /// The name that the client sends in TLS (SNI).
    ServerName(Vec<Glob>),
    /// HTTP: the requested host, without its port.
    Host(Vec<Glob>),
    /// HTTP: the method.
    Method(Vec<Glob>),
    /// HTTP: the path, without the query.
    Path(Vec<Text>),
    /// HTTP: the header with this name.
    Header(String, Vec<Glob>),
    /// HTTP: the issuer and the subject of the client's token, as `issuer/subject`.
    TokenSubject(Vec<Glob>),
    /// HTTP: a claim of the client's token, by the names that lead to it. Of a list, one entry must
    /// match.
    Claim(Vec<String>, Vec<Glob>),
}

/// A CIDR block. A single address needs no prefix length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct IpRange(pub IpNet);

impl TryFrom<String> for IpRange {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let range = text
            .parse()
            .or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        let start: String = text.chars().take(64).collect();
        range
            .map(Self)
            .map_err(|_| format!("{start:?} is not an IP address or a range such as 10.0.0.0/8"))
    }
}

impl From<IpRange> for String {
    fn from(IpRange(range): IpRange) -> Self {
        range.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_parsed() {
        let parse = |text: &str| IpRange::try_from(text.to_owned()).map(String::from);
        assert_eq!(parse("10.0.0.0/8").as_deref(), Ok("10.0.0.0/8"));
        assert_eq!(parse("::1").as_deref(), Ok("::1/128"));
        for invalid in ["10.0.0.0/33", "10.0.0", "10.0.0.1/", "a/8"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
