//! `RequestAuthentication`: which JSON Web Tokens (JWTs) workloads accept.

use agent_policy::{ClaimHeader, RequestAuthentication, TokenHeader, TokenIssuer, TokenKeys};
use serde::Deserialize;
use serde_json::Value;

use super::headers::HeaderName;
use super::selection::{Selector, TargetRef, policy_selection};
use super::values::Line;
use super::{Manifest, security_resource};
use crate::fail_closed::NO_KEYS;
use crate::list::List;
use crate::{Document, FieldPath, Finding, Kind, Resource};

/// Maximum number of issuers of a resource.
const MAX: usize = 100;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Spec {
    selector: Option<Selector>,
    target_ref: Option<TargetRef>,
    target_refs: Vec<TargetRef>,
    jwt_rules: List<JwtRule, MAX>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct JwtRule {
    #[serde(default)]
    issuer: String,
    #[serde(default)]
    audiences: Vec<String>,
    #[serde(default, alias = "jwks_uri")]
    jwks_uri: String,
    #[serde(default)]
    jwks: String,
    #[serde(default)]
    from_headers: Vec<FromHeader>,
    #[serde(default)]
    from_params: Vec<String>,
    #[serde(default)]
    from_cookies: Vec<String>,
    #[serde(default)]
    output_payload_to_header: Option<HeaderName>,
    #[serde(default)]
    forward_original_token: bool,
    #[serde(default)]
    output_claim_to_headers: Vec<ClaimToHeader>,
    #[serde(default)]
    space_delimited_claims: List<String, 64>,
    #[serde(default)]
    presence: Presence,
}

#[derive(Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Presence {
    #[default]
    Optional,
    Required,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FromHeader {
    name: HeaderName,
    #[serde(default)]
    prefix: Option<Line>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ClaimToHeader {
    header: HeaderName,
    claim: String,
}

impl JwtRule {
    fn issuer(self, field: &FieldPath) -> Result<TokenIssuer, Finding> {
        let invalid =
            |name: &str, message: &str| Err(Finding::new(field.clone().key(name), message));
        if self.issuer.is_empty() && self.jwks_uri.is_empty() {
            return invalid("issuer", "is empty: only a rule with jwksUri needs none");
        }

        if self
            .output_claim_to_headers
            .iter()
            .any(|it| it.claim.is_empty())
        {
            return invalid("outputClaimToHeaders", "has an empty claim");
        }

        let is_url = |url: &str| url.starts_with("https://") || url.starts_with("http://");
        let keys = match (self.jwks.is_empty(), self.jwks_uri.is_empty()) {
            (false, false) => return invalid("jwks", "cannot be combined with jwksUri"),
            (false, true) if !is_key_set(&self.jwks) => {
                return invalid("jwks", "is not a JWK set: {\"keys\": [{\"kty\": ...}]}");
            }
            (false, true) => TokenKeys::Inline(self.jwks),
            (true, false) if !is_url(&self.jwks_uri) => {
                return invalid("jwksUri", "is not an HTTP URL");
            }
            (true, false) => TokenKeys::Url(self.jwks_uri),
            // No keys can be found, so all tokens of this issuer are invalid.
            (true, true) if !is_url(&self.issuer) => TokenKeys::Inline(NO_KEYS.to_owned()),
            (true, true) => TokenKeys::Discovery,
        };

        let header = |header: FromHeader| TokenHeader {
            name: header.name.0,
            prefix: header.prefix.map(|Line(prefix)| prefix).unwrap_or_default(),
        };
        let claim = |claim: ClaimToHeader| ClaimHeader {
            name: claim.header.0,
            claim: claim.claim,
        };

        Ok(TokenIssuer {
            issuer: self.issuer,
            audiences: self.audiences,
            keys,
            headers: self.from_headers.into_iter().map(header).collect(),
            parameters: self.from_params,
            cookies: self.from_cookies,
            is_forwarded: self.forward_original_token,
            claims_header: self.output_payload_to_header.map(|HeaderName(name)| name),
            claim_headers: self
                .output_claim_to_headers
                .into_iter()
                .map(claim)
                .collect(),
            space_delimited_claims: self.space_delimited_claims.0,
            is_required: self.presence == Presence::Required,
        })
    }
}

/// Whether a text is a JWK set (RFC 7517) with at least one key.
pub fn is_key_set(text: &str) -> bool {
    let set: Option<Value> = serde_json::from_str(text).ok();
    let keys = set.as_ref().and_then(|set| set["keys"].as_array());
    keys.is_some_and(|keys| keys.iter().any(|key| key["kty"].is_string()))
}

impl Kind for RequestAuthentication {
    const RESOURCE: Resource = security_resource("RequestAuthentication", "RequestAuthentications");

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let Manifest::<Option<Spec>> { spec, .. } = document.parse()?;
        let Spec {
            selector,
            target_ref,
            target_refs,
            jwt_rules,
        } = spec.unwrap_or_default();

        let issuer = |(index, rule): (usize, JwtRule)| {
            rule.issuer(&FieldPath::of(&["spec", "jwtRules"]).index(index))
        };

        Ok(Self {
            selection: policy_selection(selector, target_ref, target_refs)?,
            issuers: jwt_rules
                .0
                .into_iter()
                .enumerate()
                .map(issuer)
                .collect::<Result<_, _>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn decode(rule: &Value) -> Result<RequestAuthentication, String> {
        let metadata = json!({ "namespace": "demo", "name": "a" });
        let object = json!({ "metadata": metadata, "spec": { "jwtRules": [rule] } });
        crate::decode(&Document::from_value(&object).unwrap())
            .map_err(|finding| finding.to_string())
    }

    #[test]
    fn keys_are_inline_or_at_a_url() {
        let keys = |rule: Value| decode(&rule).map(|policy| policy.issuers[0].url());
        let issuer = "https://id.example.com/";
        let configuration = "https://id.example.com/.well-known/openid-configuration";
        assert_eq!(
            keys(json!({ "issuer": issuer })),
            Ok(Some(configuration.to_owned()))
        );

        let url = "https://id.example.com/keys";
        assert_eq!(
            keys(json!({ "issuer": "a", "jwksUri": url })),
            Ok(Some(url.to_owned()))
        );
        assert_eq!(keys(json!({ "jwksUri": url })), Ok(Some(url.to_owned())));

        let jwks = json!({ "keys": [{ "kty": "RSA" }] }).to_string();
        assert_eq!(keys(json!({ "issuer": "a", "jwks": jwks })), Ok(None));

        for (rule, expected) in [
            (
                json!({ "issuer": "a", "jwksUri": "file:///etc/keys" }),
                "is not an HTTP URL",
            ),
            (json!({ "jwks": jwks }), "spec.jwtRules[0].issuer: is empty"),
            (
                json!({ "issuer": "a", "jwks": "{}" }),
                "spec.jwtRules[0].jwks: is not a JWK set",
            ),
            (
                json!({ "issuer": "a", "jwks": jwks, "jwksUri": url }),
                "cannot be combined",
            ),
            (
                json!({ "issuer": "a", "jwksUri": url, "fromHeaders": [{ "name": "a b" }] }),
                "name of a header",
            ),
        ] {
            let error = decode(&rule).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
