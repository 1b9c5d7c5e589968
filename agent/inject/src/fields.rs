//! Reads known fields of a document whose schema is much larger, and lists the others.

use serde::de::DeserializeOwned;
use serde_json::Value;

/// Limits of [`parse_yaml`]. Each pod can have such a document.
const MAX_NODES: usize = 1_000;
const MAX_SCALAR_BYTES: usize = 64 * 1024;
const MAX_REPLAYED_EVENTS: usize = 100;
/// Each value has a copy of the keys above it, up to this length.
const MAX_PATH_BYTES: usize = 200;

/// The fields of a document that were not taken yet.
#[derive(Debug, Default)]
pub struct Fields(pub Value);

impl Fields {
    /// Removes the value at a JSON pointer. One of another type stays.
    pub fn take<T: DeserializeOwned>(&mut self, pointer: &str) -> Option<T> {
        let field = self
            .0
            .pointer_mut(pointer)
            .filter(|field| !field.is_null())?;
        T::deserialize(&*field)
            .ok()
            .inspect(|_| *field = Value::Null)
    }

    /// Removes the value at a JSON pointer if it is the expected one.
    pub fn accept(&mut self, pointer: &str, expected: impl Into<Value>) -> bool {
        self.0.pointer(pointer) == Some(&expected.into()) && self.take::<Value>(pointer).is_some()
    }

    /// The paths of the remaining values, such as `spec.ports[0].name`. Long paths are cut.
    pub fn rest(&self) -> Vec<String> {
        paths(&self.0, "")
    }
}

/// Parses a small document that a user has put into an annotation or a ConfigMap. `None` if it is
/// invalid or too large.
pub(crate) fn parse_yaml(text: &str) -> Option<Value> {
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_nodes: MAX_NODES,
            max_total_scalar_bytes: MAX_SCALAR_BYTES,
        },
        alias_limits: serde_saphyr::alias_limits! {
            max_total_replayed_events: MAX_REPLAYED_EVENTS,
        },
        with_snippet: false,
    };

    serde_saphyr::from_str_with_options(text, options).ok()
}

fn paths(value: &Value, path: &str) -> Vec<String> {
    let path = path
        .get(..path.floor_char_boundary(MAX_PATH_BYTES))
        .unwrap_or_default();

    match value {
        Value::Null => Vec::new(),
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, field)| paths(field, &format!("{path}.{name}")))
            .collect(),
        Value::Array(items) => items
            .iter()
            .zip(0..)
            .flat_map(|(item, index)| paths(item, &format!("{path}[{index}]")))
            .collect(),
        _ => vec![path.trim_start_matches('.').to_owned()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_key_is_not_repeated_for_each_value() {
        let document =
            |key_bytes, values| format!("? {}\n: [{}]", "a".repeat(key_bytes), "0,".repeat(values));
        let rest = Fields(parse_yaml(&document(30_000, 500)).unwrap()).rest();
        assert!(rest.len() == 500 && rest.iter().all(|path| path.len() <= MAX_PATH_BYTES));
        assert_eq!(parse_yaml(&document(128 * 1024, 1)), None);
        assert_eq!(parse_yaml(&document(1, 60_000)), None);
    }

    #[test]
    fn aliases_cannot_multiply_a_document() {
        let document = |aliases| {
            format!(
                "a: &a {}\nb: [{}]",
                "a".repeat(10_000),
                "*a,".repeat(aliases)
            )
        };

        assert!(parse_yaml(&document(2)).is_some());
        assert_eq!(parse_yaml(&document(500)), None);
    }
}
