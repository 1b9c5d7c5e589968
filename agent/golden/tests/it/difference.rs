//! Keeps snapshots small: each output is printed as its difference from a known one.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::outputs::Outputs;
use super::render::print;

/// The fields of an object, or the items of a list. Named items are listed by name, so that an
/// inserted one does not change the others.
fn children(value: &Value) -> BTreeMap<Cow<'_, str>, Cow<'_, Value>> {
    let mut children = BTreeMap::new();
    if let Value::Object(fields) = value {
        for (name, field) in fields {
            children.insert(name.into(), Cow::Borrowed(field));
        }
    }
    let Value::Array(items) = value else {
        return children;
    };

    // The name of a filter chain ends with a hash of its telemetry.
    let names: Vec<&str> = items
        .iter()
        .filter_map(|item| item["name"].as_str()?.split('#').next())
        .collect();

    if items.len() > 1 && BTreeSet::from_iter(&names).len() == items.len() {
        for (&name, item) in names.iter().zip(items) {
            children.insert(name.into(), Cow::Borrowed(item));
        }
        children.insert("order".into(), Cow::Owned(names.join(" ").into()));
    } else {
        for (index, item) in items.iter().enumerate() {
            children.insert(index.to_string().into(), Cow::Borrowed(item));
        }
    }
    children
}

/// `after` without what is the same in `before`. A removed field is null.
fn difference(before: &Value, after: &Value) -> Value {
    let mut old = children(before);
    let new = children(after);
    if old.is_empty() || new.is_empty() {
        return after.clone();
    }

    let mut changed = BTreeMap::new();
    for (name, child) in new {
        let previous = old.remove(&name);
        if previous.as_ref() != Some(&child) {
            changed.insert(name, difference(&previous.unwrap_or_default(), &child));
        }
    }
    for removed in old.into_keys() {
        changed.insert(removed, Value::Null);
    }
    changed.into_iter().collect()
}

/// The second word of a name such as `sidecar cds passthrough`.
fn kind(name: &str) -> Option<&str> {
    name.split(' ').nth(1)
}

/// Prints the outputs that differ. `A (like B)` shows how A differs from the current B, if that is
/// much shorter.
pub(super) fn print_changes(before: &Outputs, after: &Outputs) -> String {
    let (mut known, changed): (Vec<_>, Vec<_>) = after
        .iter()
        .partition(|(name, value)| before.get(*name) == Some(value));

    let mut text = String::new();
    for (name, value) in changed {
        let old = before.get(name);
        let direct = print(
            name,
            &difference(old.map_or(&Value::Null, AsRef::as_ref), value),
            0,
        );

        let own_kind = kind(name);
        let similar = known
            .iter()
            .filter(|(other, like)| (old.is_none() || *like == value) && kind(other) == own_kind);

        let relative = similar.map(|(other, like)| {
            print(
                &format!("{name} (like {other})"),
                &difference(like, value),
                0,
            )
        });

        let shortest = relative
            .filter(|text| text.len() * 2 < direct.len())
            .min_by_key(String::len);
        text += &shortest.unwrap_or(direct);
        known.push((name, value));
    }

    let removed = before.keys().filter(|name| !after.contains_key(*name));
    text.extend(removed.map(|name| format!("{name}: removed\n")));
    text
}
