//! The SPIFFE ids that an Envoy accepts from a server.

use std::collections::{BTreeMap, BTreeSet};

use agent_data_plane::ExpectedPeer;
use agent_envoy_api::envoy::r#type::matcher::v3::StringMatcher;
use federation_model::{Bundle, Revoked, SpiffeId, TrustDomain};

use super::messages::{exact, prefix, regex};

/// Limits the total length of the revoked service accounts of one namespace. RE2 limits the size
/// and depth of an expression.
const MAX_EXCLUDED_BYTES: usize = 900;

/// Matchers for the `expected` ids that are not `revoked`. Never empty, because Envoy would then
/// accept every id.
pub(super) fn matchers(
    domain: &TrustDomain,
    expected: &ExpectedPeer,
    revoked: &BTreeSet<SpiffeId>,
) -> Vec<StringMatcher> {
    let mut matchers = Vec::new();
    match expected {
        ExpectedPeer::AnyOfNamespace(namespace) => {
            matchers.extend(accounts(
                format!("spiffe://{domain}/ns/{namespace}/sa/"),
                revoked,
            ));
        }
        ExpectedPeer::OneOf(ids) => {
            let ids = ids
                .difference(revoked)
                .filter(|id| id.trust_domain() == domain);
            matchers.extend(ids.map(|id| exact(id.to_string())));
        }
    }

    if matchers.is_empty() {
        // No workload has an id without a path (SPIFFE-ID, section 2.2).
        matchers.push(exact(format!("spiffe://{domain}")));
    }
    matchers
}

/// The namespaces, as the beginning of SPIFFE ids, whose revocations no expression can hold.
pub(super) fn with_too_many_revocations(bundle: &Bundle) -> Vec<String> {
    let mut excluded_bytes: BTreeMap<String, usize> = BTreeMap::new();
    for revoked in &bundle.revoked {
        if let Revoked::Identity(id) = revoked
            && let Some((namespace, account)) = id.to_string().split_once("/sa/")
        {
            *excluded_bytes.entry(namespace.to_owned()).or_default() += account.len();
        }
    }

    excluded_bytes.retain(|_, bytes| *bytes > MAX_EXCLUDED_BYTES);
    excluded_bytes.into_keys().collect()
}

/// Matches the ids that begin with `start`, and are not revoked. `None` if too many are revoked.
fn accounts(start: String, revoked: &BTreeSet<SpiffeId>) -> Option<StringMatcher> {
    let ids: Vec<String> = revoked.iter().map(ToString::to_string).collect();
    let accounts: Vec<&str> = ids
        .iter()
        .filter_map(|id| id.strip_prefix(&start))
        .collect();
    if accounts.is_empty() {
        return Some(prefix(start));
    }

    if accounts.concat().len() > MAX_EXCLUDED_BYTES {
        tracing::warn!(
            ids = start,
            "Envoys accept no server of a namespace with so many revocations; list the identities in its exports"
        );
        return None;
    }
    Some(regex(regex::escape(&start) + &anything_except(&accounts)))
}

/// A regular expression for each text that is none of `words`. RE2 has no negation, so it branches
/// at each character.
fn anything_except(words: &[&str]) -> String {
    let mut rests: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (first, rest) in words.iter().filter_map(|word| word.split_at_checked(1)) {
        rests.entry(regex::escape(first)).or_default().push(rest);
    }
    if rests.is_empty() {
        return ".+".to_owned();
    }

    let firsts: String = rests.keys().map(String::as_str).collect();
    let mut branches = vec![format!("[^{firsts}].*")];
    for (first, rests) in rests {
        branches.push(first + &anything_except(&rests));
    }

    let optional = if words.contains(&"") { "" } else { "?" };
    format!("(?:{}){optional}", branches.join("|"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expression_excludes_exactly_its_words() {
        let words = ["db", "db-1", "db.1", "web"];
        let expression = regex::Regex::new(&format!("^{}$", anything_except(&words))).unwrap();

        for word in words {
            assert!(!expression.is_match(word), "{word}");
        }
        for other in [
            "d", "db-", "db-11", "db_1", "dbb", "we", "webs", "aweb", "cart",
        ] {
            assert!(expression.is_match(other), "{other}");
        }
    }
}
