//! Which exported labels and annotations a ServiceImport gets.
//!
//! Entries that Kubernetes would reject (validation of metadata in apimachinery) and keys that this
//! controller sets itself are dropped, so that no exporter can prevent the write of a ServiceImport
//! or change who manages it.

use std::collections::BTreeMap;

use super::names::{ANNOTATION_PREFIX, MANAGED_BY};

/// Maximum length of a key after its prefix, and of a label's value, in bytes.
const MAX_NAME: usize = 63;
/// Maximum length of a key's prefix, in bytes.
const MAX_PREFIX: usize = 253;
/// Maximum size of the annotations of an import, keys and values together, in bytes. Kubernetes
/// allows 256 KiB; the rest is left to other controllers.
const MAX_ANNOTATIONS: usize = 128 * 1024;

/// The valid ones of the exported labels.
pub(crate) fn importable_labels(exported: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let valid = |(key, value): &(&String, &String)| {
        is_qualified_name(key) && !is_reserved(key) && is_label_value(value)
    };
    exported
        .iter()
        .filter(valid)
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect()
}

/// The valid ones of the exported annotations, in the order of their keys, up to the maximum size.
pub(crate) fn importable_annotations(
    exported: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    // Unlike labels, annotations may have upper-case letters in their prefix.
    let valid = |key: &str| is_qualified_name(&key.to_ascii_lowercase()) && !is_reserved(key);
    let mut remaining = MAX_ANNOTATIONS;
    let mut annotations = BTreeMap::new();

    for (key, value) in exported.iter().filter(|(key, _)| valid(key)) {
        let size = key.len().saturating_add(value.len());
        let Some(rest) = remaining.checked_sub(size) else {
            break;
        };
        remaining = rest;
        annotations.insert(key.clone(), value.clone());
    }

    annotations
}

/// Whether the controller sets the key itself.
pub(crate) fn is_reserved(key: &str) -> bool {
    key == MANAGED_BY || key.starts_with(ANNOTATION_PREFIX)
}

/// Whether `text` is a qualified name, as for keys of labels and annotations and for `appProtocol`.
pub(crate) fn is_qualified_name(text: &str) -> bool {
    let name = |name: &str| !name.is_empty() && is_label_value(name);
    match text.split_once('/') {
        None => name(text),
        Some((prefix, rest)) => {
            prefix.len() <= MAX_PREFIX && prefix.split('.').all(is_dns_label) && name(rest)
        }
    }
}

/// Whether `text` is one label of an RFC 1123 subdomain. As in Kubernetes, only the length of the
/// whole is limited.
fn is_dns_label(text: &str) -> bool {
    let inside = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    text.chars().all(inside) && has_alphanumeric_ends(text)
}

fn is_label_value(text: &str) -> bool {
    let inside = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    text.is_empty()
        || (text.len() <= MAX_NAME && text.chars().all(inside) && has_alphanumeric_ends(text))
}

fn has_alphanumeric_ends(text: &str) -> bool {
    let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    edge(text.chars().next()) && edge(text.chars().next_back())
}

#[cfg(test)]
mod tests;
