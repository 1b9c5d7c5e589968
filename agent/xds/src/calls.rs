//! Collects the calls that the gateways and Envoys of the cluster report.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use federation_model::calls::CallStats;
use federation_model::health::Cause;
use federation_model::measurements::MAX_CALLS;
use federation_model::{ClusterId, ServiceId};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::edges::EdgeCollector;

/// How long the last failed calls count if no further calls are made.
const FAILURE_LIFETIME: Duration = Duration::from_secs(60);

/// Calls by service and target cluster; without a target if none was reachable or it is unknown.
pub type Calls = BTreeMap<(ServiceId, Option<ClusterId>), CallStats>;

/// The calls since they were last taken. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct CallCollector(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    collected: Mutex<Collected>,
    edges: EdgeCollector,
    failures_changed: Notify,
}

#[derive(Debug, Default)]
struct Collected {
    calls: Calls,
    /// Services and targets whose last reported calls failed. Without a target: all calls together.
    failing: BTreeMap<(ServiceId, Option<ClusterId>), Failing>,
}

#[derive(Debug)]
struct Failing {
    failure: (Cause, bool),
    since: Instant,
    /// The last failed call.
    last: Instant,
}

impl CallCollector {
    /// Adds the calls of one gateway or Envoy. Calls beyond [`MAX_CALLS`] different keys are dropped.
    pub fn add(&self, reported: Calls) {
        let mut judged = Calls::new();
        let mut collected = self.0.collected.lock().unwrap_or_else(PoisonError::into_inner);
        let Collected { calls, failing } = &mut *collected;
        for (key, stats) in reported {
            judged.entry((key.0.clone(), None)).or_default().add(&stats);
            if key.1.is_some() {
                judged.insert(key.clone(), stats.clone());
            }
            if calls.len() < MAX_CALLS || calls.contains_key(&key) {
                calls.entry(key).or_default().add(&stats);
            }
        }
        let (now, mut changed) = (Instant::now(), false);
        failing.retain(|_, before| now.duration_since(before.last) < FAILURE_LIFETIME);
        for (key, stats) in judged {
            let failure = match key.1 {
                None => stats.failure(),
                Some(_) => stats.is_refused().then_some((Cause::ConnectionsFail, true)),
            };
            if let Some(failure) = failure {
                let since = failing.get(&key).map_or(now, |before| before.since);
                let before = failing.insert(key, Failing { failure, since, last: now });
                changed |= before.is_none_or(|before| before.failure != failure);
            } else if stats.connections > 0 || stats.requests > 0 {
                changed |= failing.remove(&key).is_some();
            }
        }
        if changed {
            self.0.failures_changed.notify_one();
        }
    }

    /// The targets that have accepted no connection, and for how long, in milliseconds.
    pub fn failing_targets(&self) -> BTreeMap<(ServiceId, ClusterId), u64> {
        let collected = self.0.collected.lock().unwrap_or_else(PoisonError::into_inner);
        let target = |((service, target), failing): (&(ServiceId, Option<ClusterId>), &Failing)| {
            let millis = u64::try_from(failing.since.elapsed().as_millis()).unwrap_or(u64::MAX);
            let is_current = failing.last.elapsed() < FAILURE_LIFETIME;
            Some(((service.clone(), target.clone().filter(|_| is_current)?), millis))
        };
        collected.failing.iter().filter_map(target).take(MAX_CALLS).collect()
    }

    /// Forgets earlier failures, because the east-west gateways of `cluster` are reachable again.
    pub fn recovered(&self, cluster: &ClusterId) {
        let mut collected = self.0.collected.lock().unwrap_or_else(PoisonError::into_inner);
        collected.failing.retain(|(_, target), _| target.as_ref().is_some_and(|target| target != cluster));
    }

    /// The traffic by workload.
    pub fn edges(&self) -> &EdgeCollector {
        &self.0.edges
    }

    /// Removes and returns all calls.
    pub fn take(&self) -> Calls {
        std::mem::take(&mut self.0.collected.lock().unwrap_or_else(PoisonError::into_inner).calls)
    }

    /// Waits until the failures of calls change. For one waiting task.
    pub async fn failures_changed(&self) {
        self.0.failures_changed.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn change_between_success_and_failure_is_announced_once() {
        let collector = CallCollector::default();
        let key = (testing::parse::<ServiceId>("demo/a"), None);
        for (failed_connections, expected) in [(0, false), (1, true), (1, false), (0, true)] {
            let stats = CallStats { connections: 1, failed_connections, ..CallStats::default() };
            collector.add([(key.clone(), stats)].into());
            let announced = timeout(Duration::from_millis(1), collector.failures_changed()).await.is_ok();
            assert_eq!(announced, expected);
        }
        assert_eq!(collector.take()[&key].connections, 4);
        assert!(collector.take().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn target_fails_until_it_accepts_a_connection() {
        let collector = CallCollector::default();
        let (service, west) = (testing::parse::<ServiceId>("demo/a"), testing::parse::<ClusterId>("west"));
        let report = |connections, failed_attempts| {
            let stats = CallStats { connections, failed_attempts, ..CallStats::default() };
            collector.add([((service.clone(), Some(west.clone())), stats)].into());
            collector.failing_targets().into_values().collect::<Vec<_>>()
        };
        assert_eq!(report(3, 0), [0_u64; 0]);
        assert_eq!(report(0, 1), [0]);
        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!(report(0, 1), [2_000]);
        assert_eq!(report(1, 0), [0_u64; 0]);
        let errors = CallStats { requests: 9, failed_requests: 9, ..CallStats::default() };
        collector.add([((service.clone(), Some(west.clone())), errors)].into());
        assert_eq!(collector.failing_targets(), [].into(), "requests that fail have reached the target");
        report(0, 1);
        collector.recovered(&west);
        assert_eq!(collector.failing_targets(), [].into());
        report(0, 1);
        tokio::time::advance(FAILURE_LIFETIME).await;
        assert_eq!(collector.failing_targets(), [].into(), "no calls since");
    }
}
