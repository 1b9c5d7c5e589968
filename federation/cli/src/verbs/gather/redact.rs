//! Removes all texts from a JSON document, except those that [`kept`] lists. Pure. Names of fields,
//! numbers and booleans stay.

use serde_json::Value;

use super::kept::{self, has};
use super::text::{self, REDACTED};
use crate::kubernetes::api_version_of;

/// Which texts stay in a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Keep {
    Nothing,
    All,
    Message,
    /// A whole Kubernetes object.
    Resource {
        is_custom: bool,
    },
    /// Each field above it is in [`kept::OBJECT`].
    Object,
    /// Each field above it is in [`kept::CUSTOM_SPEC`].
    CustomSpec,
    EntryNames,
    Annotations,
    ConfigMapData,
    ConfigurationFile,
    /// A part of a page, and the rule for the texts that are directly in it.
    Page {
        is_listed: bool,
        is_message: bool,
    },
}

/// Redacts Kubernetes objects.
pub(super) fn objects(mut objects: Vec<Value>) -> String {
    for object in &mut objects {
        if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.remove("managedFields");
        }
        // The API groups of Kubernetes itself have no dot, except for some that end in `.k8s.io`.
        let group = api_version_of(object);
        let is_custom =
            group.contains('.') && (!group.contains(".k8s.io") || group.starts_with("gateway."));
        redact(object, Keep::Resource { is_custom });
    }

    format!("{:#}\n", Value::from(objects))
}

/// Redacts a status page or a report of the CLI.
pub(super) fn page(mut page: Value) -> String {
    redact(
        &mut page,
        Keep::Page {
            is_listed: false,
            is_message: false,
        },
    );
    format!("{page:#}\n")
}

fn redact(value: &mut Value, keep: Keep) {
    match value {
        Value::String(text) => *text = keep.text(text),
        Value::Array(items) => items.iter_mut().for_each(|item| redact(item, keep)),
        Value::Object(fields) => {
            // In a map of headers, `name` is the name of a header, and its text is a value.
            let is_entry = ["value", "values", "notValues"]
                .iter()
                .any(|key| fields.contains_key(*key));

            for (key, field) in fields {
                let keep = match (keep, key.as_str()) {
                    (Keep::EntryNames, "name" | "key") if is_entry => Keep::All,
                    // The path of an HTTPRoute.
                    (Keep::CustomSpec, "value")
                        if field.as_str().is_some_and(|text| text.starts_with('/')) =>
                    {
                        Keep::All
                    }
                    _ => keep.field(key),
                };

                redact(field, keep);
            }
        }
        _ => {}
    }
}

impl Keep {
    fn text(self, text: &str) -> String {
        match self {
            Self::Message
            | Self::Page {
                is_message: true, ..
            } => text::message(text),
            Self::All
            | Self::Object
            | Self::CustomSpec
            | Self::Page {
                is_listed: true, ..
            } => text::without_credentials(text),
            Self::ConfigurationFile => text::configuration(text),
            _ => REDACTED.to_owned(),
        }
    }

    /// The rule for a field of the value.
    fn field(self, name: &str) -> Self {
        match self {
            Self::Resource { is_custom: true } if name == "spec" => Self::CustomSpec,
            Self::Resource { .. } if name == "data" => Self::ConfigMapData,
            Self::Resource { .. } => Self::Object.field(name),
            Self::Object if name == "annotations" => Self::Annotations,
            Self::Object if has(kept::MESSAGES, name) => Self::Message,
            Self::Object if has(kept::MAPS, name) || has(kept::OBJECT_MAPS, name) => Self::All,
            Self::Object if has(kept::OBJECT, name) => self,
            Self::CustomSpec if has(kept::MAPS, name) => Self::All,
            Self::CustomSpec if has(kept::ENTRY_LISTS, name) => Self::EntryNames,
            Self::CustomSpec if has(kept::CUSTOM_SPEC, name) => self,
            Self::Annotations
                if kept::ANNOTATIONS
                    .split(' ')
                    .any(|start| name.starts_with(start)) =>
            {
                Self::All
            }
            Self::ConfigMapData
                if kept::CONFIGURATION_FILES
                    .split(' ')
                    .any(|end| name.ends_with(end)) =>
            {
                Self::ConfigurationFile
            }
            Self::Page { .. } if has(kept::PAGE_MAPS, name) => Self::All,
            Self::Page { .. } => Self::Page {
                is_listed: has(kept::PAGE, name),
                is_message: has(kept::MESSAGES, name),
            },
            Self::All => self,
            // The lists of a header modifier of the Gateway API.
            Self::EntryNames if matches!(name, "add" | "set") => self,
            _ => Self::Nothing,
        }
    }
}

#[cfg(test)]
mod tests;
