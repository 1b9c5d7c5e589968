//! Metrics of the source.

use std::time::Duration;

use agent_objects::Resource;
use federation_kit::metrics::register;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use super::status::WatchState;
use crate::connect::ApiServerError;

/// Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Metrics {
    states: Family<ByState, Gauge>,
    objects: Family<ByKind, Gauge>,
    events: Family<ByKind, Counter>,
    relists: Family<ByKind, Counter>,
    errors: Family<ByReason, Counter>,
    latency: Histogram,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByKind {
    kind: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByState {
    kind: String,
    state: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByReason {
    kind: String,
    reason: &'static str,
}

impl Metrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let registry = registry.sub_registry_with_prefix("isthmus_agent_kubernetes");

        // 10 µs to 10 s.
        let latency = Histogram::new(exponential_buckets(0.000_01, 4.0, 11));
        let help = "Time from the receipt of an event to its publication in this process";
        registry.register("publish_seconds", help, latency.clone());

        Self {
            states: register(
                registry,
                "watch_state",
                "1 for the current state of each watch",
            ),
            objects: register(registry, "objects", "Known objects, by kind"),
            events: register(registry, "events", "Events of watches, by kind"),
            relists: register(
                registry,
                "relists",
                "Repeated lists after an expired version (410), by kind",
            ),
            errors: register(registry, "errors", "Failed requests, by kind and reason"),
            latency,
        }
    }

    pub(super) fn state(&self, kind: &Resource, now: WatchState) {
        for state in WatchState::ALL {
            let labels = ByState {
                kind: kind.label(),
                state: state.as_str(),
            };
            self.states
                .get_or_create(&labels)
                .set(i64::from(state == now));
        }
    }

    pub(super) fn objects(&self, kind: &Resource, count: usize) {
        let labels = ByKind { kind: kind.label() };
        self.objects
            .get_or_create(&labels)
            .set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    pub(super) fn event(&self, kind: &Resource) {
        self.events
            .get_or_create(&ByKind { kind: kind.label() })
            .inc();
    }

    pub(super) fn relist(&self, kind: &Resource) {
        self.relists
            .get_or_create(&ByKind { kind: kind.label() })
            .inc();
    }

    pub(super) fn error(&self, kind: &Resource, error: &ApiServerError) {
        let reason = match error {
            ApiServerError::Refused { .. } => "refused",
            ApiServerError::Unreachable { .. } => "unreachable",
            ApiServerError::Certificate { .. } => "certificate",
            ApiServerError::Unauthorized => "unauthorized",
            ApiServerError::Forbidden { .. } => "forbidden",
            ApiServerError::NotFound { .. } => "not_found",
            ApiServerError::Busy => "busy",
            ApiServerError::UnexpectedStatus { .. } => "answer",
            ApiServerError::InvalidResponse { .. } => "nonsense",
        };

        self.errors
            .get_or_create(&ByReason {
                kind: kind.label(),
                reason,
            })
            .inc();
    }

    pub(super) fn published(&self, after: Duration) {
        self.latency.observe(after.as_secs_f64());
    }
}
