//! Objects that cannot be decoded, or have parts without an effect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_objects::source_state::{Generation, Generations, Problem, Reason, Severity, Subject};
use agent_objects::{ObjectKey, Resource};

use crate::source::kinds::Pods;
use crate::source::warnings::Warning;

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
    warnings: BTreeMap<(&'static Resource, ObjectKey), Vec<Warning>>,
    pub(in crate::source) generations: Arc<Generations>,
}

impl ObjectProblems {
    /// Records the warnings and the generation of an object. Returns whether they changed.
    pub(super) fn describe(
        &mut self,
        kind: &'static Resource,
        key: &ObjectKey,
        warnings: Vec<Warning>,
        generation: Option<Generation>,
    ) -> bool {
        let key = (kind, key.clone());
        let has_new_generation = self.generations.get(&key) != generation.as_ref();
        if has_new_generation {
            let generations = Arc::make_mut(&mut self.generations);
            generations.remove(&key);
            generations.extend(generation.map(|generation| (key.clone(), generation)));
        }

        let has_new_warnings = self.warnings.remove(&key).unwrap_or_default() != warnings;
        if !warnings.is_empty() {
            self.warnings.insert(key, warnings);
        }

        has_new_generation || has_new_warnings
    }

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
        let invalid = self.by_kind.get(kind).into_iter().flat_map(BTreeMap::keys);
        let warned = self.warnings.keys().filter(move |(of, _)| *of == kind);
        invalid.chain(warned.map(|(_, key)| key)).cloned()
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

        // The pods of a workload share their metadata, so the first one stands for all.
        let mut of_pods = BTreeSet::new();
        for ((kind, key), warnings) in &self.warnings {
            for Warning {
                reason,
                field,
                message,
                ..
            } in warnings
            {
                if **kind == Pods::RESOURCE
                    && !of_pods.insert((&key.namespace, field.to_string(), message))
                {
                    continue;
                }

                problems.push(Problem::in_field(
                    Severity::Warning,
                    *reason,
                    kind,
                    key.clone(),
                    field.clone(),
                    message.clone(),
                ));
            }
        }

        problems
    }
}
