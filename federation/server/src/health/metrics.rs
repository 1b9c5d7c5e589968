//! The health report as metrics, for alerts.

use std::collections::BTreeMap;

use federation_health::{HealthState, Severity, SlowLink};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::catalog::CatalogSummary;
use super::monitor::HealthMonitor;
use crate::history::History;
use crate::history::outages::Outages;
use crate::history::usage::ClientImport;

/// The problems, the health of calls, slow links and unavailable imports.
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

        encode_slow_links(&report.slow_links, &mut encoder)?;
        encode_unavailability(&self.0.history, &report.catalog, &mut encoder)
    }
}

fn encode_slow_links(links: &[SlowLink], encoder: &mut DescriptorEncoder<'_>) -> std::fmt::Result {
    let name = "isthmus_slow_link_round_trip_seconds";
    let help = "Round trip of each link that is far above its baseline";
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;

    for link in links {
        let [from, to] = &link.clusters;
        let labels = [("from", from.as_str()), ("to", to.as_str())];
        let seconds = f64::from(link.round_trip_micros) / 1e6;
        ConstGauge::new(seconds).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}

fn encode_unavailability(
    history: &History,
    catalog: &CatalogSummary,
    encoder: &mut DescriptorEncoder<'_>,
) -> std::fmt::Result {
    let name = "isthmus_import_unavailable_seconds";
    let help = "Time for which an import was unavailable to a cluster that has used it within the last day";
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;

    let usage = history.usage();
    let outages = history.outages();
    for (import, _) in usage.iter() {
        if !has_series(import, catalog, &outages) {
            continue;
        }

        let service = import.service.to_string();
        let labels = [
            ("client_cluster", import.client.as_str()),
            ("import", &service),
        ];
        let seconds = outages.total_ms(import) as f64 / 1e3;
        ConstCounter::new(seconds).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}

/// The history knows a deleted export for another day. With short-lived names, as in preview
/// environments, its series would accumulate.
fn has_series(import: &ClientImport, catalog: &CatalogSummary, outages: &Outages) -> bool {
    catalog.contains(&import.service) || outages.ongoing(import).is_some()
}

#[cfg(test)]
mod tests {
    use federation_health::Cause;
    use federation_model::UnixMillis;
    use federation_model::testing::parse;

    use super::*;
    use crate::health::catalog::ServiceSummary;
    use crate::history::outages::Unavailable;

    #[test]
    fn deleted_export_has_a_series_only_while_clients_miss_it() {
        let import = ClientImport {
            service: parse("demo/echo"),
            client: parse("east"),
        };
        let mut catalog = CatalogSummary::default();
        let mut outages = Outages::default();
        catalog.services.push(ServiceSummary {
            service: import.service.clone(),
            text: import.service.to_string(),
            ready: 1,
            total: 1,
            conflicting: false,
        });
        assert!(has_series(&import, &catalog, &outages));

        catalog.services.clear();
        let missed = Unavailable {
            cause: Cause::NotExported,
            since: None,
        };
        outages.update([(import.clone(), missed)].into(), UnixMillis(1_000));
        assert!(has_series(&import, &catalog, &outages));

        outages.update(BTreeMap::new(), UnixMillis(31_000));
        assert!(!has_series(&import, &catalog, &outages));
    }
}
