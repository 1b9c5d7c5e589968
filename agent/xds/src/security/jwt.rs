//! The filter that checks JSON Web Tokens (JWTs), and conditions on their claims.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_envoy_api::envoy::config::rbac::v3 as rbac;
use agent_envoy_api::envoy::config::route::v3::RouteMatch;
use agent_envoy_api::envoy::config::route::v3::route_match::PathSpecifier;
use agent_envoy_api::envoy::extensions::filters::http::jwt_authn::v3 as jwt;
use agent_envoy_api::envoy::r#type::matcher::v3::{
    ListMatcher, MetadataMatcher, OrMatcher, StringMatcher, ValueMatcher, list_matcher,
    metadata_matcher, value_matcher,
};
use agent_policy::{Glob, RequestAuthentication, TokenIssuer};
use jwt::jwt_requirement::RequiresType;
use jwt::{jwt_provider, requirement_rule};
use rbac::principal::{Identifier, Set};
use serde_json::{Value, json};
use value_matcher::MatchPattern;

use super::logic::principal;
use crate::common::messages::{exact, glob, inline, prefix, suffix};

/// Where Envoy keeps the claims of a valid token.
const FILTER: &str = "envoy.filters.http.jwt_authn";
const CLAIMS: &str = "claims";
/// Claims that are lists, although they are written as one text.
const SPACE_DELIMITED: [&str; 2] = ["scope", "permission"];

/// The tokens that a workload accepts. Requests with an invalid token are rejected.
pub(super) fn filter(
    policies: &[(String, RequestAuthentication)],
    keys: &BTreeMap<String, Arc<str>>,
) -> jwt::JwtAuthentication {
    let issuers = policies.iter().flat_map(|(name, policy)| {
        policy
            .issuers
            .iter()
            .enumerate()
            .map(move |(index, issuer)| (format!("{name}/{index}"), issuer))
    });

    let issuers: BTreeMap<_, _> = issuers.collect();
    if issuers.is_empty() {
        return jwt::JwtAuthentication::default();
    }

    let rule = jwt::RequirementRule {
        r#match: Some(RouteMatch {
            path_specifier: Some(PathSpecifier::Prefix("/".to_owned())),
            ..RouteMatch::default()
        }),
        requirement_type: Some(requirement_rule::RequirementType::Requires(requirement(
            &issuers,
        ))),
    };

    let providers = issuers
        .into_iter()
        .map(|(name, issuer)| (name, provider(issuer, keys)))
        .collect();

    jwt::JwtAuthentication {
        providers,
        rules: vec![rule],
        bypass_cors_preflight: true,
    }
}

/// The tokens of all required issuers, and a valid token or none of the others.
fn requirement(issuers: &BTreeMap<String, &TokenIssuer>) -> jwt::JwtRequirement {
    let of = |requires_type| jwt::JwtRequirement {
        requires_type: Some(requires_type),
    };
    let named = |(name, _): (&String, &&TokenIssuer)| of(RequiresType::ProviderName(name.clone()));
    let required = || issuers.iter().filter(|(_, issuer)| issuer.is_required);

    // An issuer that reads the place of a required token would reject that token.
    let is_optional = |issuer: &TokenIssuer| {
        let place = (&issuer.headers, &issuer.parameters, &issuer.cookies);
        required().all(|(_, other)| (&other.headers, &other.parameters, &other.cookies) != place)
    };

    let mut optional: Vec<_> = issuers
        .iter()
        .filter(|(_, issuer)| is_optional(issuer))
        .map(named)
        .collect();

    let mut all: Vec<_> = required().map(named).collect();

    if !optional.is_empty() {
        optional.push(of(RequiresType::AllowMissing(())));
        // First, because Envoy can remove the headers for the claims of each issuer that it tries.
        all.insert(
            0,
            of(RequiresType::RequiresAny(jwt::JwtRequirementOrList {
                requirements: optional,
            })),
        );
    }

    match <[_; 1]>::try_from(all) {
        Ok([only]) => only,
        Err(requirements) => of(RequiresType::RequiresAll(jwt::JwtRequirementAndList {
            requirements,
        })),
    }
}

fn provider(issuer: &TokenIssuer, keys: &BTreeMap<String, Arc<str>>) -> jwt::JwtProvider {
    let keys = match (&issuer.keys, issuer.url()) {
        (agent_policy::TokenKeys::Inline(keys), _) => keys.clone(),
        (_, url) => url
            .and_then(|url| keys.get(&url))
            .map(ToString::to_string)
            .unwrap_or_default(),
    };

    let headers = issuer.headers.iter().map(|header| jwt::JwtHeader {
        name: header.name.clone(),
        value_prefix: header.prefix.clone(),
    });

    let claims = issuer
        .claim_headers
        .iter()
        .map(|header| jwt::JwtClaimToHeader {
            header_name: header.name.clone(),
            claim_name: header.claim.clone(),
        });

    let lists = issuer.space_delimited_claims.iter().map(String::as_str);
    let lists = SPACE_DELIMITED
        .into_iter()
        .chain(lists.filter(|name| !SPACE_DELIMITED.contains(name)));

    jwt::JwtProvider {
        issuer: issuer.issuer.clone(),
        audiences: issuer.audiences.clone(),
        jwks_source_specifier: Some(jwt_provider::JwksSourceSpecifier::LocalJwks(inline(
            with_unusable_key(&keys),
        ))),
        forward: issuer.is_forwarded,
        from_headers: headers.collect(),
        from_params: issuer.parameters.clone(),
        from_cookies: issuer.cookies.clone(),
        forward_payload_header: issuer.claims_header.clone().unwrap_or_default(),
        clear_route_cache: false,
        payload_in_metadata: CLAIMS.to_owned(),
        normalize_payload_in_metadata: Some(jwt_provider::NormalizePayload {
            space_delimited_claims: lists.map(str::to_owned).collect(),
        }),
        claim_to_headers: claims.collect(),
    }
}

/// Adds a key that verifies no token. Envoy rejects a JWKS without a valid key, and would keep the
/// filter that it had before.
fn with_unusable_key(jwks: &str) -> String {
    let jwks: Value = serde_json::from_str(jwks).unwrap_or_default();
    let keys = jwks
        .get("keys")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter(|key| key.is_object());

    // The point of P-256 with x = 5. It was not derived from a private key.
    let unusable = json!({
        "kty": "EC",
        "crv": "P-256",
        "kid": "isthmus-unusable",
        "x": "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAU",
        "y": "RZJDuapYGAb-kTvOmYF63hHKUDxk2aPFM0FcCDJI-8w",
    });
    json!({ "keys": keys.chain([&unusable]).collect::<Vec<_>>() }).to_string()
}

/// Whether a claim is a text that matches, or a list that contains one.
pub(super) fn claim(names: &[String], value: &Glob) -> Identifier {
    matching(names, glob(value))
}

/// The issuers and subjects that match together, with a slash between them. Both can contain
/// slashes, too.
pub(super) fn subject(value: &Glob) -> Vec<Identifier> {
    let any = || glob(&Glob::Any);
    let or_any = |text: &str, matcher: fn(String) -> StringMatcher| {
        if text.is_empty() {
            any()
        } else {
            matcher(text.to_owned())
        }
    };

    let (text, whole): (&str, _) = match value {
        Glob::Any => ("", Some((any(), any()))),
        Glob::Exact(text) => (text, None),
        Glob::Prefix(text) => (text, Some((prefix(text.clone()), any()))),
        Glob::Suffix(text) => (text, Some((any(), suffix(text.clone())))),
    };

    let split = text.match_indices('/').filter_map(|(at, _)| {
        let issuer = text.get(..at)?;
        let subject = text.get(at.checked_add(1)?..)?;
        Some(match value {
            Glob::Prefix(_) => (exact(issuer.to_owned()), or_any(subject, prefix)),
            Glob::Suffix(_) => (or_any(issuer, suffix), exact(subject.to_owned())),
            _ => (exact(issuer.to_owned()), exact(subject.to_owned())),
        })
    });

    let both = |(issuer, subject)| {
        let ids = [("iss", issuer), ("sub", subject)];
        let ids = ids.map(|(name, matcher)| principal(matching(&[name.to_owned()], matcher)));
        Identifier::AndIds(Set { ids: ids.into() })
    };
    whole.into_iter().chain(split).map(both).collect()
}

fn matching(names: &[String], matcher: StringMatcher) -> Identifier {
    Identifier::SourcedMetadata(rbac::SourcedMetadata {
        metadata_matcher: Some(claim_matcher(names, matcher)),
        metadata_source: rbac::MetadataSource::Dynamic.into(),
    })
}

/// Matches a claim of a verified token, or one entry of it.
pub(crate) fn claim_matcher(names: &[String], matcher: StringMatcher) -> MetadataMatcher {
    let value = |pattern| ValueMatcher {
        match_pattern: Some(pattern),
    };

    let text = value(MatchPattern::StringMatch(matcher));
    let one = list_matcher::MatchPattern::OneOf(Box::new(text.clone()));
    let list = value(MatchPattern::ListMatch(Box::new(ListMatcher {
        match_pattern: Some(one),
    })));
    let either = value(MatchPattern::OrMatch(OrMatcher {
        value_matchers: vec![text, list],
    }));

    metadata(
        FILTER,
        std::iter::once(CLAIMS).chain(names.iter().map(String::as_str)),
        either,
    )
}

/// A condition on what an earlier filter has found.
pub(super) fn metadata<'a>(
    filter: &str,
    path: impl IntoIterator<Item = &'a str>,
    value: ValueMatcher,
) -> MetadataMatcher {
    let segment = |name: &str| metadata_matcher::PathSegment {
        segment: Some(metadata_matcher::path_segment::Segment::Key(
            name.to_owned(),
        )),
    };

    MetadataMatcher {
        filter: filter.to_owned(),
        path: path.into_iter().map(segment).collect(),
        value: Some(value),
        invert: false,
    }
}
