//! Objects that cannot be decoded.

use std::collections::BTreeMap;

use agent_objects::source_state::{Problem, Reason, Severity, Subject};
use agent_objects::{ObjectKey, Resource};

/// An object that cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Invalid {
    pub(super) cause: String,
    /// Whether a stricter policy replaces it, instead of its last valid version.
    pub(super) fails_closed: bool,
}

/// All of them by kind: an object that is missing here gets the condition `Valid`.
#[derive(Debug, Default)]
pub(in crate::source) struct ObjectProblems {
    by_kind: BTreeMap<&'static Resource, BTreeMap<ObjectKey, Invalid>>,
}

impl ObjectProblems {
    pub(super) fn set(
        &mut self,
        kind: &'static Resource,
        key: &ObjectKey,
        invalid: Invalid,
    ) -> bool {
        self.by_kind
            .entry(kind)
            .or_default()
            .insert(key.clone(), invalid.clone())
            != Some(invalid)
    }

    pub(super) fn fails_closed(&self, kind: &Resource, key: &ObjectKey) -> bool {
        self.by_kind
            .get(kind)
            .and_then(|objects| objects.get(key))
            .is_some_and(|invalid| invalid.fails_closed)
    }

    pub(super) fn clear(&mut self, kind: &Resource, key: &ObjectKey) -> bool {
        self.by_kind
            .get_mut(kind)
            .is_some_and(|objects| objects.remove(key).is_some())
    }

    pub(super) fn keys(&self, kind: &Resource) -> impl Iterator<Item = ObjectKey> {
        self.by_kind
            .get(kind)
            .into_iter()
            .flat_map(|objects| objects.keys().cloned())
    }

    /// For logs and `/status`.
    pub(in crate::source) fn report(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (kind, objects) in &self.by_kind {
            for (
                key,
                Invalid {
                    cause,
                    fails_closed,
                },
            ) in objects
            {
                let object = Subject::Object(kind, key.clone());
                let effect = if *fails_closed {
                    "it fails closed"
                } else {
                    "its last valid version is used"
                };

                let message = format!("is invalid, {effect}: {cause}");
                problems.push(Problem::of_object(
                    Severity::Error,
                    Reason::Field,
                    object,
                    message,
                ));
            }
        }

        problems
    }
}
