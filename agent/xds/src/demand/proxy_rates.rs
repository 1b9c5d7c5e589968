//! The present rate of calls: the sum of the last report of each proxy, each divided by the time
//! that it covers.

use std::collections::BTreeMap;
use std::time::Duration;

use federation_model::{Rate, ServiceId};
use tokio::time::Instant;

use super::{PROXY_INTERVAL, Reporter};

/// Maximum number of pairs of a proxy and a service in one namespace. Further ones are not counted.
pub(super) const MAX_RATES: usize = 50_000;
/// How long a late report is awaited.
const GRACE: Duration = Duration::from_secs(2);
/// After a report with fewer calls, a missing report is likely to mean that there were none.
const BUSY_CALLS: u64 = 10;

#[derive(Debug, Default)]
pub(super) struct ProxyRates(BTreeMap<String, NamespaceRates>);

#[derive(Debug, Default)]
struct NamespaceRates {
    by_proxy: BTreeMap<String, LastReport>,
    /// The number of rates in all reports.
    count: usize,
}

#[derive(Debug)]
struct LastReport {
    at: Instant,
    expires_at: Instant,
    /// The time that it covers.
    interval: Duration,
    rates: Vec<(ServiceId, Rate)>,
}

/// The sum of the rates of all proxies for one service.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RateSample {
    pub(super) rate: Rate,
    /// The variance of `rate` with Poisson arrivals.
    variance: f64,
}

impl RateSample {
    /// The seconds that one report would have to cover to be as exact. At least [`PROXY_INTERVAL`].
    pub(super) fn covered_seconds(self) -> f64 {
        let seconds = if self.variance > 0.0 {
            self.rate.as_f64() / self.variance
        } else {
            0.0
        };
        seconds.max(PROXY_INTERVAL.as_secs_f64())
    }
}

impl ProxyRates {
    /// Replaces the last report of a proxy.
    pub(super) fn record(
        &mut self,
        reporter: Reporter<'_>,
        calls: Vec<(&ServiceId, u32)>,
        now: Instant,
    ) {
        if calls.is_empty() && !self.0.contains_key(reporter.namespace) {
            return;
        }

        let namespace = self.0.entry(reporter.namespace.to_owned()).or_default();
        let last = namespace.by_proxy.remove(reporter.name);
        namespace.count -= last.as_ref().map_or(0, |last| last.rates.len());

        // A late report covers more time. An early one follows a report that was delayed on its
        // way.
        let elapsed = last
            .filter(|last| now < last.expires_at)
            .map(|last| now.duration_since(last.at));
        let interval = elapsed.unwrap_or_default().max(reporter.interval);
        let interval_ms = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX);

        let is_busy = calls
            .iter()
            .map(|(_, calls)| u64::from(*calls))
            .sum::<u64>()
            >= BUSY_CALLS;

        let expires_at = now
            + if is_busy {
                reporter.interval + GRACE
            } else {
                interval
            };

        let rates = calls
            .into_iter()
            .map(|(id, calls)| (id.clone(), Rate::of(calls.into(), interval_ms)));
        let rates: Vec<_> = rates.take(MAX_RATES - namespace.count).collect();

        if !rates.is_empty() {
            namespace.count += rates.len();

            namespace.by_proxy.insert(
                reporter.name.to_owned(),
                LastReport {
                    at: now,
                    expires_at,
                    interval,
                    rates,
                },
            );
        }
    }

    /// Forgets expired reports, and adds up the others.
    pub(super) fn current(&mut self, now: Instant) -> BTreeMap<&ServiceId, RateSample> {
        self.0.retain(|_, NamespaceRates { by_proxy, count }| {
            by_proxy.retain(|_, report| now < report.expires_at);
            *count = by_proxy.values().map(|report| report.rates.len()).sum();
            *count > 0
        });

        let mut sums: BTreeMap<&ServiceId, RateSample> = BTreeMap::new();
        for report in self.0.values().flat_map(|it| it.by_proxy.values()) {
            for (id, rate) in &report.rates {
                let sum = sums.entry(id).or_default();
                sum.rate = [sum.rate, *rate].into_iter().sum();
                sum.variance += rate.as_f64() / report.interval.as_secs_f64();
            }
        }

        sums
    }
}
