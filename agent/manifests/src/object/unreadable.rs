//! Fails closed for a security policy or a limit that is not even YAML, or whose kind is unknown.

use std::collections::BTreeSet;

use agent_objects::{DEFAULT_NAMESPACE, LIMIT_FIELDS, NO_REGION};
use agent_policy::ClusterDomain;
use serde_json::{Value, json};

use super::object_type::SECURITY_API;
use super::{Contents, Found};
use crate::{limits, yaml};

/// A policy that denies all clients, for each namespace that a YAML document names together with
/// the security API. Also the policies of [`keep_local`].
pub(super) fn deny_all(text: &str) -> Vec<Found> {
    let policy = json!({
        "apiVersion": "security.istio.io/v1",
        "kind": "AuthorizationPolicy",
        "spec": { "action": "DENY", "rules": [{}] },
    });
    [
        for_namespaces(text, &[SECURITY_API], &policy),
        keep_local(text),
    ]
    .concat()
}

/// A FailoverPolicy that allows no other cluster, for each namespace that a YAML document names
/// together with a limit.
pub(super) fn keep_local(text: &str) -> Vec<Found> {
    let policy = json!({
        "apiVersion": "isthmus.dev/v1alpha1",
        "kind": "FailoverPolicy",
        "spec": { "allowedRegions": [NO_REGION] },
    });
    for_namespaces(text, &LIMIT_FIELDS, &policy)
}

/// A copy of `policy` in each namespace that a YAML document names together with one of the `signs`.
fn for_namespaces(text: &str, signs: &[&str], policy: &Value) -> Vec<Found> {
    let mut namespaces = BTreeSet::new();
    for document in text.split("\n---") {
        let lines = document
            .lines()
            .filter(|line| !line.trim_start().starts_with('#'));
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"-.".contains(c);
        let words = lines
            .flat_map(|line| line.split(is_separator))
            .filter(|word| !word.is_empty());

        if words.clone().any(|word| signs.contains(&word)) {
            let mut named = words
                .clone()
                .zip(words.skip(1))
                .filter_map(|(key, value)| (key == "namespace").then_some(value));
            namespaces.insert(named.next().unwrap_or(DEFAULT_NAMESPACE));
            namespaces.extend(named);
        }
    }

    let policy = |namespace| {
        let mut policy = policy.clone();
        if let Some(fields) = policy.as_object_mut() {
            let metadata = json!({ "name": "unreadable-file", "namespace": namespace });
            fields.insert("metadata".to_owned(), metadata);
        }

        let documents = yaml::documents(policy.to_string().as_bytes()).unwrap_or_default();
        // The policy names no host.
        Contents::of(&documents, &ClusterDomain::default()).objects
    };

    namespaces
        .into_iter()
        .take(limits::MAX_DOCUMENTS)
        .flat_map(policy)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_limit_keeps_the_requests_of_its_namespace_local() {
        let rest = "metadata: {name: a, namespace: shop}\nspec: {allowedRegions: [eu]";
        for text in [
            format!("apiVersion: isthmus.dev/v1alpha1\nkind: FailoverPolicy\n{rest}"),
            format!("apiVersion: isthmus.dev/v1alpha1\nkind: FailOverPolicy\n{rest}}}"),
            format!("apiVersion: isthmus.dev/v1\nkind: FailoverPolicy\n{rest}}}"),
            format!("apiVersion: isthmus.io/v1alpha1\nkind: FailoverPolicy\n{rest}}}"),
        ] {
            let contents = Contents::parse(text.as_bytes(), &ClusterDomain::default());
            let ids = Vec::from_iter(contents.replacements.iter().map(|it| it.id.to_string()));
            assert_eq!(ids, ["FailoverPolicy shop/unreadable-file"], "{text}");
        }
    }

    #[test]
    fn unreadable_policy_closes_its_namespace() {
        let api = "apiVersion: security.istio.io/v1";
        for (text, expected) in [
            (
                format!(
                    "{api}\nmetadata:\n\tnamespace: 'shop'\n---\nmetadata: {{namespace: other}}"
                ),
                vec!["shop"],
            ),
            (format!("{api}\nspec: ["), vec!["default"]),
            (
                format!("{api}\nkind: AuthorisationPolicy\nmetadata: {{namespace: shop}}"),
                vec!["shop"],
            ),
            (
                format!("{api}0\nkind: AuthorizationPolicy\nmetadata: {{namespace: shop}}"),
                vec!["shop"],
            ),
            (
                format!("# {api}\nkind: Service\nmetadata: {{namespace: shop"),
                vec![],
            ),
        ] {
            let Contents {
                errors,
                replacements,
                ..
            } = Contents::parse(text.as_bytes(), &ClusterDomain::default());

            let closed: Vec<&str> = replacements
                .iter()
                .map(|found| &*found.id.key.namespace)
                .collect();
            assert_eq!((errors.len(), closed), (1, expected), "{text}");
        }
    }
}
