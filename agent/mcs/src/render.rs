//! Renders actions as bodies of server-side apply. A body contains all fields that this controller
//! sets; a field that it applied before and leaves out now is removed. The status has a body of its
//! own, for the subresource.

mod conditions;
mod derived;
mod export;
mod hash;
mod import;
mod property;
mod slice;

use federation_model::Namespace;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Map, Value, json};

use super::action::{Action, Object, Owner, OwnerKind};
use super::crd;
use super::names::{CONTENT_HASH, MANAGED_BY, MANAGED_BY_VALUE};
use super::observed::{McsVersion, ObjectName, ObservedObjects};

pub use derived::derived_hash;
pub use import::import_hash;

/// A request body for server-side apply as [`FIELD_MANAGER`](super::names::FIELD_MANAGER), with
/// force.
#[derive(Debug, Clone, PartialEq)]
pub struct Patch {
    pub object: Object,
    /// Whether the body is for the subresource `status`.
    pub status: bool,
    pub body: Value,
}

/// Renders `action`. `observed` gives API versions, generations, and the transition times of
/// unchanged conditions; changed conditions get `now`.
///
/// `None` for a deletion, and if the API server does not serve the kind.
pub fn render(action: &Action, observed: &ObservedObjects, now: &Time) -> Option<Patch> {
    let capabilities = &observed.capabilities;
    let (status, body) = match action {
        Action::ApplyImport { id, content } => {
            let existing = observed.imports.get(id).map(AsRef::as_ref);
            (
                false,
                import::body(
                    capabilities.imports?,
                    id,
                    content,
                    existing,
                    &capabilities.import_lacks,
                ),
            )
        }
        Action::ApplyImportStatus { id, status } => {
            let existing = observed.imports.get(id).map(AsRef::as_ref);
            (
                true,
                import::status(capabilities.imports?, id, status, existing, now),
            )
        }
        Action::ApplyDerived {
            name,
            owner,
            content,
        } => (
            false,
            derived::body(capabilities.imports?, name, owner.as_ref(), content),
        ),
        Action::ApplySlice {
            name,
            owner,
            content,
        } => (
            false,
            slice::body(capabilities.imports?, name, owner, content),
        ),
        Action::ApplyExportStatus { id, conditions } => {
            let existing = observed.exports.get(id).map(AsRef::as_ref);
            (
                true,
                export::status(capabilities.exports?, id, conditions, existing, now),
            )
        }
        Action::CreateExport {
            id,
            service_uid,
            annotations,
        } => {
            let version = capabilities.exports?;
            (false, export::body(version, id, service_uid, annotations))
        }
        Action::CreateNamespace(name) => (false, namespace_body(name)),
        Action::ApplyProperty { name, value } => (false, property::body(name, value)),
        Action::Delete { .. } => return None,
    };

    Some(Patch {
        object: action.object(),
        status,
        body,
    })
}

fn namespace_body(name: &Namespace) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Namespace",
        "metadata": { "name": name, "labels": { MANAGED_BY: MANAGED_BY_VALUE } },
    })
}

fn mcs_version(version: McsVersion) -> String {
    format!("{}/{}", crd::MCS_GROUP, version.as_str())
}

/// The metadata of an object with an owner. `controller` is false, because a ServiceImport does not
/// control it (KEP-1645).
fn owned_metadata(version: McsVersion, name: &ObjectName, owner: &Owner) -> Map<String, Value> {
    let (api_version, kind) = match owner.kind {
        OwnerKind::Import => (mcs_version(version), "ServiceImport"),
        OwnerKind::Release => ("rbac.authorization.k8s.io/v1".to_owned(), "ClusterRole"),
    };
    let owners = json!([{
        "apiVersion": api_version,
        "kind": kind,
        "name": owner.name,
        "uid": owner.uid,
        "controller": false,
    }]);

    let mut metadata = name_metadata(&name.name, Some(name.namespace.as_str()));
    metadata.insert("ownerReferences".to_owned(), owners);
    metadata
}

/// Inserts `value` into `object`, if there is one.
fn put(object: &mut Value, key: &str, value: Option<impl Into<Value>>) {
    if let (Some(map), Some(value)) = (object.as_object_mut(), value) {
        map.insert(key.to_owned(), value.into());
    }
}

/// The whole object: `content` with type and name, and the hash of `content` as an annotation.
fn object(api_version: &str, kind: &str, content: Value, name: Map<String, Value>) -> Value {
    let hash = hash::hash(&content);
    let mut object = content;
    put(&mut object, "apiVersion", Some(api_version));
    put(&mut object, "kind", Some(kind));

    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.extend(name);
        let annotations = metadata.entry("annotations").or_insert_with(|| json!({}));
        put(annotations, CONTENT_HASH, Some(hash));
    }

    object
}

/// The fields `name` and `namespace` of the metadata.
fn name_metadata(name: &str, namespace: Option<&str>) -> Map<String, Value> {
    let namespace = namespace.map(|namespace| ("namespace".to_owned(), namespace.into()));
    [("name".to_owned(), name.into())]
        .into_iter()
        .chain(namespace)
        .collect()
}

#[cfg(test)]
mod tests;
