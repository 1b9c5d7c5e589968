//! Measures the demand for spill-over: the calls that the proxies of this replica start to each
//! service with a capacity.
//!
//! `proxy_rates` adds up the last report of each proxy, and `average` smooths samples of that sum.
//! Both are pure.

mod average;
mod proxy_rates;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_model::capacity::MAX_DEMANDS;
use federation_model::traffic::TrafficReport;
use federation_model::turns::take_turns;
use federation_model::{Rate, ServiceId};
use tokio::time::Instant;

use self::average::RateAverage;
use self::proxy_rates::ProxyRates;

/// How often [`DemandMeter::sample`] must be called.
pub const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// East-west gateways and node proxies report at this interval while they have traffic.
pub const PROXY_INTERVAL: Duration = Duration::from_secs(1);

/// The calls to each service.
pub type Demands = BTreeMap<ServiceId, Rate>;

/// The source of a report.
#[derive(Debug, Clone, Copy)]
pub struct Reporter<'a> {
    /// The namespace whose quota it uses. Empty for the components of Isthmus.
    pub namespace: &'a str,
    /// Identifies one process.
    pub name: &'a str,
    /// The usual time between its reports.
    pub interval: Duration,
}

/// The demand of the proxies. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct DemandMeter(Arc<Mutex<DemandEstimator>>);

#[derive(Debug, Default)]
struct DemandEstimator {
    services: BTreeMap<ServiceId, RateAverage>,
    rates: ProxyRates,
}

impl DemandMeter {
    /// Measures these services from now on. Beyond [`MAX_DEMANDS`], the namespaces take turns.
    pub fn set_services<'a>(&self, services: impl IntoIterator<Item = &'a ServiceId>) {
        self.lock().set_services(services);
    }

    /// Records the traffic of a proxy that counts calls when they start.
    pub fn record_traffic(&self, reporter: Reporter<'_>, report: &TrafficReport) {
        let services = report.by_service().into_iter();
        self.record(
            reporter,
            &services
                .map(|(id, stats)| (id.clone(), stats.calls()))
                .collect(),
        );
    }

    /// Records the calls since the last report of a proxy.
    pub(crate) fn record(&self, reporter: Reporter<'_>, calls: &BTreeMap<ServiceId, u32>) {
        self.lock().record(reporter, calls, Instant::now());
    }

    /// Takes a sample, and returns the demand for each measured service.
    pub fn sample(&self) -> Demands {
        self.lock().sample(Instant::now())
    }

    fn lock(&self) -> MutexGuard<'_, DemandEstimator> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl DemandEstimator {
    fn set_services<'a>(&mut self, services: impl IntoIterator<Item = &'a ServiceId>) {
        let measured =
            take_turns(services.into_iter().map(|id| (&id.namespace, id))).take(MAX_DEMANDS);
        let mut before = std::mem::take(&mut self.services);
        self.services = measured
            .map(|id| (id.clone(), before.remove(id).unwrap_or_default()))
            .collect();
    }

    fn record(&mut self, reporter: Reporter<'_>, calls: &BTreeMap<ServiceId, u32>, now: Instant) {
        let measured = calls
            .iter()
            .filter(|(id, calls)| **calls > 0 && self.services.contains_key(*id));
        self.rates.record(
            reporter,
            measured.map(|(id, calls)| (id, *calls)).collect(),
            now,
        );
    }

    fn sample(&mut self, now: Instant) -> Demands {
        let rates = self.rates.current(now);
        let add = |(id, average): (&ServiceId, &mut RateAverage)| {
            (
                id.clone(),
                average.add(rates.get(id).copied().unwrap_or_default()),
            )
        };
        self.services.iter_mut().map(add).collect()
    }
}
