//! Adds completed writes to [`ObservedObjects`].

use std::sync::Arc;

use agent_mcs::observed::{ObservedImport, ObservedImportStatus, ObservedObject};
use agent_mcs::{Action, Object, ObservedObjects};

use super::outcome::Written;
use super::request::AppliedMetadata;
use super::target::Kind;

/// The fields that distinguish versions of an object.
#[derive(Debug)]
pub(super) struct ObjectVersion<'a> {
    pub(super) uid: &'a str,
    pub(super) resource_version: &'a str,
    pub(super) deleting: bool,
}

impl<'a, T> From<&'a ObservedObject<T>> for ObjectVersion<'a> {
    fn from(object: &'a ObservedObject<T>) -> Self {
        let ObservedObject {
            uid,
            resource_version,
            deleting,
            ..
        } = object;

        Self {
            uid,
            resource_version,
            deleting: *deleting,
        }
    }
}

/// The version of `object`, if it exists.
pub(super) fn version<'a>(
    observed: &'a ObservedObjects,
    object: &Object,
) -> Option<ObjectVersion<'a>> {
    match object {
        Object::Export(id) => observed.exports.get(id).map(|export| (&**export).into()),
        Object::Import(id) => observed.imports.get(id).map(|import| (&**import).into()),
        Object::Derived(name) => observed
            .derived
            .get(name)
            .map(|service| (&**service).into()),
        Object::Slice(name) => observed.slices.get(name).map(|slice| (&**slice).into()),
        Object::Property(name) => observed
            .properties
            .get(name)
            .map(|property| (&**property).into()),
        // Only its existence is known.
        Object::Namespace(name) => observed.namespaces.get(name).map(|_| ObjectVersion {
            uid: "",
            resource_version: "",
            deleting: false,
        }),
    }
}

/// The newest resource version of any object of a kind; `None` if there is none, or if versions are
/// not numbers.
pub(super) fn newest_version(observed: &ObservedObjects, kind: Kind) -> Option<u64> {
    fn of<'a, T: 'a>(objects: impl Iterator<Item = &'a Arc<ObservedObject<T>>>) -> Option<u64> {
        objects
            .filter_map(|object| object.resource_version.parse().ok())
            .max()
    }

    match kind {
        Kind::serviceexports => of(observed.exports.values()),
        Kind::serviceimports => of(observed.imports.values()),
        Kind::services => of(observed.derived.values()),
        Kind::endpointslices => of(observed.slices.values()),
        Kind::clusterproperties => of(observed.properties.values()),
        Kind::namespaces => None,
    }
}

/// Adds a completed write to `observed`, as the watch will deliver it.
pub(super) fn apply(
    observed: &mut ObservedObjects,
    action: &Action,
    applied: &AppliedMetadata,
    written: &Written,
) {
    match action {
        Action::ApplyImport { id, content } => {
            let old = observed
                .imports
                .remove(id)
                .filter(|old| old.uid == written.uid);
            let status = old
                .and_then(|old| Arc::unwrap_or_clone(old).content)
                .and_then(|old| old.status);

            let content = ObservedImport {
                spec: Some(content.clone()),
                status,
            };
            observed
                .imports
                .insert(id.clone(), written_object(written, applied, None, content));
        }
        Action::ApplyImportStatus { id, status } => {
            let Some(import) = existing(observed.imports.get_mut(id), written) else {
                return;
            };

            let ready = applied.conditions.first();
            let status = ObservedImportStatus {
                status: status.clone(),
                last_transition_time: ready.and_then(|ready| ready.last_transition_time.clone()),
                observed_generation: ready.and_then(|ready| ready.observed_generation),
            };

            let content = import.content.get_or_insert(ObservedImport {
                spec: None,
                status: None,
            });
            content.status = Some(status);
        }
        Action::ApplyDerived {
            name,
            owner,
            content,
        } => {
            let owner = owner.as_ref().map(|owner| owner.uid.as_str());
            let service = written_object(written, applied, owner, content.clone());
            observed.derived.insert(name.clone(), service);
        }
        Action::ApplySlice {
            name,
            owner,
            content,
        } => {
            let slice = written_object(written, applied, Some(&owner.uid), content.clone());
            observed.slices.insert(name.clone(), slice);
        }
        Action::CreateExport { id, .. } => {
            let export = written_object(written, applied, None, Vec::new());
            observed.exports.insert(id.clone(), export);
        }
        Action::CreateNamespace(name) => {
            observed.namespaces.insert(name.clone());
        }
        Action::ApplyExportStatus { id, .. } => {
            let Some(export) = existing(observed.exports.get_mut(id), written) else {
                return;
            };
            export.content = Some(applied.conditions.clone());
        }
        Action::ApplyProperty { name, value } => {
            let property = written_object(written, applied, None, value.clone());
            observed.properties.insert(name.clone(), property);
        }
        Action::Delete { object, uid } => mark_deleting(observed, object, uid),
    }
}

/// The object whose status was written, with its new resource version; `None` if it was replaced.
fn existing<'a, T: Clone>(
    object: Option<&'a mut Arc<ObservedObject<T>>>,
    written: &Written,
) -> Option<&'a mut ObservedObject<T>> {
    let object = object
        .filter(|object| object.uid == written.uid)
        .map(Arc::make_mut)?;
    written
        .resource_version
        .clone_into(&mut object.resource_version);
    Some(object)
}

fn written_object<T>(
    written: &Written,
    applied: &AppliedMetadata,
    owner_uid: Option<&str>,
    content: T,
) -> Arc<ObservedObject<T>> {
    Arc::new(ObservedObject {
        uid: written.uid.clone(),
        resource_version: written.resource_version.clone(),
        generation: written.generation,
        deleting: false,
        managed: true,
        applied_hash: applied.content_hash.clone(),
        owner_uid: owner_uid.map(str::to_owned),
        content: Some(content),
    })
}

/// Marks the object only as being deleted. The watch reports whether it is gone or waits for a
/// finalizer.
fn mark_deleting(observed: &mut ObservedObjects, object: &Object, uid: &str) {
    fn mark<T: Clone>(object: Option<&mut Arc<ObservedObject<T>>>, uid: &str) {
        if let Some(object) = object.filter(|object| object.uid == uid) {
            Arc::make_mut(object).deleting = true;
        }
    }

    match object {
        Object::Export(id) => mark(observed.exports.get_mut(id), uid),
        Object::Import(id) => mark(observed.imports.get_mut(id), uid),
        Object::Derived(name) => mark(observed.derived.get_mut(name), uid),
        Object::Slice(name) => mark(observed.slices.get_mut(name), uid),
        Object::Property(name) => mark(observed.properties.get_mut(name), uid),
        Object::Namespace(_) => {}
    }
}
