//! Reads and merges the JSON of `kubectl` and `helm`. A missing field reads as empty.

use serde_json::Value;

/// Fields by their JSON pointer.
pub(crate) trait Fields {
    fn at(&self, pointer: &str) -> &Value;

    fn text(&self, pointer: &str) -> &str {
        self.at(pointer).as_str().unwrap_or_default()
    }

    fn number(&self, pointer: &str) -> u64 {
        self.at(pointer).as_u64().unwrap_or_default()
    }

    fn is_true(&self, pointer: &str) -> bool {
        self.at(pointer).as_bool().unwrap_or_default()
    }

    fn list(&self, pointer: &str) -> &[Value] {
        self.at(pointer)
            .as_array()
            .map(Vec::as_slice)
            .unwrap_or_default()
    }

    /// The name of a Kubernetes object.
    fn name(&self) -> &str {
        self.text("/metadata/name")
    }

    /// `namespace/name` of a Kubernetes object.
    fn key(&self) -> String {
        format!("{}/{}", self.text("/metadata/namespace"), self.name())
    }

    fn annotation(&self, name: &str) -> &str {
        self.at("/metadata/annotations")
            .get(name)
            .and_then(Value::as_str)
            .unwrap_or_default()
    }

    /// The condition of a Kubernetes object, if it has this status.
    fn condition(&self, kind: &str, status: &str) -> Option<&Value> {
        self.list("/status/conditions")
            .iter()
            .find(|it| it.text("/type") == kind && it.text("/status") == status)
    }
}

impl Fields for Value {
    fn at(&self, pointer: &str) -> &Value {
        self.pointer(pointer).unwrap_or(&Self::Null)
    }
}

/// The objects of one kind.
pub(crate) fn of_kind<'a>(objects: &'a [Value], kind: &'a str) -> impl Iterator<Item = &'a Value> {
    objects
        .iter()
        .filter(move |object| object.text("/kind") == kind)
}

/// Merges values as Helm does: maps by key, and otherwise the later layer wins.
pub(crate) fn merged<'a>(layers: impl IntoIterator<Item = &'a Value>) -> Value {
    let mut result = Value::Object(serde_json::Map::new());
    layers
        .into_iter()
        .filter(|layer| !layer.is_null())
        .for_each(|layer| merge(&mut result, layer));
    result
}

fn merge(into: &mut Value, from: &Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            from.iter()
                .for_each(|(key, value)| merge(into.entry(key).or_insert(Value::Null), value));
        }
        (into, from) => *into = from.clone(),
    }
}

/// A map without these keys.
pub(crate) fn without(value: &Value, keys: &[&str]) -> Value {
    let entries = value
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(key, _)| !keys.contains(&key.as_str()));

    Value::Object(
        entries
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect(),
    )
}

/// For Helm, null would remove the default.
pub(crate) fn without_nulls(mut value: Value) -> Value {
    if let Some(map) = value.as_object_mut() {
        map.retain(|_, entry| !entry.is_null());
        map.values_mut()
            .for_each(|entry| *entry = without_nulls(entry.take()));
    }
    value
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn later_layers_replace_lists_and_extend_maps() {
        let layers = [
            json!({"a": {"b": 1, "c": [1, 2]}}),
            Value::Null,
            json!({"a": {"c": [3], "d": {"e": 4}}}),
        ];

        assert_eq!(
            merged(&layers),
            json!({"a": {"b": 1, "c": [3], "d": {"e": 4}}})
        );
    }
}
