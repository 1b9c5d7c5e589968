//! The last observed objects, with completed writes that the watches have not delivered yet.
//!
//! A completed write counts as observed until the watch delivers that version of the object or a
//! later one. So nothing is written twice, and dependent objects can be written at once.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use agent_mcs::{Action, Object, ObservedObjects};
use tokio::time::Instant;

use super::outcome::Written;
use super::overlay::{self, ObjectVersion};
use super::request::AppliedMetadata;
use super::target::{Kind, Part, WriteTarget};

/// How long a completed write counts without confirmation by a watch. This is longer than any watch
/// should take. After that the object is compared with the watch's state again, and written again
/// if it differs.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(60);

/// A completed write that the watch has not delivered yet.
#[derive(Debug)]
struct CompletedWrite {
    action: Arc<Action>,
    applied: AppliedMetadata,
    written: Written,
}

/// The unconfirmed writes of one object.
#[derive(Debug)]
struct UnconfirmedWrites {
    object: Option<CompletedWrite>,
    status: Option<CompletedWrite>,
    deletion: Option<CompletedWrite>,
    last_write: Instant,
}

/// The state that the controller decides from.
#[derive(Debug)]
pub(super) struct ObservedCache {
    observed: Arc<ObservedObjects>,
    /// `observed` with all unconfirmed writes; `None` if there are none.
    merged: Option<Box<ObservedObjects>>,
    unconfirmed: HashMap<Object, UnconfirmedWrites>,
}

impl ObservedCache {
    pub(super) fn new(observed: Arc<ObservedObjects>) -> Self {
        Self {
            observed,
            merged: None,
            unconfirmed: HashMap::new(),
        }
    }

    /// The observed objects with all unconfirmed writes.
    pub(super) fn current(&self) -> &ObservedObjects {
        self.merged.as_deref().unwrap_or(&self.observed)
    }

    /// Takes new objects from the watches, and drops confirmed and timed-out writes.
    pub(super) fn observe(&mut self, observed: Arc<ObservedObjects>, now: Instant) {
        let previous = std::mem::replace(&mut self.observed, observed);
        let mut newest: HashMap<Kind, Option<u64>> = HashMap::new();
        let observed = &self.observed;

        self.unconfirmed.retain(|object, writes| {
            if now >= writes.last_write + CONFIRMATION_TIMEOUT {
                return false;
            }

            match overlay::version(observed, object) {
                Some(version) => !writes.is_confirmed_by(&version),
                None if writes.deletion.is_some() => false,
                // An earlier update had the written object, so it was deleted. The update with the
                // write can be skipped.
                None if overlay::version(&previous, object)
                    .is_some_and(|old| writes.has_uid(old.uid)) =>
                {
                    false
                }
                // The object is missing: the watch is behind, or the object was deleted. A watch
                // delivers in order. So if it has delivered a newer version of another object, this
                // one was deleted.
                None => {
                    let kind = Kind::of(object);
                    let newest = *newest
                        .entry(kind)
                        .or_insert_with(|| overlay::newest_version(observed, kind));
                    newest.is_none_or(|newest| {
                        writes.version().is_none_or(|version| newest <= version)
                    })
                }
            }
        });

        self.merge();
    }

    /// Adds a completed write.
    pub(super) fn record_write(
        &mut self,
        action: Arc<Action>,
        applied: AppliedMetadata,
        written: Written,
        now: Instant,
    ) {
        let WriteTarget { object, part } = WriteTarget::of(&action);

        // The watch has reported the deletion of the object before the response to this write
        // arrived.
        if applied.uid.is_some() && overlay::version(self.current(), &object).is_none() {
            return;
        }

        let merged = self
            .merged
            .get_or_insert_with(|| Box::new(ObservedObjects::clone(&self.observed)));
        overlay::apply(merged, &action, &applied, &written);

        let new = || UnconfirmedWrites {
            object: None,
            status: None,
            deletion: None,
            last_write: now,
        };

        let writes = self.unconfirmed.entry(object).or_insert_with(new);
        writes.last_write = now;

        let write = Some(CompletedWrite {
            action,
            applied,
            written,
        });

        match part {
            Part::object => writes.object = write,
            Part::status => writes.status = write,
            Part::deletion => writes.deletion = write,
        }

        if part != Part::deletion {
            writes.deletion = None;
        }
    }

    /// Drops the unconfirmed writes of an object, after the API server has shown that its state is
    /// different.
    pub(super) fn invalidate(&mut self, object: &Object) {
        if self.unconfirmed.remove(object).is_some() {
            self.merge();
        }
    }

    /// When the next unconfirmed write times out.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.unconfirmed
            .values()
            .map(|writes| writes.last_write + CONFIRMATION_TIMEOUT)
            .min()
    }

    /// Drops timed-out writes.
    pub(super) fn expire(&mut self, now: Instant) {
        self.observe(Arc::clone(&self.observed), now);
    }

    fn merge(&mut self) {
        if self.unconfirmed.is_empty() {
            self.merged = None;
            return;
        }

        let mut merged = ObservedObjects::clone(&self.observed);
        for writes in self.unconfirmed.values() {
            for write in [&writes.object, &writes.status, &writes.deletion]
                .into_iter()
                .flatten()
            {
                overlay::apply(&mut merged, &write.action, &write.applied, &write.written);
            }
        }

        self.merged = Some(Box::new(merged));
    }
}

impl UnconfirmedWrites {
    /// Whether the watch has delivered the result of these writes, or something newer.
    fn is_confirmed_by(&self, observed: &ObjectVersion<'_>) -> bool {
        if let Some(CompletedWrite { action, .. }) = &self.deletion {
            let Action::Delete { uid, .. } = &**action else {
                return true;
            };
            return observed.deleting || observed.uid != uid;
        }

        let writes = [&self.object, &self.status];
        writes.into_iter().flatten().all(|write| {
            // Another uid means that the written object was deleted and replaced.
            observed.uid != write.written.uid
                || compare_versions(observed.resource_version, &write.written.resource_version)
                    != Ordering::Less
        })
    }

    fn has_uid(&self, uid: &str) -> bool {
        [&self.object, &self.status]
            .into_iter()
            .flatten()
            .all(|write| write.written.uid == uid)
    }

    /// The newest written resource version; `None` if it is not a number.
    fn version(&self) -> Option<u64> {
        let writes = [&self.object, &self.status].into_iter().flatten();
        writes
            .filter_map(|write| write.written.resource_version.parse().ok())
            .max()
    }
}

/// Resource versions of one kind are increasing numbers (KEP-5504, and every API server on etcd).
/// Versions that are not numbers cannot be compared; then the watch's version counts as newer.
fn compare_versions(one: &str, other: &str) -> Ordering {
    match (one.parse::<u64>(), other.parse::<u64>()) {
        (Ok(one), Ok(other)) => one.cmp(&other),
        _ => Ordering::Equal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_response_to_an_update_does_not_restore_a_deleted_object() {
        let action = Arc::new(Action::ApplyProperty {
            name: "id".to_owned(),
            value: "west".to_owned(),
        });

        for (uid, is_creation) in [(None, true), (Some("deleted".to_owned()), false)] {
            let mut cache = ObservedCache::new(Arc::default());
            let applied = AppliedMetadata {
                uid,
                ..AppliedMetadata::default()
            };

            cache.record_write(
                Arc::clone(&action),
                applied,
                Written::default(),
                Instant::now(),
            );

            assert_eq!(
                overlay::version(cache.current(), &action.object()).is_some(),
                is_creation
            );
        }
    }
}
