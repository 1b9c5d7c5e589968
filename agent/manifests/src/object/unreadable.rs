//! Fails closed for a security policy that is not even YAML, or whose kind is unknown.

use std::collections::BTreeSet;

use agent_objects::DEFAULT_NAMESPACE;
use agent_policy::ClusterDomain;

use super::object_type::SECURITY_API;
use super::{Contents, Found};
use crate::{limits, yaml};

/// A policy that denies all clients, for each namespace that a YAML document names together with
/// the security API.
pub(super) fn deny_all(text: &str) -> Vec<Found> {
    let mut namespaces = BTreeSet::new();
    for document in text.split("\n---") {
        let lines = document
            .lines()
            .filter(|line| !line.trim_start().starts_with('#'));
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"-.".contains(c);
        let words = lines
            .flat_map(|line| line.split(is_separator))
            .filter(|word| !word.is_empty());

        if words.clone().any(|word| word == SECURITY_API) {
            let mut named = words
                .clone()
                .zip(words.skip(1))
                .filter_map(|(key, value)| (key == "namespace").then_some(value));
            namespaces.insert(named.next().unwrap_or(DEFAULT_NAMESPACE));
            namespaces.extend(named);
        }
    }

    let policy = |namespace| {
        let policy = serde_json::json!({
            "apiVersion": "security.istio.io/v1",
            "kind": "AuthorizationPolicy",
            "metadata": { "name": "unreadable-file", "namespace": namespace },
            "spec": { "action": "DENY", "rules": [{}] },
        });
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
