//! Trees that select the filter chain of a connection, or the filters of a request.

use agent_envoy_api::envoy::extensions::matching::common_inputs::network::v3::ApplicationProtocolInput;
use agent_envoy_api::envoy::r#type::matcher::v3::HttpRequestHeaderMatchInput;
use agent_envoy_api::xds::core::v3::TypedExtensionConfig;
use agent_envoy_api::xds::r#type::matcher::v3::{
    Matcher, RegexMatcher, StringMatcher, matcher, regex_matcher,
};
use matcher::matcher_list::Predicate;
use matcher::matcher_list::predicate::{MatchType, PredicateList, SinglePredicate};
use matcher::matcher_tree::MatchMap;
use matcher::{MatcherList, MatcherTree, MatcherType, on_match};
use prost::{Message, Name};

use super::messages::any;

pub(crate) use matcher::OnMatch;
pub(crate) use matcher::matcher_list::FieldMatcher;
pub(crate) use matcher::matcher_tree::TreeType;

/// The values of the application protocol if Envoy has detected HTTP. Envoy writes each protocol in
/// quotes.
pub(crate) const HTTP_DETECTED: [&str; 3] = ["'http/1.0'", "'http/1.1'", "'h2c'"];

/// Decides by the detected or offered application protocols.
pub(crate) fn by_protocol(protocols: &[&str], then: OnMatch, otherwise: OnMatch) -> Matcher {
    let protocols = protocols
        .iter()
        .map(|protocol| ((*protocol).to_owned(), then.clone()));
    tree(
        &ApplicationProtocolInput {},
        exact(protocols),
        Some(otherwise),
    )
}

/// Selects the filter chain with this name.
pub(crate) fn chain(name: &str) -> OnMatch {
    action(name, &name.to_owned())
}

pub(crate) fn action<M: Message + Name>(name: &str, config: &M) -> OnMatch {
    OnMatch {
        on_match: Some(on_match::OnMatch::Action(extension(name, config))),
    }
}

/// Selects the action of the first case that matches, if any.
pub(crate) fn first_of(cases: impl IntoIterator<Item = FieldMatcher>) -> Matcher {
    let matchers = cases.into_iter().collect();
    Matcher {
        matcher_type: Some(MatcherType::MatcherList(MatcherList { matchers })),
        on_no_match: None,
    }
}

/// Selects `then` for requests with this header.
pub(crate) fn if_header(name: &str, then: OnMatch) -> FieldMatcher {
    FieldMatcher {
        predicate: Some(header_matches(name, "(?s).*")),
        on_match: Some(then),
    }
}

/// Selects `then` for requests in which none of these headers matches its regular expression. Envoy
/// needs at least two.
pub(crate) fn unless_headers(headers: &[(&str, &str)], then: OnMatch) -> FieldMatcher {
    let differences = headers.iter().map(|(name, regex)| {
        predicate(MatchType::NotMatcher(Box::new(header_matches(name, regex))))
    });
    let all = MatchType::AndMatcher(PredicateList {
        predicate: differences.collect(),
    });

    FieldMatcher {
        predicate: Some(predicate(all)),
        on_match: Some(then),
    }
}

/// A missing header matches no expression.
fn header_matches(name: &str, regex: &str) -> Predicate {
    let input = HttpRequestHeaderMatchInput {
        header_name: name.to_owned(),
    };
    let regex = RegexMatcher {
        google_re2: Some(regex_matcher::GoogleRe2 {}),
        regex: regex.to_owned(),
    };

    predicate(MatchType::SinglePredicate(SinglePredicate {
        input: Some(extension("input", &input)),
        value_match: Some(StringMatcher {
            safe_regex: Some(regex),
        }),
    }))
}

fn predicate(match_type: MatchType) -> Predicate {
    Predicate {
        match_type: Some(match_type),
    }
}

pub(crate) fn nested(matcher: Matcher) -> OnMatch {
    OnMatch {
        on_match: Some(on_match::OnMatch::Matcher(Box::new(matcher))),
    }
}

pub(crate) fn exact(entries: impl IntoIterator<Item = (String, OnMatch)>) -> TreeType {
    TreeType::ExactMatchMap(MatchMap {
        map: entries.into_iter().collect(),
    })
}

/// Decides by the value of `input`.
pub(crate) fn tree<M: Message + Name>(
    input: &M,
    entries: TreeType,
    otherwise: Option<OnMatch>,
) -> Matcher {
    let tree = MatcherTree {
        input: Some(extension("input", input)),
        tree_type: Some(entries),
    };
    Matcher {
        matcher_type: Some(MatcherType::MatcherTree(tree)),
        on_no_match: otherwise.map(Box::new),
    }
}

pub(crate) fn extension<M: Message + Name>(name: &str, config: &M) -> TypedExtensionConfig {
    TypedExtensionConfig {
        name: name.to_owned(),
        typed_config: Some(any(config)),
    }
}

/// Entries for the beginning of the value.
pub(crate) fn prefixes(entries: impl IntoIterator<Item = (String, OnMatch)>) -> TreeType {
    TreeType::PrefixMatchMap(MatchMap {
        map: entries.into_iter().collect(),
    })
}
