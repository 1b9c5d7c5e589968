//! The event recorder: sends Events (events.k8s.io/v1), one at a time and rate-limited. An Event
//! that repeats within ten minutes increases the count of the existing one.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::time::Duration;

use agent_mcs::Object;
use agent_mcs::events::{EventContent, EventKind};
use agent_mcs::names::ANNOTATION_PREFIX;
use federation_kit::token_bucket::TokenBucket;
use http::{Method, StatusCode};
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::FIELD_MANAGER;
use super::event_queue::{PendingEvent, PendingEventKind};
use super::metrics::Metrics;
use super::target::Kind;
use crate::call::{self, CallError, truncate};

/// Maximum number of Events that are sent at once.
const BURST: u64 = 50;
/// Maximum number of Events per second on average.
const PER_SECOND: u32 = 5;
/// How long a repeated Event updates the existing one.
const SERIES_DURATION: Duration = Duration::from_secs(600);
/// Maximum number of Events whose repetition is recognized.
const MAX_SERIES: usize = 1024;

/// Sends queued Events.
pub(super) struct EventRecorder {
    client: Client,
    queue: mpsc::Receiver<PendingEvent>,
    metrics: Metrics,
    series: HashMap<[u8; 32], Series>,
    rate_limit: RateLimit,
}

#[derive(Debug)]
struct Series {
    name: String,
    count: u32,
    first_sent: Instant,
}

/// A token bucket that is refilled in steps of whole seconds.
#[derive(Debug)]
struct RateLimit {
    bucket: TokenBucket,
    /// The sum of all steps.
    clock: Duration,
    refilled: Instant,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ObjectFields {
    metadata: ManagedFields,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ManagedFields {
    #[serde(default)]
    managed_fields: Vec<ManagedField>,
}

#[derive(Deserialize)]
struct ManagedField {
    #[serde(default)]
    manager: String,
    #[serde(default)]
    time: String,
}

impl EventRecorder {
    pub(super) fn new(
        client: Client,
        queue: mpsc::Receiver<PendingEvent>,
        metrics: Metrics,
    ) -> Self {
        let rate_limit = RateLimit {
            bucket: TokenBucket::new(PER_SECOND, BURST),
            clock: Duration::ZERO,
            refilled: Instant::now(),
        };

        Self {
            client,
            queue,
            metrics,
            series: HashMap::new(),
            rate_limit,
        }
    }

    /// Runs until the queue is closed.
    pub(super) async fn run(mut self) {
        while let Some(event) = self.queue.recv().await {
            if !self.rate_limit.take(Instant::now()) {
                self.metrics.event(false);
                continue;
            }

            let sent = self.record(event).await;
            if let Err(error) = &sent {
                debug!(
                    error = error as &dyn std::error::Error,
                    "cannot send an Event"
                );
            }

            self.metrics.event(matches!(sent, Ok(true)));
        }
    }

    /// Sends the Event. Returns whether the API server accepted it.
    async fn record(&mut self, pending: PendingEvent) -> Result<bool, CallError> {
        let event = match pending.kind {
            PendingEventKind::Event(ref event) => event.clone(),
            PendingEventKind::WriteConflict => self.write_conflict(&pending).await?,
        };

        let namespace = match &pending.object {
            Object::Import(id) | Object::Export(id) => id.namespace.as_str(),
            Object::Derived(name) | Object::Slice(name) => name.namespace.as_str(),
            // Events about cluster-scoped objects are in this namespace.
            Object::Property(_) | Object::Namespace(_) => "default",
        };

        let events = format!("/apis/events.k8s.io/v1/namespaces/{namespace}/events");
        let key = key(&pending, &event);
        let now = Instant::now();

        if let Some(series) = self
            .series
            .get_mut(&key)
            .filter(|series| now < series.first_sent + SERIES_DURATION)
        {
            series.count = series.count.saturating_add(1);
            let path = format!("{events}/{}", series.name);
            let body = json!({"series": {"count": series.count, "lastObservedTime": now_micros()}});
            let status = self.send(Method::PATCH, &path, call::MERGE, &body).await?;
            if status != StatusCode::NOT_FOUND {
                return Ok(status.is_success());
            }
        }

        // The name must be unique, also if two agents of a cluster send the same Event at once.
        let random = Sha256::digest(format!("{key:?}{}{}", now_micros(), std::process::id()));

        let mut name = format!("{FIELD_MANAGER}.");
        for byte in random.iter().take(10) {
            // Writing to a String cannot fail.
            let _ = write!(name, "{byte:02x}");
        }

        let body = body(&pending, &event, &name, namespace);
        let status = self.send(Method::POST, &events, call::JSON, &body).await?;
        if self.series.len() >= MAX_SERIES {
            self.series
                .retain(|_, series| now < series.first_sent + SERIES_DURATION);
        }

        if self.series.len() < MAX_SERIES {
            self.series.insert(
                key,
                Series {
                    name,
                    count: 1,
                    first_sent: now,
                },
            );
        }

        Ok(status.is_success())
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        content_type: &'static str,
        body: &Value,
    ) -> Result<StatusCode, CallError> {
        let body = body.to_string().into_bytes();
        Ok(
            call::call(&self.client, method, path, content_type, call::JSON, body)
                .await?
                .status,
        )
    }

    /// The Event for a write conflict. It names the other field manager that wrote the object last.
    async fn write_conflict(&self, pending: &PendingEvent) -> Result<EventContent, CallError> {
        let response = call::get(&self.client, &pending.path).await?;
        let object: ObjectFields = response.object()?;
        let others = object
            .metadata
            .managed_fields
            .into_iter()
            .filter(|field| field.manager != FIELD_MANAGER);

        let other = others
            .max_by(|one, other| one.time.cmp(&other.time))
            .map(|field| field.manager);
        let mut manager = other.unwrap_or_else(|| "unknown".to_owned());
        truncate(&mut manager, 128);
        warn!(object = %pending.object, manager, "another field manager keeps changing this object; restoring it once a minute");

        let message = format!(
            "Field manager {manager:?}, or an admission webhook, keeps changing what this controller writes. From now on the \
             object is restored once a minute. Stop one of the two writers."
        );

        Ok(EventContent {
            kind: EventKind::Warning,
            reason: "Fight",
            message,
        })
    }
}

impl RateLimit {
    fn take(&mut self, now: Instant) -> bool {
        let seconds = now.saturating_duration_since(self.refilled).as_secs();
        if seconds > 0 {
            self.refilled = now;
            self.clock += Duration::from_secs(seconds);
        }

        self.bucket.take(self.clock).is_ok()
    }
}

fn key(pending: &PendingEvent, event: &EventContent) -> [u8; 32] {
    let text = format!(
        "{}\n{}\n{}\n{}",
        pending.object, pending.uid, event.reason, event.message
    );
    Sha256::digest(text).into()
}

/// The current time as a `MicroTime` of the API, which always has six digits.
fn now_micros() -> String {
    format!("{:.6}", Timestamp::now())
}

fn body(pending: &PendingEvent, event: &EventContent, name: &str, namespace: &str) -> Value {
    let (kind, object) = match &pending.object {
        Object::Import(id) => ("ServiceImport", id.name.as_str()),
        Object::Export(id) => ("ServiceExport", id.name.as_str()),
        Object::Derived(name) => ("Service", name.name.as_str()),
        Object::Slice(name) => ("EndpointSlice", name.name.as_str()),
        Object::Property(name) => ("ClusterProperty", name.as_str()),
        Object::Namespace(name) => ("Namespace", name.as_str()),
    };

    let mut regarding = json!({
        "apiVersion": api_version(&pending.path),
        "kind": kind,
        "name": object,
        "uid": pending.uid,
    });

    if !matches!(
        Kind::of(&pending.object),
        Kind::clusterproperties | Kind::namespaces
    ) && let Some(regarding) = regarding.as_object_mut()
    {
        regarding.insert("namespace".to_owned(), namespace.into());
    }

    json!({
        "apiVersion": "events.k8s.io/v1",
        "kind": "Event",
        "metadata": {"name": name, "namespace": namespace},
        "eventTime": now_micros(),
        "reportingController": format!("{ANNOTATION_PREFIX}agent"),
        "reportingInstance": FIELD_MANAGER,
        "action": "Synchronize",
        "reason": event.reason,
        "type": event.kind.as_str(),
        "note": event.message,
        "regarding": regarding,
    })
}

/// The API version in a path: `GROUP/VERSION` of `/apis/GROUP/VERSION/...`, and `VERSION` of
/// `/api/VERSION/...`.
fn api_version(path: &str) -> String {
    let mut parts = path.split('/').skip(1);
    match (parts.next(), parts.next(), parts.next()) {
        (Some("apis"), Some(group), Some(version)) => format!("{group}/{version}"),
        (_, Some(version), _) => version.to_owned(),
        _ => String::new(),
    }
}

impl std::fmt::Debug for EventRecorder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EventRecorder")
            .field("rate_limit", &self.rate_limit)
            .finish_non_exhaustive()
    }
}
