//! Conditions on requests.

use agent_envoy_api::envoy::config::route::v3 as rds;
use agent_envoy_api::envoy::r#type::matcher::v3::string_matcher::MatchPattern;
use agent_envoy_api::envoy::r#type::matcher::v3::{MetadataMatcher, RegexMatcher, StringMatcher};
use agent_policy::{Glob, HttpMatch, Path, Pattern, Text, ValueMatch, claim_path};
use rds::header_matcher::HeaderMatchSpecifier;
use rds::query_parameter_matcher::QueryParameterMatchSpecifier;
use rds::route_match::PathSpecifier;

use crate::common::messages::glob;
use crate::security::jwt::claim_matcher;

/// The conditions, except those on the client.
pub(super) fn route_match(matching: &HttpMatch) -> rds::RouteMatch {
    let path = match &matching.path {
        None => PathSpecifier::Prefix("/".to_owned()),
        Some(Path::Text(Text::Exact(path))) => PathSpecifier::Path(path.clone()),
        Some(Path::Text(Text::Prefix(prefix))) => PathSpecifier::Prefix(prefix.clone()),
        Some(Path::Text(Text::Regex(pattern))) => PathSpecifier::SafeRegex(regex(pattern)),
        Some(Path::Segments(prefix)) if prefix.is_empty() => PathSpecifier::Prefix("/".to_owned()),
        Some(Path::Segments(prefix)) => PathSpecifier::PathSeparatedPrefix(prefix.clone()),
    };

    let pseudo = [
        (":scheme", &matching.scheme),
        (":method", &matching.method),
        (":authority", &matching.authority),
    ];

    let pseudo = pseudo
        .into_iter()
        .filter_map(|(name, text)| Some(header(name, &ValueMatch::Is(text.clone()?))));
    let claims = matching
        .headers
        .iter()
        .filter_map(|(name, value)| Some(claim(&claim_path(name)?, value)));

    let headers = matching
        .headers
        .iter()
        .filter(|(name, _)| claim_path(name).is_none())
        .map(|(name, value)| header(name, value));

    rds::RouteMatch {
        path_specifier: Some(path),
        case_sensitive: matching.ignore_path_case.then_some(false),
        headers: pseudo.chain(headers).collect(),
        runtime_fraction: None,
        dynamic_metadata: claims.collect(),
        query_parameters: matching
            .query
            .iter()
            .map(|(name, value)| query(name, value))
            .collect(),
    }
}

pub(super) fn regex(pattern: &Pattern) -> RegexMatcher {
    RegexMatcher {
        regex: pattern.as_str().to_owned(),
    }
}

pub(crate) fn text(text: &Text) -> StringMatcher {
    let pattern = match text {
        Text::Exact(text) => MatchPattern::Exact(text.clone()),
        Text::Prefix(prefix) => MatchPattern::Prefix(prefix.clone()),
        Text::Regex(pattern) => MatchPattern::SafeRegex(regex(pattern)),
    };

    StringMatcher {
        match_pattern: Some(pattern),
        ignore_case: false,
    }
}

fn header(name: &str, value: &ValueMatch) -> rds::HeaderMatcher {
    let present = HeaderMatchSpecifier::PresentMatch(true);
    let (specifier, invert_match) = match value {
        ValueMatch::Present => (present, false),
        ValueMatch::Absent => (present, true),
        ValueMatch::Is(is) => (HeaderMatchSpecifier::StringMatch(text(is)), false),
        ValueMatch::IsNot(is) => (HeaderMatchSpecifier::StringMatch(text(is)), true),
    };

    rds::HeaderMatcher {
        name: name.to_owned(),
        header_match_specifier: Some(specifier),
        invert_match,
        treat_missing_header_as_empty: matches!(value, ValueMatch::IsNot(_)),
    }
}

fn claim(names: &[String], value: &ValueMatch) -> MetadataMatcher {
    let matcher = match value {
        ValueMatch::Is(is) | ValueMatch::IsNot(is) => text(is),
        ValueMatch::Present | ValueMatch::Absent => glob(&Glob::Any),
    };
    MetadataMatcher {
        invert: matches!(value, ValueMatch::IsNot(_) | ValueMatch::Absent),
        ..claim_matcher(names, matcher)
    }
}

fn query(name: &str, value: &Option<Text>) -> rds::QueryParameterMatcher {
    let specifier = match value {
        None => QueryParameterMatchSpecifier::PresentMatch(true),
        Some(is) => QueryParameterMatchSpecifier::StringMatch(text(is)),
    };
    rds::QueryParameterMatcher {
        name: name.to_owned(),
        query_parameter_match_specifier: Some(specifier),
    }
}
