//! Metrics of the agent's source, plans and connection. DNS and xDS register their own.

pub mod exported_ports;
pub mod kubernetes;
pub mod loads;

use std::time::Duration;

use agent_exports::LocalView;
use federation_kit::metrics::register;
use federation_model::Revision;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use crate::source::{Problem, Reason, SourceState};

/// The metrics. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Metrics {
    problems: Family<ReasonLabel, Gauge>,
    plans: Counter,
    plan_seconds: Histogram,
    exports: Family<StateLabel, Gauge>,
    names: Gauge,
    revision: Gauge,
    connected: Gauge,
    leader: Gauge,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabel {
    reason: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct StateLabel {
    pub(crate) state: &'static str,
}

impl Metrics {
    /// Creates and registers the metrics.
    pub fn register(registry: &mut Registry) -> Self {
        let registry = registry.sub_registry_with_prefix("isthmus_agent");

        // 10 µs to 10 s.
        let plan_seconds = Histogram::new(exponential_buckets(0.000_01, 4.0, 11));
        let help = "Time from a change of the input until the new plan is applied in the agent";
        registry.register("plan_seconds", help, plan_seconds.clone());

        Self {
            problems: register(
                registry,
                "source_problems",
                "Present problems in the cluster's objects, by reason",
            ),
            plans: register(registry, "plans", "Plans computed"),
            plan_seconds,
            exports: register(registry, "exports", "ServiceExports, by validity"),
            names: register(
                registry,
                "names",
                "Services that the agent's DNS server resolves",
            ),
            revision: register(
                registry,
                "applied_revision",
                "Federation revision that the agent has applied",
            ),
            connected: register(
                registry,
                "connected",
                "1 if the agent is connected to a federation server",
            ),
            leader: register(
                registry,
                "leader",
                "1 if this replica holds the Lease, or if the agent runs alone",
            ),
        }
    }

    /// Records whether this replica writes.
    pub fn set_leader(&self, writes: bool) {
        self.leader.set(writes.into());
    }

    /// Updates the number of problems in the source.
    pub fn source_changed(&self, state: &SourceState) {
        self.count_problems(&Reason::OF_SOURCES, &state.problems);
    }

    /// Updates the number of problems in mesh resources.
    pub fn routes_checked(&self, problems: &[Problem]) {
        self.count_problems(&Reason::OF_ROUTES, problems);
    }

    fn count_problems(&self, reasons: &[Reason], problems: &[Problem]) {
        for reason in reasons {
            let count = problems
                .iter()
                .filter(|problem| problem.reason == *reason)
                .count();

            self.problems
                .get_or_create(&ReasonLabel {
                    reason: reason.as_str(),
                })
                .set(to_gauge(count));
        }
    }

    /// Records an applied plan. `names` is the number of services in DNS.
    pub fn plan_applied(
        &self,
        local: &LocalView,
        names: usize,
        revision: Revision,
        duration: Duration,
    ) {
        self.plans.inc();
        self.plan_seconds.observe(duration.as_secs_f64());

        for (state, count) in [
            ("valid", local.exports.len()),
            ("invalid", local.invalid.len()),
        ] {
            self.exports
                .get_or_create(&StateLabel { state })
                .set(to_gauge(count));
        }

        self.names.set(to_gauge(names));
        self.revision
            .set(i64::try_from(revision.0).unwrap_or(i64::MAX));
    }

    /// Records whether the agent is connected to a server.
    pub fn set_connected(&self, connected: bool) {
        self.connected.set(i64::from(connected));
    }
}

pub(crate) fn to_gauge(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
