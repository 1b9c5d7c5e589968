//! Reads known fields of a document whose schema is much larger, and lists the others.

use serde::de::DeserializeOwned;
use serde_json::Value;

/// The fields of a document that were not taken yet.
#[derive(Debug, Default)]
pub struct Fields(pub Value);

impl Fields {
    /// Removes the value at a JSON pointer. One of another type stays.
    pub fn take<T: DeserializeOwned>(&mut self, pointer: &str) -> Option<T> {
        let field = self.0.pointer_mut(pointer).filter(|field| !field.is_null())?;
        T::deserialize(&*field).ok().inspect(|_| *field = Value::Null)
    }

    /// Removes the value at a JSON pointer if it is the expected one.
    pub fn accept(&mut self, pointer: &str, expected: impl Into<Value>) -> bool {
        self.0.pointer(pointer) == Some(&expected.into()) && self.take::<Value>(pointer).is_some()
    }

    /// The paths of the remaining values, such as `spec.ports[0].name`.
    pub fn rest(&self) -> Vec<String> {
        paths(&self.0, "")
    }
}

fn paths(value: &Value, path: &str) -> Vec<String> {
    match value {
        Value::Null => Vec::new(),
        Value::Object(fields) => {
            fields.iter().flat_map(|(name, field)| paths(field, &format!("{path}.{name}"))).collect()
        }
        Value::Array(items) => {
            items.iter().zip(0..).flat_map(|(item, index)| paths(item, &format!("{path}[{index}]"))).collect()
        }
        _ => vec![path.trim_start_matches('.').to_owned()],
    }
}
