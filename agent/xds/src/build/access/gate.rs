//! Closes a denied TCP connection before it reaches the application.
//!
//! Envoy's RBAC filter decides at the first byte of the client, so a silent client would receive all that a server sends by itself. The
//! gate checks the same rules earlier, as a CEL expression. What CEL cannot express is left to the RBAC filter.

use std::net::Ipv4Addr;

use agent_envoy_api::envoy::config::core::v3::CidrRange;
use agent_envoy_api::envoy::config::rbac::v3::permission::Rule;
use agent_envoy_api::envoy::config::rbac::v3::principal::Identifier;
use agent_envoy_api::envoy::config::rbac::v3::rbac::Action;
use agent_envoy_api::envoy::config::rbac::v3::{Permission, Policy, Principal, Rbac};
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config;
use agent_envoy_api::envoy::r#type::matcher::v3::string_matcher::MatchPattern;
use agent_envoy_api::envoy::r#type::matcher::v3::{FilterStateMatcher, StringMatcher, filter_state_matcher};

use crate::build::capture::REFUSED;
use crate::build::filter_state;

/// Maximum length of the expression for one of at most three filters, in bytes. Envoy rejects more than 100,000 in total.
const MAX_LENGTH: usize = 32_000;
const PEER: &str = "connection.uri_san_peer_certificate";

/// When a gate decides.
#[derive(Debug, Clone, Copy)]
pub(in crate::build) enum Stage {
    /// When the connection is accepted. Its client has no identity.
    Accept,
    /// After the TLS handshake.
    Handshake,
}

/// The gate for the rules of several filters.
pub(in crate::build) fn gate<'a>(stage: Stage, filters: impl IntoIterator<Item = &'a Rbac>) -> Config {
    let denied: Vec<String> =
        filters.into_iter().map(denies).filter(|text| text.len() <= MAX_LENGTH).collect();
    if denied.is_empty() {
        return Config::default();
    }
    let cluster = vec![filter_state::cluster_value(&format!("%CEL({} ? '{REFUSED}' : '')%", any(denied)))];
    match stage {
        Stage::Accept => Config { on_new_connection: cluster, ..Config::default() },
        Stage::Handshake => Config { on_downstream_tls_handshake: cluster, ..Config::default() },
    }
}

fn denies(rules: &Rbac) -> String {
    let allows = rules.action() == Action::Allow;
    let matches = |policy: &Policy| {
        let requests = any(policy.permissions.iter().map(|one| request(one, allows)));
        all([requests, any(policy.principals.iter().map(|one| client(one, allows)))])
    };
    let matches = any(rules.policies.values().map(matches));
    if allows { format!("!{matches}") } else { matches }
}

/// `unknown` is the value of a condition that CEL cannot express.
fn client(principal: &Principal, unknown: bool) -> String {
    let expression = principal.identifier.as_ref().and_then(|identifier| match identifier {
        Identifier::Any(_) => Some(true.to_string()),
        Identifier::AndIds(set) => Some(all(set.ids.iter().map(|one| client(one, unknown)))),
        Identifier::OrIds(set) => Some(any(set.ids.iter().map(|one| client(one, unknown)))),
        Identifier::NotId(one) => Some(format!("!{}", client(one, !unknown))),
        Identifier::Authenticated(peer) => {
            Some(all([format!("has({PEER})"), text(PEER, peer.principal_name.as_ref()?)?]))
        }
        Identifier::DirectRemoteIp(range) | Identifier::RemoteIp(range) => address("source.address", range),
        Identifier::FilterState(state) => filter_state(state),
        _ => None,
    });
    expression.unwrap_or_else(|| unknown.to_string())
}

fn request(permission: &Permission, unknown: bool) -> String {
    let expression = permission.rule.as_ref().and_then(|rule| match rule {
        Rule::Any(_) => Some(true.to_string()),
        Rule::AndRules(set) => Some(all(set.rules.iter().map(|one| request(one, unknown)))),
        Rule::OrRules(set) => Some(any(set.rules.iter().map(|one| request(one, unknown)))),
        Rule::NotRule(one) => Some(format!("!{}", request(one, !unknown))),
        Rule::DestinationPort(port) => Some(format!("(destination.port == {port})")),
        Rule::DestinationIp(range) => address("destination.address", range),
        Rule::RequestedServerName(name) => text("connection.requested_server_name", name),
        _ => None,
    });
    expression.unwrap_or_else(|| unknown.to_string())
}

fn text(attribute: &str, matcher: &StringMatcher) -> Option<String> {
    Some(match matcher.match_pattern.as_ref()? {
        MatchPattern::Exact(text) => format!("({attribute} == {})", quote(text)),
        MatchPattern::Prefix(text) => format!("{attribute}.startsWith({})", quote(text)),
        MatchPattern::Suffix(text) => format!("{attribute}.endsWith({})", quote(text)),
        MatchPattern::Contains(text) => format!("{attribute}.contains({})", quote(text)),
        // Envoy accepts only very short ones in CEL.
        MatchPattern::SafeRegex(_) => return None,
    })
}

fn filter_state(FilterStateMatcher { key, matcher }: &FilterStateMatcher) -> Option<String> {
    let filter_state_matcher::Matcher::StringMatch(matcher) = matcher.as_ref()?;
    let MatchPattern::Exact(value) = matcher.match_pattern.as_ref()? else { return None };
    Some(format!("(filter_state[{}] == b{})", quote(key), quote(value)))
}

/// CEL has an address only as text, `10.1.2.3:80`, so an IPv4 range is a list of prefixes.
fn address(attribute: &str, range: &CidrRange) -> Option<String> {
    let octets = range.address_prefix.parse::<Ipv4Addr>().ok()?.octets();
    let Some(last_bit) = range.prefix_len?.checked_sub(1) else {
        return Some(format!("!{attribute}.startsWith('[')"));
    };
    let (last, whole) = octets.get(..=last_bit as usize / 8)?.split_last()?;
    let start: String = whole.iter().map(|octet| format!("{octet}.")).collect();
    let end = if whole.len() == 3 { ':' } else { '.' };
    let free = 0x7f >> (last_bit % 8);
    Some(any(
        (last & !free..=last | free).map(|octet| format!("{attribute}.startsWith('{start}{octet}{end}')"))
    ))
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

fn all(parts: impl IntoIterator<Item = String>) -> String {
    join(parts, " && ", "true")
}

fn any(parts: impl IntoIterator<Item = String>) -> String {
    join(parts, " || ", "false")
}

fn join(parts: impl IntoIterator<Item = String>, operator: &str, neutral: &str) -> String {
    let mut parts: Vec<String> = parts.into_iter().filter(|part| part != neutral).collect();
    if parts.len() > 1 {
        return format!("({})", parts.join(operator));
    }
    parts.pop().unwrap_or_else(|| neutral.to_owned())
}
