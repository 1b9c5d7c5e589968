//! The labels, annotations and fields of an object that have no effect, and its generation.

use agent_objects::names::{Metadata, Place};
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
    /// Whether it holds only in a cluster without sidecars and node proxies.
    pub(super) is_without_mesh: bool,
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
                    is_without_mesh: false,
                }),
        );
        warnings.extend(mesh_labels(kind, &metadata));
    }

    if kind.is_of_istio()
        && let Ok(object) = document.parse::<Value>()
    {
        warnings.extend(fields::ignored(&object).into_iter().map(|finding| Warning {
            reason: Reason::FieldIgnored,
            field: finding.field,
            message: finding.message,
            is_without_mesh: false,
        }));
    }

    warnings
}

/// The labels of a namespace that ask for proxies.
fn mesh_labels(kind: &Resource, metadata: &Metadata) -> Vec<Warning> {
    let ("Namespace", Some(labels)) = (kind.kind, &metadata.labels) else {
        return Vec::new();
    };

    let features = [
        ("isthmus.dev/inject", "enabled", "sidecars"),
        ("isthmus.dev/dataplane-mode", "ambient", "ambient"),
    ];
    let requested = features
        .into_iter()
        .filter(|(key, value, _)| labels.get(*key).is_some_and(|it| it == value));
    let warning = |(key, _, feature)| Warning {
        reason: Reason::MetadataIgnored,
        field: Place::Label.field(key),
        message: format!("has no effect; set the chart value {feature}.enabled"),
        is_without_mesh: true,
    };
    requested.map(warning).collect()
}

/// `None` for the kinds whose resources get no conditions for their errors.
pub(super) fn generation(kind: &Resource, document: &Document<'_>) -> Option<Generation> {
    if !kind.is_of_isthmus() && !kind.is_of_istio() {
        return None;
    }

    document.parse().ok().map(|Manifest { metadata }| metadata)
}
