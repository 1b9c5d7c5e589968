//! Closes a denied TCP connection before it reaches the application.
//!
//! Envoy's RBAC filter decides at the first byte of the client, so a silent client would receive
//! all that a server sends by itself. The gate checks the same rules earlier, as a CEL expression.

use std::collections::BTreeMap;

use agent_envoy_api::envoy::config::core::v3::CidrRange;
use agent_envoy_api::envoy::config::rbac::v3::permission::Rule;
use agent_envoy_api::envoy::config::rbac::v3::principal::Identifier;
use agent_envoy_api::envoy::config::rbac::v3::rbac::Action;
use agent_envoy_api::envoy::config::rbac::v3::{Permission, Policy, Principal, Rbac};
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config;
use agent_envoy_api::envoy::r#type::matcher::v3::string_matcher::MatchPattern;
use agent_envoy_api::envoy::r#type::matcher::v3::{
    FilterStateMatcher, StringMatcher, filter_state_matcher,
};
use ipnet::IpNet;

use super::certificate::{FIRST_URI, HAS_VERIFIED_URI, id_matcher};
use crate::common::filter_state;
use crate::common::listener::REFUSED;

/// Length above which an expression is split, in bytes. Envoy rejects more than 100,000.
const MAX_LENGTH: usize = 16_000;

/// When a gate decides.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stage {
    /// When the connection is accepted. Its client has no identity.
    Accept,
    /// After the TLS handshake.
    Handshake,
}

/// The gate for the rules of several filters.
pub(crate) fn gate<'a>(stage: Stage, filters: impl IntoIterator<Item = &'a Rbac>) -> Config {
    let mut compiler = Compiler::default();
    let denied = compiler.join(Operator::Or, filters, Compiler::denies);
    if denied == Operator::Or.neutral() {
        return Config::default();
    }

    let variables = compiler.networks.into_iter().chain(compiler.subexpressions);
    let cluster = filter_state::cluster_value(&format!("%CEL({denied} ? '{REFUSED}' : '')%"));
    let values = variables
        .map(|(key, format)| filter_state::string(&key, &format))
        .chain([cluster])
        .collect();

    match stage {
        Stage::Accept => Config {
            on_new_connection: values,
            ..Config::default()
        },
        Stage::Handshake => Config {
            on_downstream_tls_handshake: values,
            ..Config::default()
        },
    }
}

#[derive(Clone, Copy)]
enum Operator {
    And,
    Or,
}

impl Operator {
    fn symbol(self) -> &'static str {
        match self {
            Self::And => " && ",
            Self::Or => " || ",
        }
    }

    fn neutral(self) -> &'static str {
        match self {
            Self::And => "true",
            Self::Or => "false",
        }
    }
}

/// Compiles RBAC rules to CEL. Its fields are the filter state that the expression reads: keys with
/// their format strings.
#[derive(Default)]
struct Compiler {
    networks: BTreeMap<String, String>,
    /// In the order of evaluation.
    subexpressions: Vec<(String, String)>,
}

impl Compiler {
    fn denies(&mut self, rules: &Rbac) -> String {
        let denies = rules.action() != Action::Allow;
        let matches = self.join(Operator::Or, rules.policies.values(), |this, policy| {
            this.policy(policy, denies)
        });

        if denies {
            matches
        } else {
            format!("!{matches}")
        }
    }

    /// `unknown` is the value of a condition that CEL cannot express, here and below.
    fn policy(&mut self, policy: &Policy, unknown: bool) -> String {
        let requests = self.join(Operator::Or, &policy.permissions, |this, one| {
            this.permission(one, unknown)
        });
        let clients = self.join(Operator::Or, &policy.principals, |this, one| {
            this.principal(one, unknown)
        });
        self.join(Operator::And, [requests, clients], |_, part| part)
    }

    fn principal(&mut self, principal: &Principal, unknown: bool) -> String {
        let nested = |this: &mut Self, one| this.principal(one, unknown);
        let expression = principal
            .identifier
            .as_ref()
            .and_then(|identifier| match identifier {
                Identifier::Any(_) => Some(true.to_string()),
                Identifier::AndIds(set) => Some(self.join(Operator::And, &set.ids, nested)),
                Identifier::OrIds(set) => Some(self.join(Operator::Or, &set.ids, nested)),
                Identifier::NotId(one) => Some(format!("!{}", self.principal(one, !unknown))),
                Identifier::Custom(custom) => Some(format!(
                    "({HAS_VERIFIED_URI} && {})",
                    text(FIRST_URI, &id_matcher(custom)?)?
                )),
                Identifier::DirectRemoteIp(range) | Identifier::RemoteIp(range) => {
                    self.address("REMOTE", range)
                }
                Identifier::FilterState(state) => filter_state(state),
                _ => None,
            });

        expression.unwrap_or_else(|| unknown.to_string())
    }

    fn permission(&mut self, permission: &Permission, unknown: bool) -> String {
        let nested = |this: &mut Self, one| this.permission(one, unknown);
        let expression = permission.rule.as_ref().and_then(|rule| match rule {
            Rule::Any(_) => Some(true.to_string()),
            Rule::AndRules(set) => Some(self.join(Operator::And, &set.rules, nested)),
            Rule::OrRules(set) => Some(self.join(Operator::Or, &set.rules, nested)),
            Rule::NotRule(one) => Some(format!("!{}", self.permission(one, !unknown))),
            Rule::DestinationPort(port) => Some(format!("(destination.port == {port})")),
            Rule::DestinationIp(range) => self.address("LOCAL", range),
            Rule::RequestedServerName(name) => text("connection.requested_server_name", name),
            _ => None,
        });

        expression.unwrap_or_else(|| unknown.to_string())
    }

    /// CEL has an address only as text, so a format string applies the mask.
    fn address(&mut self, side: &str, range: &CidrRange) -> Option<String> {
        let length = range.prefix_len?.try_into().ok()?;
        let network = IpNet::new(range.address_prefix.parse().ok()?, length)
            .ok()?
            .trunc();

        let key = format!("isthmus.{side}/{length}");
        self.networks.insert(
            key.clone(),
            format!("%DOWNSTREAM_{side}_ADDRESS_WITHOUT_PORT({length})%"),
        );
        Some(state_equals(&key, &network.to_string()))
    }

    fn join<T>(
        &mut self,
        operator: Operator,
        operands: impl IntoIterator<Item = T>,
        compile: impl Fn(&mut Self, T) -> String,
    ) -> String {
        let mut parts = Vec::new();

        let mut length = 0;
        for operand in operands {
            let part = compile(self, operand);
            if part != operator.neutral() {
                length += part.len();
                parts.push(part);
            }

            if length > MAX_LENGTH {
                let key = format!("isthmus.gate/{}", self.subexpressions.len());
                self.subexpressions.push((
                    key.clone(),
                    format!("%CEL({})%", parts.join(operator.symbol())),
                ));
                parts = vec![state_equals(&key, "true")];
                length = 0;
            }
        }

        if parts.len() > 1 {
            return format!("({})", parts.join(operator.symbol()));
        }

        parts.pop().unwrap_or_else(|| operator.neutral().to_owned())
    }
}

fn text(attribute: &str, matcher: &StringMatcher) -> Option<String> {
    Some(match matcher.match_pattern.as_ref()? {
        MatchPattern::Exact(text) => format!("({attribute} == {})", quote(text)),
        MatchPattern::Prefix(text) => format!("{attribute}.startsWith({})", quote(text)),
        MatchPattern::Suffix(text) => format!("{attribute}.endsWith({})", quote(text)),
        MatchPattern::Contains(text) => format!("{attribute}.contains({})", quote(text)),
        // Only `*` becomes one. Envoy rejects longer ones in CEL.
        MatchPattern::SafeRegex(pattern) => {
            (pattern.regex == ".+").then(|| format!("({attribute} != '')"))?
        }
    })
}

fn filter_state(FilterStateMatcher { key, matcher }: &FilterStateMatcher) -> Option<String> {
    let filter_state_matcher::Matcher::StringMatch(matcher) = matcher.as_ref()? else {
        return None;
    };
    let MatchPattern::Exact(value) = matcher.match_pattern.as_ref()? else {
        return None;
    };
    Some(state_equals(key, value))
}

fn state_equals(key: &str, value: &str) -> String {
    format!("(filter_state[{}] == b{})", quote(key), quote(value))
}

/// Escapes what could end the literal, or the format string around the expression.
fn quote(text: &str) -> String {
    let escape = |c: char| {
        if c.is_ascii_alphanumeric() || "./:_-".contains(c) {
            c.to_string()
        } else {
            format!("\\U{:08x}", u32::from(c))
        }
    };
    format!("'{}'", text.chars().map(escape).collect::<String>())
}
