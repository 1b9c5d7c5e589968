//! The certificates of a process, for its metrics and reports.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use federation_model::certificate_kind::{EarliestEnds, keep_earliest};

use federation_model::{CertificateKind, Lifetime, UnixMillis};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};

struct Source {
    kind: CertificateKind,
    read: Box<dyn Fn() -> Option<Lifetime> + Send + Sync>,
}

/// Exports `isthmus_certificate_remaining_seconds{certificate}`, with the earliest end of each
/// kind. The value is negative after the end, and absent without a certificate. Clones share the
/// list.
#[derive(Clone, Default)]
pub struct Certificates(Arc<Mutex<Vec<Source>>>);

impl Certificates {
    /// Creates an empty list, and registers its metric.
    pub fn register(registry: &mut Registry) -> Self {
        let certificates = Self::default();
        registry.register_collector(Box::new(certificates.clone()));
        certificates
    }

    /// Adds a certificate for the life of the process. `read` returns its current dates.
    pub fn add(
        &self,
        kind: CertificateKind,
        read: impl Fn() -> Option<Lifetime> + Send + Sync + 'static,
    ) {
        let read = Box::new(read);
        let mut sources = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        sources.push(Source { kind, read });
    }

    pub fn earliest_ends(&self) -> EarliestEnds {
        let mut ends = EarliestEnds::new();
        for source in &*self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            if let Some(lifetime) = (source.read)() {
                keep_earliest(&mut ends, source.kind, lifetime);
            }
        }
        ends
    }
}

/// Seconds from `now` until the end of `lifetime`; negative after it.
#[must_use]
pub fn remaining(lifetime: Lifetime, now: SystemTime) -> f64 {
    lifetime.not_after as f64 - UnixMillis::of(now).0 as f64 / 1_000.0
}

impl Collector for Certificates {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let name = "isthmus_certificate_remaining";
        let help = "Remaining lifetime of the certificate of each kind that ends first";
        let mut family =
            encoder.encode_descriptor(name, help, Some(&Unit::Seconds), MetricType::Gauge)?;

        for (kind, lifetime) in self.earliest_ends() {
            let labels = [("certificate", kind.code())];
            let seconds = remaining(lifetime, SystemTime::now());
            ConstGauge::new(seconds).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificates").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn metric_has_the_earliest_end_of_each_kind() {
        let day = Duration::from_secs(86_400);
        let valid = Lifetime::starting_at(SystemTime::now(), day);
        let expired = Lifetime::starting_at(SystemTime::now() - 2 * day, day);

        let mut registry = Registry::default();
        let certificates = Certificates::register(&mut registry);
        certificates.add(CertificateKind::Agent, move || Some(valid));
        certificates.add(CertificateKind::Envoy, move || Some(valid));
        certificates.add(CertificateKind::Envoy, move || Some(expired));
        certificates.add(CertificateKind::Webhook, || None);

        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        let value = |kind: &str| -> Option<f64> {
            let prefix =
                format!("isthmus_certificate_remaining_seconds{{certificate=\"{kind}\"}} ");
            text.lines()
                .find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
        };

        assert!(value("agent").unwrap() > 0.0, "{text}");
        assert!(value("envoy").unwrap() < 0.0, "{text}");
        assert_eq!(value("webhook"), None);
    }
}
