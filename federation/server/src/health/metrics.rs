//! The health report as metrics, for alerts.

use std::collections::BTreeMap;

use federation_health::{HealthState, Severity};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use super::monitor::HealthMonitor;

/// `isthmus_problems{problem, severity, cluster}` and `isthmus_call_health{state}`.
#[derive(Debug)]
pub(crate) struct HealthCollector(pub(crate) HealthMonitor);

impl Collector for HealthCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let report = self.0.report();

        // Always present, so that dashboards and alerts can tell a healthy clusterset from missing
        // metrics.
        let none = |severity: Severity| {
            (
                [
                    "none".to_owned(),
                    severity.as_str().to_owned(),
                    String::new(),
                ],
                0,
            )
        };

        let mut problems: BTreeMap<[String; 3], i64> =
            [Severity::Critical, Severity::Warning].map(none).into();

        for problem in &report.problems {
            let severity = problem.severity().as_str();
            for cluster in problem.clusters() {
                let labels = [problem.code().to_owned(), severity.to_owned(), cluster];
                *problems.entry(labels).or_default() += 1;
            }
        }

        let help = "Problems that isthmus status reports, by problem and cluster";
        let mut family =
            encoder.encode_descriptor("isthmus_problems", help, None, MetricType::Gauge)?;
        for ([problem, severity, cluster], count) in &problems {
            let labels = [
                ("problem", problem.as_str()),
                ("severity", severity),
                ("cluster", cluster),
            ];
            ConstGauge::new(*count).encode(family.encode_family(&labels)?)?;
        }

        let states = report.calls.all_unhealthy().map(|(_, health)| health.state);

        let mut calls: BTreeMap<HealthState, usize> = BTreeMap::new();
        states.for_each(|state| *calls.entry(state).or_default() += 1);

        let unhealthy: usize = calls.values().sum();
        calls.insert(
            HealthState::Healthy,
            report.calls.total.saturating_sub(unhealthy),
        );

        let help = "Pairs of a client cluster and a service, by the health of their traffic";
        let mut family =
            encoder.encode_descriptor("isthmus_call_health", help, None, MetricType::Gauge)?;
        for state in HealthState::ALL {
            let count = calls.get(&state).copied().unwrap_or_default();
            let gauge = ConstGauge::new(i64::try_from(count).unwrap_or(i64::MAX));
            gauge.encode(family.encode_family(&[("state", state.as_str())])?)?;
        }

        Ok(())
    }
}
