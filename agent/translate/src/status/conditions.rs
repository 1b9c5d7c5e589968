//! Conditions in the status of objects.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

/// Maximum length of a message in characters. It may contain values of the object; the API server
/// allows 32,768.
const MAX_MESSAGE: usize = 1_000;
/// The fields that identify an entry of a list.
const IDENTITY: [&str; 5] = ["type", "name", "parentRef", "ancestorRef", "controllerName"];

/// A condition of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Condition {
    pub(crate) kind: &'static str,
    pub(crate) is_true: bool,
    pub(crate) reason: &'static str,
    pub(crate) message: String,
}

/// Why a condition is false.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Cause {
    pub(crate) reason: &'static str,
    pub(crate) message: String,
}

impl Cause {
    pub(crate) fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into().chars().take(MAX_MESSAGE).collect(),
        }
    }
}

impl Condition {
    /// False if there is a cause. The reason of a true condition is its type.
    pub(crate) fn new(kind: &'static str, result: &Result<(), Cause>) -> Self {
        match result {
            Ok(()) => Self {
                kind,
                is_true: true,
                reason: kind,
                message: String::new(),
            },
            Err(Cause { reason, message }) => Self {
                kind,
                is_true: false,
                reason,
                message: message.clone(),
            },
        }
    }

    /// The condition without a time.
    pub(crate) fn render(&self, generation: i64) -> Value {
        json!({
            "type": self.kind,
            "status": if self.is_true { "True" } else { "False" },
            "reason": self.reason,
            "message": self.message,
            "observedGeneration": generation,
        })
    }
}

/// Adds `lastTransitionTime` to all conditions in `status`: that of the same condition in
/// `existing` if its status is the same, `now` otherwise.
pub fn with_times(status: Value, existing: &Value, now: &Time) -> Value {
    match status {
        Value::Array(entries) => {
            let is_same =
                |a: &Value, b: &Value| IDENTITY.iter().all(|field| a.get(field) == b.get(field));

            let all = existing.as_array().map(Vec::as_slice).unwrap_or_default();
            let add = |entry: Value| {
                let existing = all
                    .iter()
                    .find(|other| is_same(&entry, other))
                    .unwrap_or(&Value::Null);
                with_times(entry, existing, now)
            };

            entries.into_iter().map(add).collect()
        }
        Value::Object(mut fields) => {
            if fields.contains_key("observedGeneration") {
                let is_same = existing.get("status") == fields.get("status");
                let time = if is_same {
                    existing.get("lastTransitionTime")
                } else {
                    None
                };

                fields.insert(
                    "lastTransitionTime".to_owned(),
                    time.cloned().unwrap_or_else(|| json!(now)),
                );
                return fields.into();
            }

            let null = &Value::Null;
            let add = |(name, value): (String, Value)| {
                let existing = existing.get(&name).unwrap_or(null);
                (name, with_times(value, existing, now))
            };
            Value::Object(fields.into_iter().map(add).collect())
        }
        other => other,
    }
}
