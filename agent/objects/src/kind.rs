//! How a kind is decoded, with and without its type.

use std::fmt::Debug;
use std::sync::Arc;

use crate::{Document, Finding, LocalObjects, ObjectKey, Resource, checks, fields};

/// A Kubernetes kind that the agent reads, as the type that the plan receives.
pub trait Kind: Sized + 'static {
    /// What Kubernetes calls it.
    const RESOURCE: Resource;

    /// Reads and validates one object.
    ///
    /// # Errors
    /// With the first error and its field.
    fn decode(document: &Document<'_>) -> Result<Self, Finding>;
}

/// The fields of `ObjectMeta`.
const METADATA_FIELDS: [&str; 15] = [
    "annotations",
    "creationTimestamp",
    "deletionGracePeriodSeconds",
    "deletionTimestamp",
    "finalizers",
    "generateName",
    "generation",
    "labels",
    "managedFields",
    "name",
    "namespace",
    "ownerReferences",
    "resourceVersion",
    "selfLink",
    "uid",
];

/// Decodes an object of a known kind and checks its metadata. For Istio's kinds, the table of
/// [`fields`] applies first.
///
/// # Errors
/// With the first error and its field.
pub fn decode<K: Kind>(document: &Document<'_>) -> Result<K, Finding> {
    document.only_fields(&["metadata"], &METADATA_FIELDS)?;
    let supported = if K::RESOURCE.is_of_istio() {
        fields::supported_part(&K::RESOURCE, document.tree()?)?
    } else {
        None
    };

    let object = match &supported {
        Some(tree) => K::decode(&document.with_tree(tree))?,
        None => K::decode(document)?,
    };

    if K::RESOURCE.namespaced {
        document.namespace()?;
    }

    checks::subdomain(&document.key().name)?;
    Ok(object)
}

/// A decoded object that knows its place in [`LocalObjects`].
pub trait Stored: Debug + Send + Sync {
    /// Adds the object, or replaces the one of the same name. Returns whether anything changed.
    fn store(self: Arc<Self>, key: &ObjectKey, objects: &mut LocalObjects) -> bool;
}

/// An object of any kind.
pub type AnyObject = Arc<dyn Stored>;

/// A [`Kind`] without its type, for tables of kinds.
#[derive(Debug, Clone, Copy)]
pub struct AnyKind {
    /// What Kubernetes calls it.
    pub resource: Resource,
    /// [`decode`] for this kind.
    pub decode: fn(&Document<'_>) -> Result<AnyObject, Finding>,
}

impl AnyKind {
    /// Forgets the type of a kind.
    pub const fn of<K: Kind + Stored>() -> Self {
        Self {
            resource: K::RESOURCE,
            decode: |document| Ok(Arc::new(decode::<K>(document)?)),
        }
    }
}
