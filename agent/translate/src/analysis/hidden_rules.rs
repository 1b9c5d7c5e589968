//! Finds rules that never apply, because earlier rules of the same resource match all of their
//! requests.
//!
//! Conditions are compared without examples of requests, so that some hidden rules remain
//! unnoticed, but there are no false positives.

use std::collections::{BTreeMap, BTreeSet};

use agent_policy::{
    HttpMatch, HttpRoutes, HttpRule, Order, Path, Text, ValueMatch, matches_labels,
};

/// Each condition is compared with this many others at most.
const MAX_COMPARED: usize = 100;

/// The hidden rules of a resource, each with a rule that hides it, from 0.
pub(super) fn hidden_rules(routes: &HttpRoutes) -> BTreeMap<usize, usize> {
    let all_requests = HttpMatch::default();

    let mut conditions: Vec<(usize, &HttpMatch)> = Vec::new();
    for (rule, HttpRule { matches, .. }) in routes.rules.iter().enumerate() {
        let is_for_all = if matches.is_empty() {
            Some(&all_requests)
        } else {
            None
        };

        conditions.extend(
            matches
                .iter()
                .chain(is_for_all)
                .map(|condition| (rule, condition)),
        );
    }

    if routes.order == Order::MostSpecific {
        conditions.sort_by_key(|(_, condition)| condition.precedence());
    }

    let mut hidden = BTreeMap::new();

    let mut applied = BTreeSet::new();
    for (position, (rule, condition)) in conditions.iter().enumerate() {
        let mut earlier = conditions.iter().take(position.min(MAX_COMPARED));
        match earlier.find(|(_, earlier)| includes(earlier, condition)) {
            Some((by, _)) if by != rule => drop(hidden.entry(*rule).or_insert(*by)),
            // One of the rule's own conditions.
            Some(_) => {}
            None => drop(applied.insert(*rule)),
        }
    }

    hidden.retain(|rule, _| !applied.contains(rule));
    hidden
}

/// Whether `a` certainly matches all requests that `b` matches.
fn includes(a: &HttpMatch, b: &HttpMatch) -> bool {
    let header = |(name, condition): &(String, ValueMatch)| {
        b.headers
            .iter()
            .any(|(other, narrower)| other == name && includes_value(condition, narrower))
    };

    let parameter = |(name, condition): &(String, Option<Text>)| {
        b.query.iter().any(|(other, narrower)| {
            other == name && includes_text(condition.as_ref(), narrower.as_ref())
        })
    };

    includes_path(a, b)
        && includes_text(a.scheme.as_ref(), b.scheme.as_ref())
        && includes_text(a.method.as_ref(), b.method.as_ref())
        && includes_text(a.authority.as_ref(), b.authority.as_ref())
        && a.headers.iter().all(header)
        && a.query.iter().all(parameter)
        && (a.port.is_none() || a.port == b.port)
        && (a.client_namespace.is_none() || a.client_namespace == b.client_namespace)
        && matches_labels(&a.client_labels, &b.client_labels)
}

pub(crate) fn includes_path(a: &HttpMatch, b: &HttpMatch) -> bool {
    let (Some(wide), Some(narrow)) = (&a.path, &b.path) else {
        return a.path.is_none();
    };

    match (wide, narrow) {
        // Every path begins with a slash.
        (Path::Text(Text::Prefix(prefix)) | Path::Segments(prefix), _)
            if matches!(prefix.as_str(), "" | "/") =>
        {
            true
        }
        _ if a.ignore_path_case != b.ignore_path_case => false,
        (Path::Text(wide), Path::Text(narrow)) => includes_text(Some(wide), Some(narrow)),
        (Path::Text(Text::Prefix(prefix)), Path::Segments(narrow)) => narrow.starts_with(prefix),
        (Path::Segments(_), Path::Text(Text::Exact(path)) | Path::Segments(path)) => {
            wide.matches(path)
        }
        (Path::Segments(segments), Path::Text(Text::Prefix(prefix))) => prefix
            .strip_prefix(segments)
            .is_some_and(|rest| rest.starts_with('/')),
        (Path::Text(_), Path::Segments(_)) | (Path::Segments(_), Path::Text(Text::Regex(_))) => {
            false
        }
    }
}

pub(crate) fn includes_text(a: Option<&Text>, b: Option<&Text>) -> bool {
    match (a, b) {
        (None, _) => true,
        (Some(Text::Prefix(prefix)), Some(Text::Exact(text) | Text::Prefix(text))) => {
            text.starts_with(prefix)
        }
        (Some(a), Some(b)) => a == b,
        (Some(_), None) => false,
    }
}

fn includes_value(a: &ValueMatch, b: &ValueMatch) -> bool {
    match (a, b) {
        (ValueMatch::Present, ValueMatch::Is(_)) => true,
        (ValueMatch::Is(a), ValueMatch::Is(b)) => includes_text(Some(a), Some(b)),
        (a, b) => a == b,
    }
}
