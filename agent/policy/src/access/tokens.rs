//! Which JSON Web Tokens (JWTs) a workload accepts.
//!
//! A request with an invalid token is rejected. One without a token is not, unless an issuer or an
//! AuthorizationPolicy requires it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{SecurityPolicies, Selection, Selective};

/// The accepted tokens for some workloads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestAuthentication {
    /// What it applies to.
    pub selection: Selection,
    /// Who may issue tokens.
    pub issuers: Vec<TokenIssuer>,
}

/// Tokens of one issuer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenIssuer {
    /// The claim `iss`. Empty: it does not matter.
    pub issuer: String,
    /// One of them must be in the claim `aud`. Empty: it does not matter.
    pub audiences: Vec<String>,
    /// The keys that sign the tokens.
    pub keys: TokenKeys,
    /// Headers with the token. If there are no headers, parameters and cookies: `Authorization` or
    /// the parameter `access_token`.
    pub headers: Vec<TokenHeader>,
    /// Parameters of the query with the token.
    pub parameters: Vec<String>,
    /// Cookies with the token.
    pub cookies: Vec<String>,
    /// Whether the workload gets the token, too.
    pub is_forwarded: bool,
    /// A header for the workload with the claims, as JSON in base64url.
    pub claims_header: Option<String>,
    /// Headers for the workload with one claim each.
    pub claim_headers: Vec<ClaimHeader>,
    /// Claims beside `scope` and `permission` whose text is a list with spaces between its entries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub space_delimited_claims: Vec<String>,
    /// Whether a request without such a token is rejected.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_required: bool,
}

/// Where the JWKS of an issuer is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenKeys {
    /// They are a JWK set.
    Inline(String),
    /// The agent fetches the JWK set from this URL.
    Url(String),
    /// The agent fetches the URL of the JWK set from the issuer (OpenID Connect Discovery).
    Discovery,
}

/// A header with a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenHeader {
    pub name: String,
    /// What its value begins with, before the token.
    pub prefix: String,
}

/// A header with a claim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimHeader {
    /// The name of the header.
    pub name: String,
    /// The name of the claim. A dot leads to a nested one.
    pub claim: String,
}

impl TokenIssuer {
    /// The URL that the agent fetches the JWKS from.
    /// With [`TokenKeys::Discovery`], it leads to the OIDC discovery document with the JWKS URL.
    pub fn url(&self) -> Option<String> {
        match &self.keys {
            TokenKeys::Inline(_) => None,
            TokenKeys::Url(url) => Some(url.clone()),
            TokenKeys::Discovery => Some(format!(
                "{}/.well-known/openid-configuration",
                self.issuer.trim_end_matches('/')
            )),
        }
    }
}

impl RequestAuthentication {
    /// Where the agent fetches keys from.
    pub fn urls(&self) -> impl Iterator<Item = String> {
        self.issuers.iter().filter_map(TokenIssuer::url)
    }
}

impl SecurityPolicies {
    /// Keeps the last version of a policy, or none, until the first attempt to fetch each of its
    /// keys has ended.
    pub fn wait_for_keys(&mut self, last: &Self) {
        let keys = Arc::make_mut(&mut self.jwks);

        for (namespace, policies) in &mut self.tokens {
            policies.retain(|name, policy| {
                if policy.urls().all(|url| keys.contains_key(&url)) {
                    return true;
                }

                let Some(last_version) = last.tokens.get(namespace).and_then(|last| last.get(name))
                else {
                    return false;
                };

                *policy = Arc::clone(last_version);
                for url in policy.urls() {
                    if let Some(last_keys) = last.jwks.get(&url) {
                        keys.entry(url).or_insert_with(|| Arc::clone(last_keys));
                    }
                }

                true
            });
        }
    }
}

impl Selective for RequestAuthentication {
    fn selection(&self) -> &Selection {
        &self.selection
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(url: &str) -> Arc<RequestAuthentication> {
        let issuer = TokenIssuer {
            issuer: "a".to_owned(),
            audiences: Vec::new(),
            keys: TokenKeys::Url(url.to_owned()),
            headers: Vec::new(),
            parameters: Vec::new(),
            cookies: Vec::new(),
            is_forwarded: false,
            claims_header: None,
            claim_headers: Vec::new(),
            space_delimited_claims: Vec::new(),
            is_required: false,
        };

        Arc::new(RequestAuthentication {
            selection: Selection::Pods([].into()),
            issuers: vec![issuer],
        })
    }

    #[test]
    fn a_changed_policy_waits_for_its_keys() {
        let policies = |urls: &[(&str, &str)], keys: &[&str]| {
            let policies = urls
                .iter()
                .map(|(name, url)| (Arc::from(*name), policy(url)))
                .collect();
            let keys = keys
                .iter()
                .map(|url| ((*url).to_owned(), Arc::from("keys")))
                .collect();

            SecurityPolicies {
                tokens: [("shop".into(), policies)].into(),
                jwks: Arc::new(keys),
                ..SecurityPolicies::default()
            }
        };

        let last = policies(&[("changed", "old"), ("deleted", "old")], &["old"]);
        let of = |keys| {
            let mut next = policies(&[("changed", "new"), ("added", "new")], keys);
            next.wait_for_keys(&last);
            next
        };

        assert_eq!(of(&[]), policies(&[("changed", "old")], &["old"]));
        assert_eq!(
            of(&["new"]),
            policies(&[("changed", "new"), ("added", "new")], &["new"])
        );
    }
}
