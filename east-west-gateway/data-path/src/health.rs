//! Ejects targets that fail (passive health checks), so that clients do not wait for the agent to
//! update the configuration.
//!
//! Only targets with recent failures are stored, and their number is limited. Without failures, a
//! connection only reads one atomic counter.

use std::collections::HashMap;
use std::iter;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_data_plane::{ServicePortId, Target, Via};
use east_west_gateway_route::health::{FailedTarget, Failure, Outage, TargetHealth};
use federation_model::ClusterId;
use tokio::time::Instant;

/// Maximum number of stored targets. A further one replaces the one that failed first.
const MAX_TARGETS: usize = 4_096;

/// An address, with the cluster that claims it. Any cluster can register any address, and must not
/// get it ejected for the others.
#[derive(Debug, Clone, Copy)]
pub struct TargetAddress<'a> {
    /// `None` for a local endpoint.
    pub cluster: Option<&'a ClusterId>,
    pub address: SocketAddr,
}

impl From<SocketAddr> for TargetAddress<'_> {
    fn from(address: SocketAddr) -> Self {
        Self {
            cluster: None,
            address,
        }
    }
}

impl<'a> From<&'a Target> for TargetAddress<'a> {
    fn from(target: &'a Target) -> Self {
        // Only local endpoints get plaintext.
        let cluster = if target.via == Via::Plain {
            None
        } else {
            Some(&target.cluster)
        };

        Self {
            cluster,
            address: target.address,
        }
    }
}

/// A target whose health is tracked.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct HealthKey {
    cluster: Option<ClusterId>,
    /// Address of the target.
    pub address: SocketAddr,
    /// The only service port that fails there; `None` for all. A gateway may reach one service and
    /// not another.
    pub port: Option<ServicePortId>,
}

impl HealthKey {
    /// The target for one service port, or for all.
    pub fn new<'a>(port: Option<&ServicePortId>, target: impl Into<TargetAddress<'a>>) -> Self {
        let TargetAddress { cluster, address } = target.into();
        Self {
            cluster: cluster.cloned(),
            address,
            port: port.cloned(),
        }
    }

    /// The target for all service ports.
    pub fn all_ports<'a>(target: impl Into<TargetAddress<'a>>) -> Self {
        Self::new(None, target)
    }
}

/// Health of the targets.
#[derive(Debug)]
pub struct HealthTracker {
    start: Instant,
    failed_targets: Mutex<HashMap<HealthKey, FailedTarget>>,
    /// Number of stored targets, to skip the lock when there are none.
    count: AtomicUsize,
}

impl Default for HealthTracker {
    fn default() -> Self {
        Self {
            start: Instant::now(),
            failed_targets: Mutex::default(),
            count: AtomicUsize::new(0),
        }
    }
}

impl HealthTracker {
    /// Health of a target for a connection to `port`.
    pub fn status<'a>(
        &self,
        port: Option<&ServicePortId>,
        target: impl Into<TargetAddress<'a>>,
    ) -> TargetHealth {
        if self.count.load(Ordering::Relaxed) == 0 {
            return TargetHealth::Healthy;
        }

        let now = self.now();
        let failed_targets = self.lock();
        let status = |key| {
            failed_targets
                .get(&key)
                .map(|target: &FailedTarget| target.health(now))
        };

        keys(port, target.into())
            .filter_map(status)
            .max()
            .unwrap_or(TargetHealth::Healthy)
    }

    /// Whether a connection may use the target. After the back-off, one connection probes a failed
    /// target.
    pub fn may_dial<'a>(
        &self,
        port: Option<&ServicePortId>,
        target: impl Into<TargetAddress<'a>>,
    ) -> bool {
        if self.count.load(Ordering::Relaxed) == 0 {
            return true;
        }

        let now = self.now();
        let mut failed_targets = self.lock();
        keys(port, target.into()).all(|key| match failed_targets.get_mut(&key) {
            None => true,
            Some(target) => match target.health(now) {
                TargetHealth::Healthy | TargetHealth::LastResort => true,
                TargetHealth::RetryDue => {
                    target.begin_retry(now);
                    true
                }
                TargetHealth::Unresponsive => false,
            },
        })
    }

    /// Records a failure. Returns whether the target was healthy before.
    pub fn record_failure(&self, key: HealthKey, failure: Failure) -> bool {
        let now = self.now();

        let mut failed_targets = self.lock();
        let was_healthy = match failed_targets.get_mut(&key) {
            Some(target) => {
                let was_healthy = target.failure().is_none();
                target.record_failure(failure, now);
                was_healthy
            }
            None => {
                failed_targets.retain(|_, target| !target.is_outdated(now));
                if failed_targets.len() >= MAX_TARGETS {
                    let oldest = failed_targets
                        .iter()
                        .min_by_key(|(_, target)| target.failure().map(|(_, since)| since));
                    let oldest = oldest.map(|(key, _)| key.clone());
                    oldest.and_then(|key| failed_targets.remove(&key));
                }

                failed_targets.insert(key, FailedTarget::new(failure, now));
                true
            }
        };

        self.count.store(failed_targets.len(), Ordering::Relaxed);
        was_healthy
    }

    /// Records a success of a connection to `port`, or of a probe (`None`), which does not cover
    /// services.
    pub fn record_success<'a>(
        &self,
        port: Option<&ServicePortId>,
        target: impl Into<TargetAddress<'a>>,
    ) {
        if self.count.load(Ordering::Relaxed) == 0 {
            return;
        }

        let now = self.now();

        let mut failed_targets = self.lock();
        for key in keys(port, target.into()) {
            if let Some(target) = failed_targets.get_mut(&key) {
                target.record_success(now);
                if target.is_outdated(now) {
                    failed_targets.remove(&key);
                }
            }
        }

        self.count.store(failed_targets.len(), Ordering::Relaxed);
    }

    /// The ejected targets with the type of failure and the time since then.
    pub fn failing(&self) -> Vec<(HealthKey, Failure, Duration)> {
        let now = self.now();
        let failed_targets = self.lock();
        let failing = |(key, target): (&HealthKey, &FailedTarget)| {
            let (failure, since) = target.failure()?;
            Some((key.clone(), failure, now.saturating_sub(since)))
        };
        failed_targets.iter().filter_map(failing).collect()
    }

    /// The targets that have failed since their last success.
    pub fn outages(&self) -> HashMap<HealthKey, Outage> {
        let now = self.now();
        self.lock()
            .iter()
            .filter_map(|(key, target)| Some((key.clone(), target.outage(now)?)))
            .collect()
    }

    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<HealthKey, FailedTarget>> {
        self.failed_targets
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

fn keys(
    port: Option<&ServicePortId>,
    target: TargetAddress<'_>,
) -> impl Iterator<Item = HealthKey> {
    let service = port.map(|port| HealthKey::new(Some(port), target));
    iter::once(HealthKey::all_ports(target)).chain(service)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn port(number: u16) -> ServicePortId {
        format!("demo/echo:{number}").parse().unwrap()
    }

    fn at(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    #[tokio::test(start_paused = true)]
    async fn gateway_can_be_ejected_for_single_service() {
        let health = HealthTracker::default();
        let west = at(1);
        let service_key = HealthKey::new(Some(&port(80)), west);
        assert!(health.record_failure(service_key.clone(), Failure::Refused));
        assert!(
            !health.record_failure(service_key, Failure::Refused),
            "already ejected"
        );
        assert_eq!(
            health.status(Some(&port(80)), west),
            TargetHealth::LastResort
        );
        assert_eq!(health.status(Some(&port(81)), west), TargetHealth::Healthy);
        // A successful probe does not cover services.
        health.record_success(None, west);
        assert_eq!(
            health.status(Some(&port(80)), west),
            TargetHealth::LastResort
        );
        health.record_success(Some(&port(80)), west);
        assert_eq!(health.status(Some(&port(80)), west), TargetHealth::Healthy);

        health.record_failure(HealthKey::all_ports(west), Failure::NoResponse);
        assert!(
            health.may_dial(Some(&port(81)), west),
            "the target may only be busy"
        );
        tokio::time::advance(Duration::from_secs(3)).await;
        health.record_failure(HealthKey::all_ports(west), Failure::NoResponse);
        assert_eq!(
            health.status(Some(&port(81)), west),
            TargetHealth::Unresponsive
        );
        assert!(!health.may_dial(Some(&port(81)), west));
        tokio::time::advance(Duration::from_millis(500)).await;
        assert!(
            health.may_dial(Some(&port(81)), west),
            "the first connection probes the target"
        );
        assert!(
            !health.may_dial(Some(&port(80)), west),
            "only one connection probes the target"
        );
        assert_eq!(health.failing()[0].2, Duration::from_millis(3_500));
    }

    #[tokio::test(start_paused = true)]
    async fn false_address_of_one_cluster_is_not_ejected_for_its_owner() {
        let health = HealthTracker::default();
        let [liar, west] = ["liar", "west"].map(|id| id.parse().unwrap());
        let of = |cluster| TargetAddress {
            cluster,
            address: at(1),
        };
        health.record_failure(HealthKey::all_ports(of(Some(&liar))), Failure::Refused);

        let statuses =
            [Some(&liar), Some(&west), None].map(|cluster| health.status(None, of(cluster)));
        assert_eq!(
            statuses,
            [
                TargetHealth::LastResort,
                TargetHealth::Healthy,
                TargetHealth::Healthy
            ]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn number_of_stored_targets_is_limited() {
        let health = HealthTracker::default();
        for number in 1..=u16::try_from(MAX_TARGETS + 10).unwrap() {
            tokio::time::advance(Duration::from_millis(1)).await;
            health.record_failure(HealthKey::all_ports(at(number)), Failure::Refused);
        }

        assert_eq!(health.failing().len(), MAX_TARGETS);
        assert_eq!(
            health.status(Some(&port(80)), at(10)),
            TargetHealth::Healthy
        );
        assert_eq!(
            health.status(Some(&port(80)), at(11)),
            TargetHealth::RetryDue
        );
    }
}
