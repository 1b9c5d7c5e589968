//! A metric with the remaining lifetime of certificates.

use std::fmt;
use std::time::SystemTime;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};

type ExpiryFn = Box<dyn Fn() -> Option<SystemTime> + Send + Sync>;

/// `isthmus_certificate_remaining_seconds{certificate}`. The value is computed for each scrape, is
/// negative after expiry, and is absent while the certificate does not exist.
#[derive(Default)]
pub struct ExpiryMetrics(Vec<(&'static str, ExpiryFn)>);

impl ExpiryMetrics {
    /// Adds a certificate. `until` returns its expiry time.
    #[must_use]
    pub fn certificate(
        mut self,
        certificate: &'static str,
        until: impl Fn() -> Option<SystemTime> + Send + Sync + 'static,
    ) -> Self {
        self.0.push((certificate, Box::new(until)));
        self
    }

    /// Registers the metric.
    pub fn register(self, registry: &mut Registry) {
        registry.register_collector(Box::new(self));
    }
}

/// Seconds from now until `until`; negative if `until` is in the past.
#[must_use]
pub fn remaining(until: SystemTime) -> f64 {
    let now = SystemTime::now();
    match until.duration_since(now) {
        Ok(left) => left.as_secs_f64(),
        Err(elapsed) => -elapsed.duration().as_secs_f64(),
    }
}

impl Collector for ExpiryMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let name = "isthmus_certificate_remaining";
        let help = "Remaining lifetime of a certificate of this process";
        let mut family =
            encoder.encode_descriptor(name, help, Some(&Unit::Seconds), MetricType::Gauge)?;

        for (certificate, until) in &self.0 {
            if let Some(until) = until() {
                let labels = [("certificate", *certificate)];
                ConstGauge::new(remaining(until)).encode(family.encode_family(&labels)?)?;
            }
        }

        Ok(())
    }
}

impl fmt::Debug for ExpiryMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(self.0.iter().map(|(certificate, _)| certificate))
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn expiry_metric_is_negative_after_expiry() {
        let mut registry = Registry::default();
        let now = SystemTime::now();
        let expiries = ExpiryMetrics::default()
            .certificate("long", move || Some(now + Duration::from_secs(1_000_000)))
            .certificate("expired", move || {
                Some(now - Duration::from_secs(1_000_000))
            })
            .certificate("none", || None);

        expiries.register(&mut registry);
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();

        let value = |certificate: &str| {
            let start =
                format!("isthmus_certificate_remaining_seconds{{certificate=\"{certificate}\"}} ");
            let line = text.lines().find_map(|line| line.strip_prefix(&start));
            line.map(|number| number.parse::<f64>().unwrap())
        };

        assert!(
            value("long").is_some_and(|left| (999_000.0..1_000_001.0).contains(&left)),
            "{text}"
        );
        assert!(
            value("expired").is_some_and(|left| left < -999_000.0),
            "{text}"
        );
        assert_eq!(value("none"), None);
    }
}
