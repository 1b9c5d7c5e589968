//! The labels, annotations and fields of an object that have no effect, and its generation.

use agent_objects::names::Metadata;
use agent_objects::source_state::{Generation, Reason};
use agent_objects::{Document, FieldPath, Resource, fields};
use serde::Deserialize;
use serde_json::Value;

/// ServiceExports have their own parser. Users do not write the metadata of the other kinds.
const UNCHECKED_KINDS: [&str; 5] = [
    "ServiceExport",
    "ServiceImport",
    "EndpointSlice",
    "ClusterProperty",
    "Node",
];

/// A part of an object that has no effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Warning {
    pub(super) reason: Reason,
    pub(super) field: FieldPath,
    pub(super) message: String,
}

#[derive(Deserialize)]
struct Manifest<M> {
    metadata: M,
}

pub(super) fn find(kind: &Resource, document: &Document<'_>) -> Vec<Warning> {
    let mut warnings = Vec::new();
    if !UNCHECKED_KINDS.contains(&kind.kind)
        && let Ok(Manifest::<Metadata> { metadata }) = document.parse_fast()
    {
        warnings.extend(
            metadata
                .findings(kind.kind)
                .into_iter()
                .map(|finding| Warning {
                    reason: Reason::MetadataIgnored,
                    field: finding.field,
                    message: finding.message,
                }),
        );
    }

    if kind.is_of_istio()
        && let Ok(object) = document.parse::<Value>()
    {
        warnings.extend(fields::ignored(&object).into_iter().map(|finding| Warning {
            reason: Reason::FieldIgnored,
            field: finding.field,
            message: finding.message,
        }));
    }

    warnings
}

/// `None` for the kinds whose resources get no conditions while they are valid.
pub(super) fn generation(kind: &Resource, document: &Document<'_>) -> Option<Generation> {
    if !kind.is_of_isthmus() {
        return None;
    }

    document.parse().ok().map(|Manifest { metadata }| metadata)
}
