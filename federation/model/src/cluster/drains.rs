//! The drains in the record of a cluster. Their values follow from the time, so agents continue
//! them without the servers.

use std::collections::BTreeMap;

use super::Cluster;
use crate::drain::{Drain, DrainScope, Traffic};
use crate::ids::{ServiceId, UnixMillis};

impl Cluster {
    /// Sets its drains, and the traffic that they leave at `now`.
    pub fn follow_drains(&mut self, mut drains: BTreeMap<DrainScope, Drain>, now: UnixMillis) {
        drains.retain(|_, drain| {
            *drain = drain.current(now);
            drain.is_active(now)
        });

        self.traffic = Traffic::ALL;
        self.partial_traffic.clear();
        self.closing.clear();

        for (scope, drain) in &drains {
            if *scope == DrainScope::Cluster {
                self.traffic = drain.traffic(now);
            } else {
                self.partial_traffic
                    .insert(scope.clone(), drain.traffic(now));
            }
            if drain.closes_at().is_some_and(|at| at <= now) {
                self.closing.insert(scope.clone());
            }
        }
        self.drains = drains;
    }

    /// Its drains. Servers of release 0.3 send only the present values, which then stay constant.
    pub fn scheduled_drains(&self) -> BTreeMap<DrainScope, Drain> {
        let mut drains = self.drains.clone();
        for scope in std::iter::once(&DrainScope::Cluster).chain(self.partial_traffic.keys()) {
            let mut constant = Drain::constant(self.traffic_in(scope));
            if self.closing.contains(scope) {
                constant.options.close_after_ms = Some(0);
            }
            if constant.to != Traffic::ALL {
                drains.entry(scope.clone()).or_insert(constant);
            }
        }
        drains
    }

    /// Whether a drain keeps all traffic from its export of `service`, even if no other exporter
    /// remains.
    pub fn is_fenced(&self, service: &ServiceId) -> bool {
        [DrainScope::Cluster, DrainScope::Service(service.clone())]
            .iter()
            .any(|scope| {
                let is_last_resort = self
                    .drains
                    .get(scope)
                    .is_some_and(|it| it.options.is_last_resort);
                self.traffic_in(scope) == Traffic::NONE && !is_last_resort
            })
    }
}
