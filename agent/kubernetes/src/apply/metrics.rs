//! Metrics of the controller.

use std::time::Duration;

use agent_mcs::Compared;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use super::outcome::Outcome;
use super::target::{Kind, Part, WriteTarget};

/// The outcome of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
#[allow(
    non_camel_case_types,
    reason = "the variants are metric label values, which are lower case"
)]
enum OutcomeLabel {
    done,
    conflict,
    forbidden,
    refused,
    gone,
    missing,
    overloaded,
    failed,
}

impl From<&Outcome> for OutcomeLabel {
    fn from(outcome: &Outcome) -> Self {
        match outcome {
            Outcome::Done(_) => Self::done,
            Outcome::Conflict => Self::conflict,
            Outcome::Forbidden { .. } => Self::forbidden,
            Outcome::Rejected { .. } => Self::refused,
            Outcome::Gone => Self::gone,
            Outcome::NoSuchKind => Self::missing,
            Outcome::Overloaded(_) => Self::overloaded,
            Outcome::Failed(_) => Self::failed,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct WriteLabels {
    kind: Kind,
    part: Part,
    outcome: OutcomeLabel,
}

/// The metrics. Clones share them.
#[derive(Debug, Clone)]
pub(super) struct Metrics {
    writes: Family<WriteLabels, Counter>,
    write_seconds: Histogram,
    queued: Gauge,
    in_flight: Gauge,
    decide_seconds: Histogram,
    full_passes: Counter,
    settle_seconds: Histogram,
    conflicts: Counter,
    events: Counter,
    events_dropped: Counter,
}

impl Metrics {
    /// Creates the metrics and registers them with the prefix `isthmus_agent_apply_`.
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            writes: Family::default(),
            // 1 ms to 33 s.
            write_seconds: Histogram::new(exponential_buckets(0.001, 2.0, 16)),
            queued: Gauge::default(),
            in_flight: Gauge::default(),
            // 10 µs to 2.6 s.
            decide_seconds: Histogram::new(exponential_buckets(0.000_01, 4.0, 10)),
            full_passes: Counter::default(),
            // 1 ms to 131 s.
            settle_seconds: Histogram::new(exponential_buckets(0.001, 2.0, 18)),
            conflicts: Counter::default(),
            events: Counter::default(),
            events_dropped: Counter::default(),
        };

        let mut registry = registry.sub_registry_with_prefix("isthmus_agent_apply");
        let r = &mut registry;

        r.register(
            "writes",
            "Writes to the API server, by kind and outcome",
            metrics.writes.clone(),
        );

        r.register(
            "write_seconds",
            "Duration of a write",
            metrics.write_seconds.clone(),
        );

        r.register("queued", "Writes in the queue", metrics.queued.clone());
        r.register("in_flight", "Running writes", metrics.in_flight.clone());

        let help = "Time to compute the missing writes";
        r.register("decide_seconds", help, metrics.decide_seconds.clone());
        let help = "Times that the controller compared the objects of all services";
        r.register("full_passes", help, metrics.full_passes.clone());
        let help = "Time from a change until all resulting writes are done";
        r.register("settle_seconds", help, metrics.settle_seconds.clone());

        let help = "Objects that another field manager keeps changing";
        r.register("fights", help, metrics.conflicts.clone());
        r.register("events", "Kubernetes Events sent", metrics.events.clone());

        let help =
            "Kubernetes Events that were dropped by the rate limit or rejected by the API server";
        r.register("events_dropped", help, metrics.events_dropped.clone());
        metrics
    }

    pub(super) fn write_finished(
        &self,
        target: &WriteTarget,
        outcome: &Outcome,
        duration: Duration,
    ) {
        let labels = WriteLabels {
            kind: target.kind(),
            part: target.part,
            outcome: outcome.into(),
        };
        self.writes.get_or_create(&labels).inc();
        self.write_seconds.observe(duration.as_secs_f64());
    }

    pub(super) fn queue(&self, queued: usize, in_flight: usize) {
        self.queued.set(i64::try_from(queued).unwrap_or(i64::MAX));
        self.in_flight
            .set(i64::try_from(in_flight).unwrap_or(i64::MAX));
    }

    pub(super) fn reconciled(&self, compared: Compared, duration: Duration) {
        if compared == Compared::AllServices {
            self.full_passes.inc();
        }
        self.decide_seconds.observe(duration.as_secs_f64());
    }

    pub(super) fn settled(&self, duration: Duration) {
        self.settle_seconds.observe(duration.as_secs_f64());
    }

    pub(super) fn write_conflict(&self) {
        self.conflicts.inc();
    }

    pub(super) fn event(&self, sent: bool) {
        if sent {
            self.events.inc()
        } else {
            self.events_dropped.inc()
        };
    }
}
