//! The metadata of all kinds.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::ServiceId;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::names::CONTENT_HASH;
use crate::observed::{ObjectName, ObservedObject};

/// The service with the namespace and name of the object.
pub(super) fn service_id(meta: &ObjectMeta) -> Option<ServiceId> {
    Some(ServiceId {
        namespace: meta.namespace.as_deref()?.parse().ok()?,
        name: meta.name.as_deref()?.parse().ok()?,
    })
}

pub(super) fn object_name(meta: &ObjectMeta) -> Option<ObjectName> {
    Some(ObjectName {
        namespace: meta.namespace.as_deref()?.parse().ok()?,
        name: meta.name.clone()?,
    })
}

/// An object with this metadata. It is managed if it has the label `manager`.
pub(super) fn observed_object<T>(
    meta: &ObjectMeta,
    manager: (&str, &str),
    content: Option<T>,
) -> Arc<ObservedObject<T>> {
    Arc::new(ObservedObject {
        uid: meta.uid.clone().unwrap_or_default(),
        resource_version: meta.resource_version.clone().unwrap_or_default(),
        generation: meta.generation.unwrap_or_default(),
        deleting: meta.deletion_timestamp.is_some(),
        managed: label(meta, manager.0) == Some(manager.1),
        applied_hash: annotation(meta, CONTENT_HASH).map(str::to_owned),
        owner_uid: owner_uid(meta),
        content,
    })
}

pub(super) fn label<'a>(meta: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    text(meta.labels.as_ref(), key)
}

pub(super) fn annotation<'a>(meta: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    text(meta.annotations.as_ref(), key)
}

fn text<'a>(map: Option<&'a BTreeMap<String, String>>, key: &str) -> Option<&'a str> {
    map?.get(key).map(String::as_str)
}

fn owner_uid(meta: &ObjectMeta) -> Option<String> {
    match meta.owner_references.as_deref() {
        Some([only]) if matches!(&*only.kind, "ServiceImport" | "ClusterRole") => {
            Some(only.uid.clone())
        }
        _ => None,
    }
}
