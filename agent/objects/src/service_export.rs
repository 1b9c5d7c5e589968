//! `ServiceExport` of MCS-API (KEP-1645).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Document, Finding, Kind, LocalObjects, ObjectKey, Resource, Stored, names};

/// A ServiceExport without its status.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceExport {
    /// The object's own annotations for Isthmus, also misspelled ones.
    pub annotations: BTreeMap<String, String>,
    /// The names of its own labels for Isthmus. They have no effect, and are probably
    /// meant as annotations.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub own_labels: BTreeSet<String>,
    /// `spec.exportedLabels`.
    pub exported_labels: BTreeMap<String, String>,
    /// `spec.exportedAnnotations`.
    pub exported_annotations: BTreeMap<String, String>,
}

impl ServiceExport {
    /// `Manual`: keeps the cluster out of automatic failover. If all exports have it, one cluster
    /// receives all traffic, until `isthmus promote` selects another. Default: `Automatic`.
    pub const FAILOVER: &str = "isthmus.dev/failover";
    /// What terminates mTLS from other clusters: `Gateway` or `EndToEnd`. Default: the sidecar of
    /// each endpoint that has one, else the gateway.
    pub const MTLS: &str = "isthmus.dev/mtls";

    /// Whether an annotation selects this mode, also if the export is invalid for another reason.
    pub fn has_mode(&self, annotation: &str, mode: &str) -> bool {
        let value = self.annotations.get(annotation);
        value.is_some_and(|it| it.trim().eq_ignore_ascii_case(mode))
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Manifest {
    metadata: names::Metadata,
    spec: Option<Spec>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    exported_labels: Option<BTreeMap<String, String>>,
    exported_annotations: Option<BTreeMap<String, String>>,
}

impl Kind for ServiceExport {
    const RESOURCE: Resource = Resource {
        kind: "ServiceExport",
        plural: "ServiceExports",
        group: "multicluster.x-k8s.io",
        versions: &["v1beta1", "v1alpha1"],
        namespaced: true,
        without_crd: Some("no service can be exported, and existing exports have ended"),
    };

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        document.only_fields(&[], &["apiVersion", "kind", "metadata", "spec", "status"])?;
        document.only_fields(&["spec"], &["exportedAnnotations", "exportedLabels"])?;
        let Manifest { metadata, spec } = document.parse_fast()?;
        document.service_id()?;

        let spec = spec.unwrap_or_default();
        let mut annotations = metadata.annotations.unwrap_or_default();
        annotations.retain(|key, _| names::is_related(key));

        let labels = metadata.labels.unwrap_or_default().into_keys();
        Ok(Self {
            annotations,
            own_labels: labels.filter(|label| names::is_related(label)).collect(),
            exported_labels: spec.exported_labels.unwrap_or_default(),
            exported_annotations: spec.exported_annotations.unwrap_or_default(),
        })
    }
}

impl Stored for ServiceExport {
    fn store(self: Arc<Self>, key: &ObjectKey, objects: &mut LocalObjects) -> bool {
        key.service_id()
            .is_some_and(|id| objects.exports.set(&id, Some(self)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(annotations: Value, spec: Value) -> Result<ServiceExport, String> {
        let metadata = json!({"namespace": "demo", "name": "echo", "annotations": annotations});
        let object = json!({"metadata": metadata, "spec": spec});
        crate::decode(&Document::from_value(&object).unwrap())
            .map_err(|finding| finding.to_string())
    }

    #[test]
    fn only_annotations_of_isthmus_are_kept() {
        let applied = "kubectl.kubernetes.io/last-applied-configuration";
        let export = read(
            json!({"isthmus.dev/scope": "west", applied: "{}"}),
            Value::Null,
        )
        .unwrap();

        assert_eq!(
            export.annotations.keys().collect::<Vec<_>>(),
            ["isthmus.dev/scope"]
        );
    }

    #[test]
    fn unknown_fields_are_rejected_in_files_only() {
        let manifest = |metadata: &str, rest: &str| {
            let metadata = format!(r#"{{"namespace": "demo", "name": "echo"{metadata}}}"#);
            format!(r#"{{"kind": "ServiceExport", "metadata": {metadata}{rest}}}"#)
        };

        for (text, expected) in [
            (
                manifest(r#", "annotation": {"isthmus.dev/scope": "west"}"#, ""),
                "metadata.annotation: is an unknown field; did you mean annotations?",
            ),
            (
                manifest("", r#", "annotations": {}"#),
                "annotations: is an unknown field",
            ),
            (
                manifest("", r#", "spec": {"scope": "west"}"#),
                "spec.scope: is an unknown field",
            ),
        ] {
            let value: Value = serde_json::from_str(&text).unwrap();
            let document = Document::from_value(&value).unwrap();
            let error = crate::decode::<ServiceExport>(&document).unwrap_err();
            assert_eq!(error.to_string(), expected);
            let document = Document::from_json(document.key().clone(), &text);
            assert!(crate::decode::<ServiceExport>(&document).is_ok(), "{text}");
        }
    }

    #[test]
    fn spec_of_unknown_schema_is_an_error() {
        let error = read(Value::Null, json!({"exportedLabels": ["a"]})).unwrap_err();
        assert!(
            error.starts_with("spec.exportedLabels: invalid type: sequence"),
            "{error}"
        );
    }
}
