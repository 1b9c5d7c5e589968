//! Keeps snapshots small: each output is printed as its difference from a known one.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::outputs::Outputs;
use super::render::print;

/// The fields of an object, or the items of a list. Named items are listed by name, so that an
/// inserted one does not change the others.
fn children(value: &Value) -> BTreeMap<String, Value> {
    match value {
        Value::Object(fields) => fields.clone().into_iter().collect(),
        Value::Array(items) => {
            // The name of a filter chain ends with a hash of its telemetry.
            let names = items
                .iter()
                .filter_map(|item| item["name"].as_str()?.split('#').next());

            let names: Vec<String> = names.map(str::to_owned).collect();
            if items.len() > 1 && BTreeSet::from_iter(&names).len() == items.len() {
                let order = ("order".to_owned(), names.join(" ").into());
                return names
                    .into_iter()
                    .zip(items.clone())
                    .chain([order])
                    .collect();
            }

            items
                .iter()
                .enumerate()
                .map(|(index, item)| (index.to_string(), item.clone()))
                .collect()
        }
        _ => BTreeMap::new(),
    }
}

/// `after` without what is the same in `before`. A removed field is null.
fn difference(before: &Value, after: &Value) -> Value {
    let old = children(before);
    let new = children(after);
    if old.is_empty() || new.is_empty() {
        return after.clone();
    }

    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let changed = names
        .into_iter()
        .filter(|name| old.get(*name) != new.get(*name));

    changed
        .map(|name| {
            (
                name.clone(),
                difference(
                    old.get(name).unwrap_or_default(),
                    new.get(name).unwrap_or_default(),
                ),
            )
        })
        .collect()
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

        let similar = known
            .iter()
            .filter(|(other, like)| kind(other) == kind(name) && (old.is_none() || *like == value));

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
