//! Cuts the lists that the agent reports to the federation servers. The namespaces take turns.

use std::collections::{BTreeMap, BTreeSet};

use agent_objects::source_state::Problem;
use federation_health::ignored::MAX_IGNORED;
use federation_health::local_failure::MAX_CAUSES;
use federation_health::measurements::{MAX_PODS, MAX_PROXIES, ProxyState};
use federation_model::turns::take_turns;

const MAX_PROBLEM_CHARACTERS: usize = 500;

/// Of `namespace/name`. Empty for the node id of a standalone Envoy.
fn namespace(pod: &str) -> &str {
    pod.split_once('/').map_or("", |(namespace, _)| namespace)
}

pub(crate) fn pods(all: &BTreeSet<String>) -> BTreeSet<String> {
    take_turns(all.iter().map(|pod| (namespace(pod), pod)))
        .take(MAX_PODS)
        .cloned()
        .collect()
}

/// Proxies with a problem come first.
pub(crate) fn proxies(all: &BTreeMap<String, ProxyState>) -> BTreeMap<String, ProxyState> {
    let by_namespace = all.iter().map(|proxy| (namespace(proxy.0), proxy));
    let (failing, others): (Vec<_>, Vec<_>) =
        by_namespace.partition(|(_, (_, proxy))| proxy.problem.is_some());
    let first = take_turns(failing)
        .chain(take_turns(others))
        .take(MAX_PROXIES);
    first
        .map(|(name, proxy)| (name.clone(), proxy.clone()))
        .collect()
}

pub(crate) fn problems<'a>(all: impl Iterator<Item = &'a Problem>) -> Vec<String> {
    in_turns(all)
        .take(MAX_PODS)
        .map(|problem| cut(&problem.to_string()))
        .collect()
}

pub(crate) fn ignored<'a>(
    all: impl Iterator<Item = &'a Problem>,
) -> impl Iterator<Item = &'a Problem> {
    in_turns(all).take(MAX_IGNORED)
}

fn in_turns<'a>(all: impl Iterator<Item = &'a Problem>) -> impl Iterator<Item = &'a Problem> {
    take_turns(all.map(|problem| (problem.resource().map(|(_, key)| &key.namespace), problem)))
}

pub(crate) fn cut(text: &str) -> String {
    text.chars().take(MAX_PROBLEM_CHARACTERS).collect()
}

/// Without duplicates, in the given order.
pub(crate) fn causes(all: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    all.into_iter()
        .map(|cause| cut(&cause))
        .filter(|cause| seen.insert(cause.clone()))
        .take(MAX_CAUSES)
        .collect()
}

#[cfg(test)]
mod tests {
    use agent_objects::source_state::Subject;
    use agent_objects::source_state::{Reason, Severity};
    use agent_objects::{Kind, ObjectKey, VirtualService};

    use super::*;

    /// Many objects of the first namespace, and one of the last.
    fn keys() -> impl Iterator<Item = (&'static str, String)> {
        (0..5_000)
            .map(|number| ("a", number.to_string()))
            .chain([("shop", "web".to_owned())])
    }

    #[test]
    fn namespace_with_many_entries_hides_no_other_namespace() {
        let names: BTreeSet<_> = keys()
            .map(|(namespace, name)| format!("{namespace}/{name}"))
            .collect();
        let listed = pods(&names);
        assert!(listed.len() == MAX_PODS && listed.contains("shop/web"));

        let failing = ProxyState {
            connected_ms: 0,
            problem: Some("rejects a route".to_owned()),
        };
        let mut all: BTreeMap<_, _> = names
            .into_iter()
            .map(|name| (name, failing.clone()))
            .collect();
        all.insert("demo/healthy".to_owned(), ProxyState::default());
        let listed = proxies(&all);
        assert!(listed.len() == MAX_PROXIES && listed.contains_key("shop/web"));
        assert!(!listed.contains_key("demo/healthy"));

        let problem = |(namespace, name): (&str, String)| {
            let key = ObjectKey {
                namespace: namespace.into(),
                name: name.into(),
            };

            let subject = Subject::Object(&VirtualService::RESOURCE, key);
            Problem::of_object(
                Severity::Error,
                Reason::QuotaExceeded,
                subject,
                "is ignored",
            )
        };
        assert!(problems(Vec::from_iter(keys().map(problem)).iter())[1].contains("shop/web"));
    }
}
