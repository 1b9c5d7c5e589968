//! Collects the traffic that the proxies of the cluster report, and detects when it begins or
//! ceases to fail.

mod called;
mod nodes;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_ir::Ir;
use federation_model::edge::WorkloadId;
use federation_model::traffic::failure::{FAILURE_LIFETIME, TrafficFailure, TrafficUnit};
use federation_model::traffic::{ImportKey, MAX_IMPORTS, TrafficReport, TrafficStats};
use federation_model::{ClusterId, ServiceId};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::demand::{DemandMeter, PROXY_INTERVAL, Reporter};

pub use self::called::CalledImports;

/// A denial or a reached limit outlasts the failure that the client's cluster reports for it.
const CAUSE_LIFETIME: Duration = FAILURE_LIFETIME.saturating_add(Duration::from_secs(8));

/// The traffic since it was last taken. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct TrafficCollector {
    collected: Arc<Mutex<Collected>>,
    failures_changed: Arc<Notify>,
    demand: DemandMeter,
    called: CalledImports,
}

#[derive(Debug, Default)]
struct Collected {
    by_reporter: BTreeMap<WorkloadId, TrafficReport>,
    /// The imports whose last traffic failed. A key without a cluster stands for all clusters
    /// together.
    failing: BTreeMap<ImportKey, Failing>,
    /// The denying policies and the time of the last denial, by export and client cluster.
    denials: BTreeMap<(ServiceId, ClusterId), (String, Instant)>,
    /// The limits of east-west gateways, and when each was last reached.
    reached_limits: BTreeMap<String, Instant>,
}

#[derive(Debug)]
struct Failing {
    failure: TrafficFailure,
    since: Instant,
    last: Instant,
}

impl TrafficCollector {
    /// The demand for spill-over. [`Self::add`] does not count for it, because it does not know the
    /// proxy.
    pub fn demand(&self) -> &DemandMeter {
        &self.demand
    }

    /// The imports in all reports.
    pub fn called(&self) -> &CalledImports {
        &self.called
    }

    /// Adds the report of an east-west gateway or another replica.
    pub fn add(&self, report: &TrafficReport) {
        self.add_from(WorkloadId::default(), report);
    }

    /// Adds the part of a report that the node proxy or virtual machine `proxy`, a key of
    /// [`Ir::nodes`], can know.
    pub fn add_from_node(&self, ir: &Ir, proxy: &str, mut report: TrafficReport) {
        nodes::retain_own(&mut report, ir, proxy);

        let (namespace, name) = proxy.split_once('/').unwrap_or(("", proxy));
        self.demand.record_traffic(
            Reporter {
                namespace,
                name,
                interval: PROXY_INTERVAL,
            },
            &report,
        );

        self.add_from(WorkloadId::new(None, namespace, name), &report);
    }

    pub(crate) fn add_from(&self, reporter: WorkloadId, report: &TrafficReport) {
        if report.is_empty() {
            return;
        }

        self.called
            .record(report.imports.keys().map(|(service, _)| service));

        let mut collected = self.lock();
        let mut changed = false;

        collected
            .by_reporter
            .entry(reporter)
            .or_default()
            .add(report);

        collected
            .failing
            .retain(|_, failing| failing.last.elapsed() < FAILURE_LIFETIME);
        for (service, stats) in report.by_service() {
            changed |= collected.track((service.clone(), None), &stats, stats.failure());
        }

        for (import, stats) in report
            .imports
            .iter()
            .filter(|((_, target), _)| target.is_some())
        {
            let failure = if stats.is_refused() {
                Some(TrafficFailure {
                    unit: TrafficUnit::Connections,
                    is_down: true,
                })
            } else {
                None
            };
            changed |= collected.track(import.clone(), stats, failure);
        }

        if changed {
            self.failures_changed.notify_one();
        }
    }

    /// Removes and returns all traffic. Reporters with few edges come first, so that a pod that
    /// invents peers does not displace them.
    pub fn take(&self) -> TrafficReport {
        let mut reports: Vec<_> = std::mem::take(&mut self.lock().by_reporter)
            .into_values()
            .collect();
        reports.sort_by_key(|report| report.edges.len());
        let mut sum = TrafficReport::default();
        reports.iter().for_each(|report| sum.add(report));
        sum
    }

    /// The targets that have accepted no connection, and for how long, in milliseconds.
    pub fn failing_targets(&self) -> BTreeMap<(ServiceId, ClusterId), u64> {
        let collected = self.lock();
        let current = collected
            .failing
            .iter()
            .filter(|(_, failing)| failing.last.elapsed() < FAILURE_LIFETIME);

        let targets = current.filter_map(|((service, target), failing)| {
            let millis = u64::try_from(failing.since.elapsed().as_millis()).unwrap_or(u64::MAX);
            Some(((service.clone(), target.clone()?), millis))
        });
        targets.take(MAX_IMPORTS).collect()
    }

    /// Records the connections that an east-west gateway has denied.
    pub fn add_denials(&self, denials: BTreeMap<(ServiceId, ClusterId), String>) {
        if denials.is_empty() {
            return;
        }

        let known = &mut self.lock().denials;
        known.retain(|_, (_, at)| at.elapsed() < CAUSE_LIFETIME);

        for (key, policies) in denials {
            let has_room = known.len() < MAX_IMPORTS || known.contains_key(&key);
            if has_room && known.insert(key, (policies, Instant::now())).is_none() {
                self.failures_changed.notify_one();
            }
        }
    }

    /// The policies of the recent denials, by export and client cluster.
    pub fn denials(&self) -> BTreeMap<(ServiceId, ClusterId), String> {
        let collected = self.lock();
        let all = collected.denials.iter();

        all.filter(|(_, (_, at))| at.elapsed() < CAUSE_LIFETIME)
            .map(|(key, (policies, _))| (key.clone(), policies.clone()))
            .collect()
    }

    /// Records the limits for which an east-west gateway has refused connections.
    pub fn add_reached_limits(&self, limits: impl Iterator<Item = String>) {
        let known = &mut self.lock().reached_limits;
        known.retain(|_, at| at.elapsed() < CAUSE_LIFETIME);

        for limit in limits {
            let has_room = known.len() < MAX_IMPORTS || known.contains_key(&limit);
            if has_room && known.insert(limit, Instant::now()).is_none() {
                self.failures_changed.notify_one();
            }
        }
    }

    /// The limits that east-west gateways have reached recently.
    pub fn reached_limits(&self) -> Vec<String> {
        let collected = self.lock();
        let all = collected.reached_limits.iter();

        all.filter(|(_, at)| at.elapsed() < CAUSE_LIFETIME)
            .map(|(limit, _)| limit.clone())
            .collect()
    }

    /// Forgets earlier failures, because the east-west gateways of `cluster` are reachable again.
    pub fn recovered(&self, cluster: &ClusterId) {
        self.lock()
            .failing
            .retain(|(_, target), _| target.as_ref().is_some_and(|target| target != cluster));
    }

    /// Waits until the failures change. For one waiting task.
    pub async fn failures_changed(&self) {
        self.failures_changed.notified().await;
    }

    fn lock(&self) -> MutexGuard<'_, Collected> {
        self.collected
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl Collected {
    /// Returns whether the state of the import has changed. Only new traffic ends a failure.
    fn track(
        &mut self,
        import: ImportKey,
        stats: &TrafficStats,
        failure: Option<TrafficFailure>,
    ) -> bool {
        let Some(failure) = failure else {
            return stats.calls() > 0 && self.failing.remove(&import).is_some();
        };

        let now = Instant::now();
        let since = self.failing.get(&import).map_or(now, |before| before.since);
        let before = self.failing.insert(
            import,
            Failing {
                failure,
                since,
                last: now,
            },
        );

        before.is_none_or(|before| before.failure != failure)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use federation_model::testing::{self, edge};
    use federation_model::traffic::MAX_EDGES;
    use tokio::time::timeout;

    use super::*;

    #[test]
    fn reporter_with_too_many_edges_displaces_no_other() {
        let collector = TrafficCollector::default();

        for (client, hosts) in [("demo/a", MAX_EDGES + 1), ("demo/b", 1)] {
            let edges = (0..hosts).map(|host| {
                (
                    edge(client, &host.to_string(), "").into(),
                    TrafficStats::default(),
                )
            });

            let report = TrafficReport {
                edges: edges.collect(),
                ..TrafficReport::default()
            };
            collector.add_from(edge(client, "", "").source, &report);
        }

        let sum = collector.take();
        assert_eq!((sum.edges.len(), sum.is_truncated), (MAX_EDGES, true));
        assert!(sum.edges.contains_key(&edge("demo/b", "0", "")));
        assert_eq!(collector.take(), TrafficReport::default());
    }

    #[tokio::test(start_paused = true)]
    async fn change_between_success_and_failure_is_announced_once() {
        let collector = TrafficCollector::default();
        let key = (testing::parse::<ServiceId>("demo/a"), None);

        for (failed_connections, expected) in [(0, false), (1, true), (1, false), (0, true)] {
            let stats = TrafficStats {
                connections: 1,
                failed_connections,
                ..TrafficStats::default()
            };

            collector.add(&testing::measured_imports([(key.clone(), stats)]));
            let announced = timeout(Duration::from_millis(1), collector.failures_changed())
                .await
                .is_ok();
            assert_eq!(announced, expected);
        }

        assert_eq!(collector.take().imports[&key].connections, 4);
        assert!(collector.take().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn target_fails_until_it_accepts_a_connection() {
        let collector = TrafficCollector::default();
        let service = testing::parse::<ServiceId>("demo/a");
        let west = testing::parse::<ClusterId>("west");

        let report = |connections, failed_attempts| {
            let stats = TrafficStats {
                connections,
                failed_attempts,
                ..TrafficStats::default()
            };

            collector.add(&testing::measured_imports([(
                (service.clone(), Some(west.clone())),
                stats,
            )]));

            collector
                .failing_targets()
                .into_values()
                .collect::<Vec<_>>()
        };

        assert_eq!(report(3, 0), [0_u64; 0]);
        assert_eq!(report(0, 1), [0]);

        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!(report(0, 1), [2_000]);
        assert_eq!(report(1, 0), [0_u64; 0]);

        let errors = TrafficStats {
            requests: 9,
            failed_requests: 9,
            ..TrafficStats::default()
        };

        collector.add(&testing::measured_imports([(
            (service.clone(), Some(west.clone())),
            errors,
        )]));
        assert_eq!(
            collector.failing_targets(),
            [].into(),
            "requests that fail have reached the target"
        );

        report(0, 1);
        collector.recovered(&west);
        assert_eq!(collector.failing_targets(), [].into());

        report(0, 1);
        tokio::time::advance(FAILURE_LIFETIME).await;
        assert_eq!(collector.failing_targets(), [].into(), "no calls since");
    }
}
