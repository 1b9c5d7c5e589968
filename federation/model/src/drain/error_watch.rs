//! Detects that a drain causes errors.
//!
//! It compares the failed calls of each drained service with the minute before the drain. Calls to
//! the drained cluster count as successful, so that a failing cluster does not abort its own
//! evacuation.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Drain, DrainScope};
use crate::export::{Export, ExportScope};
use crate::ids::{ClusterId, ServiceId, UnixMillis};
use crate::traffic::TrafficReport;
use crate::view::FederationView;

/// A report counts for this time after its arrival. Agents report every 5 seconds.
const WINDOW_MILLIS: u64 = 10_000;
/// Reports that arrive within this time share an entry, which limits the memory.
const RESOLUTION_MILLIS: u64 = 1_000;
/// Fewer calls within the window say nothing about a rate of errors.
const MIN_CALLS: u64 = 20;
/// Fewer failures within the window never abort a drain.
const MIN_FAILURES: u64 = 5;

/// The calls to the services of one drain.
#[derive(Debug)]
pub struct ErrorWatch {
    started_at: UnixMillis,
    /// In thousandths of the calls.
    max_increase: u32,
    /// The drained cluster, whose failures do not count. `None` for a zone, whose traffic moves to
    /// the rest of the same cluster.
    ignored_target: Option<ClusterId>,
    /// Reports that arrive before this time add to the baseline.
    baseline_until: UnixMillis,
    services: BTreeMap<ServiceId, WatchedService>,
}

/// A service whose errors exceed the limit of a drain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailingService {
    pub service: ServiceId,
    /// Its failed calls, in thousandths.
    pub failed_share: u32,
}

#[derive(Debug, Default)]
struct WatchedService {
    /// The clusters that may import it; `None` if all may. Other clusters cannot abort the drain.
    clients: Option<BTreeSet<ClusterId>>,
    baseline: Calls,
    /// By time of arrival, the oldest first.
    recent: VecDeque<(UnixMillis, Calls)>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Calls {
    all: u64,
    failed: u64,
}

impl ErrorWatch {
    /// Watches the services that `scope` affects in `view`. `None` if the drain has no limit for
    /// errors.
    pub fn new(
        view: &FederationView,
        cluster: &ClusterId,
        scope: &DrainScope,
        drain: &Drain,
    ) -> Option<Self> {
        let max_increase = drain.options.max_error_increase?;
        let affected = view
            .exports
            .iter()
            .filter(|(_, all)| all.get(cluster).is_some_and(|it| scope.affects(it)));

        let services = affected.map(|(service, exporters)| {
            let clients = clients_of(exporters.values().map(AsRef::as_ref));
            (
                service.clone(),
                WatchedService {
                    clients,
                    ..WatchedService::default()
                },
            )
        });

        Some(Self {
            started_at: drain.at,
            max_increase,
            ignored_target: if matches!(scope, DrainScope::Zone(_)) {
                None
            } else {
                Some(cluster.clone())
            },
            baseline_until: UnixMillis(0),
            services: services.collect(),
        })
    }

    /// When the drain started.
    pub fn started_at(&self) -> UnixMillis {
        self.started_at
    }

    /// Adds the calls that a cluster made before the drain.
    pub fn add_baseline(&mut self, client: &ClusterId, report: &TrafficReport) {
        for (service, watched) in self
            .services
            .iter_mut()
            .filter(|(_, it)| it.has_client(client))
        {
            watched.baseline = watched.baseline.plus(Calls::of(report, service, None));
        }
    }

    /// Takes the baseline from the next reports, for a server that started after the drain.
    pub fn learn_baseline(&mut self, now: UnixMillis) {
        self.baseline_until = now.plus(WINDOW_MILLIS);
    }

    /// Adds a report that arrives at `now`. Ignores it if it also covers time before the drain.
    pub fn record(&mut self, client: &ClusterId, report: &TrafficReport, now: UnixMillis) {
        if now < self.baseline_until {
            return self.add_baseline(client, report);
        }
        if now < self.started_at.plus(report.interval_ms.into()) {
            return;
        }

        for (service, watched) in self
            .services
            .iter_mut()
            .filter(|(_, it)| it.has_client(client))
        {
            let calls = Calls::of(report, service, self.ignored_target.as_ref());
            watched
                .recent
                .retain(|(at, _)| now.since(*at) < WINDOW_MILLIS);

            match watched.recent.back_mut() {
                _ if calls.all == 0 => {}
                Some((at, sum)) if now.since(*at) < RESOLUTION_MILLIS => *sum = sum.plus(calls),
                _ => watched.recent.push_back((now, calls)),
            }
        }
    }

    /// The service with the most errors among those that exceed the limit.
    pub fn failing_service(&self, now: UnixMillis) -> Option<FailingService> {
        let failing = self.services.iter().filter_map(|(service, watched)| {
            let recent = watched
                .recent
                .iter()
                .filter(|(at, _)| now.since(*at) < WINDOW_MILLIS);
            let calls = recent.fold(Calls::default(), |sum, (_, calls)| sum.plus(*calls));
            let limit = watched.baseline.failed_millionths() + u64::from(self.max_increase) * 1_000;
            let is_significant = calls.all >= MIN_CALLS && calls.failed >= MIN_FAILURES;

            if is_significant && calls.failed_millionths() > limit {
                Some((calls.failed_millionths(), service))
            } else {
                None
            }
        });

        let (millionths, service) = failing.max()?;
        let failed_share = u32::try_from(millionths.div_ceil(1_000)).unwrap_or(u32::MAX);
        Some(FailingService {
            service: service.clone(),
            failed_share,
        })
    }
}

impl WatchedService {
    fn has_client(&self, cluster: &ClusterId) -> bool {
        self.clients
            .as_ref()
            .is_none_or(|clients| clients.contains(cluster))
    }
}

impl Calls {
    fn of(report: &TrafficReport, service: &ServiceId, ignored_target: Option<&ClusterId>) -> Self {
        let targets = report
            .imports
            .range((service.clone(), None)..)
            .take_while(|((id, _), _)| id == service);

        // The baseline covers all targets. Without the calls to the drained cluster, the same
        // failures would be a larger share.
        let calls = targets.map(|((_, target), stats)| {
            let is_ignored = target.is_some() && target.as_ref() == ignored_target;
            let failed = if is_ignored {
                0
            } else {
                u64::from(stats.failed_calls())
            };

            Self {
                all: stats.calls().into(),
                failed,
            }
        });

        calls.fold(Self::default(), Self::plus)
    }

    fn plus(self, other: Self) -> Self {
        Self {
            all: self.all.saturating_add(other.all),
            failed: self.failed.saturating_add(other.failed),
        }
    }

    fn failed_millionths(self) -> u64 {
        self.failed.saturating_mul(1_000_000) / self.all.max(1)
    }
}

fn clients_of<'a>(exports: impl Iterator<Item = &'a Export>) -> Option<BTreeSet<ClusterId>> {
    let mut clients = BTreeSet::new();
    for export in exports {
        let ExportScope::Clusters(named) = &export.scope else {
            return None;
        };
        clients.extend(named.iter().chain([&export.cluster]).cloned());
    }
    Some(clients)
}

#[cfg(test)]
mod tests;
