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

    /// Its drains. A view that release 0.3 has saved has only the present values, which then stay constant.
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

    /// Replaces the drains of the scopes in `replacements`, whether they are hidden or not. Of two
    /// replacements for one scope, the last applies.
    pub fn replace_drains(
        &mut self,
        replacements: impl IntoIterator<Item = (DrainScope, Drain)>,
        now: UnixMillis,
    ) {
        let mut drains = self.scheduled_drains();
        for (scope, drain) in replacements {
            let named = scope.revealed(drains.keys().filter_map(DrainScope::service));
            drains.remove(&scope.hidden());
            drains.insert(named, drain);
        }
        self.follow_drains(drains, now);
    }

    /// Hides the names of the drained services for which `is_secret` holds.
    pub fn hide_drains(&mut self, is_secret: impl Fn(&ServiceId) -> bool) {
        let scopes = self.partial_traffic.keys();
        let secret = scopes.filter(|scope| scope.service().is_some_and(&is_secret));

        for scope in Vec::from_iter(secret.cloned()) {
            if let Some(traffic) = self.partial_traffic.remove(&scope) {
                self.partial_traffic.insert(scope.hidden(), traffic);
            }
            if let Some(drain) = self.drains.remove(&scope) {
                self.drains.insert(scope.hidden(), drain);
            }
            if self.closing.remove(&scope) {
                self.closing.insert(scope.hidden());
            }
        }
    }

    /// Whether a drain keeps all traffic from its export of `service`, even if no other exporter
    /// remains.
    pub fn is_fenced(&self, service: &ServiceId) -> bool {
        [DrainScope::Cluster, DrainScope::Service(service.clone())]
            .iter()
            .any(|scope| {
                let is_last_resort =
                    find(&self.drains, scope).is_some_and(|it| it.options.is_last_resort);
                self.traffic_in(scope) == Traffic::NONE && !is_last_resort
            })
    }
}

/// The entry of `scope`. An export can reach an agent without the servers, and its drain is then
/// still hidden.
pub(super) fn find<'a, T>(
    by_scope: &'a BTreeMap<DrainScope, T>,
    scope: &DrainScope,
) -> Option<&'a T> {
    match by_scope.get(scope) {
        None if by_scope.keys().any(DrainScope::is_hidden) => by_scope.get(&scope.hidden()),
        found => found,
    }
}
