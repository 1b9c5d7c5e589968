//! Metrics of the xDS server.

use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeLabelSet, EncodeLabelValue, EncodeMetric,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use super::session::Acknowledgement;
use super::status::XdsStatus;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
#[allow(
    non_camel_case_types,
    reason = "the names are the label's values, which are lower case"
)]
enum Verdict {
    accepted,
    rejected,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    r#type: &'static str,
    verdict: Verdict,
}

/// The metrics of one server. Clones share them.
#[derive(Debug, Clone)]
pub(super) struct XdsMetrics {
    verdicts: Family<Labels, Counter>,
    settle_seconds: Histogram,
}

impl XdsMetrics {
    /// Registers the metrics as `isthmus_xds_verdicts` and `isthmus_xds_settle_seconds`.
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            verdicts: Family::default(),
            // 100 µs to 105 s.
            settle_seconds: Histogram::new(exponential_buckets(0.000_1, 4.0, 11)),
        };

        let help = "xDS responses that Envoys accepted (ACK) or rejected (NACK), by resource type";
        registry.register("isthmus_xds_verdicts", help, metrics.verdicts.clone());

        let help =
            "Time from a configuration change until an Envoy has accepted all of its resources";
        registry.register(
            "isthmus_xds_settle_seconds",
            help,
            metrics.settle_seconds.clone(),
        );
        metrics
    }

    /// Records that an Envoy accepted a whole configuration, `elapsed` after its publication.
    pub(super) fn record_applied(&self, elapsed: Duration) {
        self.settle_seconds.observe(elapsed.as_secs_f64());
    }

    /// Counts an ACK or NACK.
    pub(super) fn count(&self, acknowledgement: &Acknowledgement) {
        let (kind, verdict) = match acknowledgement {
            Acknowledgement::Ack { kind, .. } => (kind, Verdict::accepted),
            Acknowledgement::Nack { kind, .. } => (kind, Verdict::rejected),
        };

        self.verdicts
            .get_or_create(&Labels {
                r#type: kind.short_name(),
                verdict,
            })
            .inc();
    }
}

/// `isthmus_xds_proxies{state}`, computed for each scrape.
#[derive(Debug)]
pub(super) struct ProxyCollector(pub(super) XdsStatus);

impl Collector for ProxyCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let help =
            "Connected Envoys. Outdated: they have not accepted their configuration for 30 s";
        let mut family =
            encoder.encode_descriptor("isthmus_xds_proxies", help, None, MetricType::Gauge)?;

        let (all, outdated) = self.0.count_outdated(Duration::from_secs(30));
        for (state, count) in [("current", all - outdated), ("outdated", outdated)] {
            ConstGauge::new(count as u64).encode(family.encode_family(&[("state", state)])?)?;
        }

        Ok(())
    }
}
