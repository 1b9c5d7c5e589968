//! Events that wait for the [`EventRecorder`]. Writes never wait for the queue: if it is full, the
//! Event is dropped and counted.

use std::collections::BTreeSet;

use agent_mcs::events::{EventContent, EventKind, export_events, failover_event, unmanaged_event};
use agent_mcs::observed::ObjectName;
use agent_mcs::{Action, Object, ObservedObjects};
use kube::Client;
use tokio::sync::mpsc;

use super::event_recorder::EventRecorder;
use super::metrics::Metrics;
use super::status::FailoverStates;
use super::{overlay, request};

/// Maximum number of waiting Events.
const CAPACITY: usize = 256;

/// An Event that was not sent yet.
#[derive(Debug)]
pub(super) struct PendingEvent {
    pub(super) object: Object,
    pub(super) uid: String,
    /// The path of the object in the API, which includes the API version.
    pub(super) path: String,
    pub(super) kind: PendingEventKind,
}

#[derive(Debug)]
pub(super) enum PendingEventKind {
    /// An Event with this content.
    Event(EventContent),
    /// Another field manager keeps changing the object. The recorder looks up its name.
    WriteConflict,
}

/// Queues Events for the recorder.
#[derive(Debug)]
pub(super) struct EventQueue {
    queue: mpsc::Sender<PendingEvent>,
    recorder: Option<EventRecorder>,
    metrics: Metrics,
    /// Unmanaged objects that were reported.
    unmanaged: BTreeSet<Object>,
}

impl EventQueue {
    pub(super) fn new(client: Client, metrics: Metrics) -> Self {
        let (queue, waiting) = mpsc::channel(CAPACITY);
        let recorder = Some(EventRecorder::new(client, waiting, metrics.clone()));
        Self {
            queue,
            recorder,
            metrics,
            unmanaged: BTreeSet::new(),
        }
    }

    /// Takes the recorder, which the caller must run. `None` after the first call.
    pub(super) fn take_recorder(&mut self) -> Option<EventRecorder> {
        self.recorder.take()
    }

    /// Reports changed conditions of a ServiceExport after they were written. `observed` must still
    /// have the old ones.
    pub(super) fn export_status_written(&mut self, action: &Action, observed: &ObservedObjects) {
        let Action::ApplyExportStatus { id, conditions } = action else {
            return;
        };

        let existing = observed
            .exports
            .get(id)
            .and_then(|export| export.content.as_ref());
        let before = existing
            .into_iter()
            .flatten()
            .map(|observed| &observed.condition);

        for event in export_events(before, conditions) {
            self.push(&action.object(), PendingEventKind::Event(event), observed);
        }
    }

    /// Reports the Services of users whose failover has a new state.
    pub(super) fn failover_changed(
        &self,
        before: &FailoverStates,
        after: &FailoverStates,
        observed: &ObservedObjects,
    ) {
        for (id, state) in after {
            let old = before.get(id).copied();
            if old != Some(*state)
                && let Some(service) = observed.labeled.get(id)
            {
                // A derived Service has the same kind and path.
                let object = Object::Derived(ObjectName {
                    namespace: id.namespace.clone(),
                    name: id.name.to_string(),
                });
                let event = PendingEventKind::Event(failover_event(old, *state));
                self.push_with_uid(&object, &service.uid, event, observed);
            }
        }
    }

    /// Reports unmanaged objects: each once, and again if it disappeared in between.
    pub(super) fn set_unmanaged(&mut self, objects: &BTreeSet<Object>, observed: &ObservedObjects) {
        for object in objects.difference(&self.unmanaged) {
            self.push(
                object,
                PendingEventKind::Event(unmanaged_event(object)),
                observed,
            );
        }

        self.unmanaged.clone_from(objects);
    }

    /// The first `limit` unmanaged objects.
    pub(super) fn unmanaged(&self, limit: usize) -> Vec<String> {
        self.unmanaged
            .iter()
            .take(limit)
            .map(ToString::to_string)
            .collect()
    }

    /// Reports that another field manager keeps changing the object.
    pub(super) fn write_conflict(&mut self, object: &Object, observed: &ObservedObjects) {
        self.push(object, PendingEventKind::WriteConflict, observed);
    }

    /// Reports that the API server rejects the content of a write.
    pub(super) fn write_rejected(
        &mut self,
        object: &Object,
        message: &str,
        observed: &ObservedObjects,
    ) {
        let mut message = format!("The API server rejects the write of this controller: {message}");
        crate::call::truncate(&mut message, 1000);
        let event = EventContent {
            kind: EventKind::Warning,
            reason: "WriteRefused",
            message,
        };
        self.push(object, PendingEventKind::Event(event), observed);
    }

    fn push(&self, object: &Object, kind: PendingEventKind, observed: &ObservedObjects) {
        // An object that does not exist has no uid, and kubectl could not show an Event about it.
        if let Some(version) = overlay::version(observed, object) {
            self.push_with_uid(object, version.uid, kind, observed);
        }
    }

    fn push_with_uid(
        &self,
        object: &Object,
        uid: &str,
        kind: PendingEventKind,
        observed: &ObservedObjects,
    ) {
        let Some(path) = request::path(object, &observed.capabilities) else {
            return;
        };

        let event = PendingEvent {
            object: object.clone(),
            uid: uid.to_owned(),
            path,
            kind,
        };

        if self.queue.try_send(event).is_err() {
            self.metrics.event(false);
        }
    }
}
