//! Decodes and merges the JSON of `kubectl` and `helm`.

mod reader;

use serde_json::Value;

pub(crate) use self::reader::{decode, decode_lossy};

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

/// A map with only this key; empty if the key is missing or null.
pub(crate) fn only(value: &Value, key: &str) -> Value {
    match value.get(key) {
        None | Some(Value::Null) => serde_json::json!({}),
        Some(entry) => serde_json::json!({key: entry}),
    }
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

/// Decodes the input of a test.
#[cfg(test)]
pub(crate) fn typed<T: serde::de::DeserializeOwned>(value: &Value) -> T {
    decode(value).unwrap()
}

#[cfg(test)]
mod tests {
    use agent_objects::service_labels::{LabeledExport, is_applied_by_user};
    use serde_json::json;

    use super::*;

    #[test]
    fn metadata_of_the_api_server_is_decoded_with_its_times() {
        let time = "2027-01-04T12:04:05Z";
        let manager = json!({"operation": "Apply", "time": time, "fieldsV1": {"f:spec": {}}});
        let export = json!({"metadata": {"creationTimestamp": time, "managedFields": [manager]}});

        let export: LabeledExport = decode(&export).unwrap();
        assert!(is_applied_by_user(&export.metadata));
    }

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
