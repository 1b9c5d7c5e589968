//! Limits for connections from other clusters, for each service port, each calling cluster and each relayed cluster. So a single service
//! or cluster cannot use up the gateway.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use agent_data_plane::ServicePortId;
use east_west_gateway_route::RefusalReason;
use federation_model::ClusterId;

use crate::config::Limits;

/// The limits with their use.
#[derive(Debug)]
pub struct Admission {
    services: Limit<ServicePortId>,
    clusters: Limit<ClusterId>,
    relayed: Limit<ClusterId>,
}

/// An admitted connection. It counts until this is dropped.
#[derive(Debug)]
pub struct Admitted {
    _service: Option<Counted>,
    _cluster: Option<Counted>,
}

impl Admission {
    /// Nothing is in use.
    pub fn new(limits: &Limits) -> Self {
        Self {
            services: Limit::new(
                limits.service_connections,
                limits.service_connections_per_second,
            ),
            clusters: Limit::new(
                limits.cluster_connections,
                limits.cluster_connections_per_second,
            ),
            relayed: Limit::new(
                Some(limits.relay_connections),
                Some(limits.relay_connections_per_second),
            ),
        }
    }

    /// Admits a connection to a service port. The calling cluster is unknown if its TLS is not terminated.
    ///
    /// # Errors
    /// If a limit is reached.
    pub fn admit(
        &self,
        service: &ServicePortId,
        cluster: Option<&ClusterId>,
    ) -> Result<Admitted, RefusalReason> {
        let now = Instant::now();
        // First the cluster, so that one cluster cannot use up the allowance of a service with refused connections.
        let _cluster = match cluster {
            Some(cluster) => self
                .clusters
                .enter(cluster, now)
                .map_err(|_full| RefusalReason::ClusterLimit)?,
            None => None,
        };
        let _service = self
            .services
            .enter(service, now)
            .map_err(|_full| RefusalReason::ServiceLimit)?;
        Ok(Admitted { _service, _cluster })
    }

    /// Admits a connection that this cluster relays to `cluster`.
    ///
    /// # Errors
    /// If a limit is reached.
    pub fn admit_relayed(&self, cluster: &ClusterId) -> Result<Admitted, RefusalReason> {
        let _cluster = self
            .relayed
            .enter(cluster, Instant::now())
            .map_err(|_full| RefusalReason::RelayLimit)?;
        Ok(Admitted {
            _service: None,
            _cluster,
        })
    }
}

/// A limit that is reached.
#[derive(Debug, PartialEq, Eq)]
struct Full;

#[derive(Debug)]
struct Limit<K> {
    open: Option<usize>,
    per_second: Option<u32>,
    /// Entries remain. There are only those of exported services and of members.
    used: Mutex<HashMap<K, Arc<Mutex<Usage>>>>,
}

#[derive(Debug)]
struct Usage {
    open: usize,
    /// How many connections may be opened now. Grows with time, up to the number for one second.
    allowance: f64,
    updated: Instant,
}

impl<K: Hash + Eq + Clone> Limit<K> {
    fn new(open: Option<usize>, per_second: Option<u32>) -> Self {
        Self {
            open,
            per_second,
            used: Mutex::default(),
        }
    }

    /// `None` without a limit.
    fn enter(&self, key: &K, now: Instant) -> Result<Option<Counted>, Full> {
        if self.open.is_none() && self.per_second.is_none() {
            return Ok(None);
        }
        let full = f64::from(self.per_second.unwrap_or_default());
        let shared = {
            let mut used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
            let unused = || {
                Arc::new(Mutex::new(Usage {
                    open: 0,
                    allowance: full,
                    updated: now,
                }))
            };
            Arc::clone(used.entry(key.clone()).or_insert_with(unused))
        };
        let mut usage = shared.lock().unwrap_or_else(PoisonError::into_inner);
        let passed = now.saturating_duration_since(usage.updated).as_secs_f64();
        usage.allowance = (usage.allowance + passed * full).min(full);
        usage.updated = now;
        let is_full = self.open.is_some_and(|open| usage.open >= open);
        if is_full || (self.per_second.is_some() && usage.allowance < 1.0) {
            return Err(Full);
        }
        usage.open += 1;
        usage.allowance -= 1.0;
        drop(usage);
        Ok(Some(Counted(shared)))
    }
}

/// Counts a connection until it is dropped.
#[derive(Debug)]
struct Counted(Arc<Mutex<Usage>>);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).open -= 1;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn open_connections_are_limited_for_each_key() {
        let (limit, now) = (Limit::new(Some(2), None), Instant::now());
        let (first, _second) = (
            limit.enter(&"a", now).unwrap(),
            limit.enter(&"a", now).unwrap(),
        );
        assert_eq!(limit.enter(&"a", now).unwrap_err(), Full);
        assert!(limit.enter(&"b", now).is_ok());
        drop(first);
        assert!(limit.enter(&"a", now).is_ok());
        assert!(Limit::new(None, None).enter(&"a", now).unwrap().is_none());
    }

    #[test]
    fn new_connections_are_limited_by_time() {
        let (limit, start) = (Limit::new(None, Some(10)), Instant::now());
        let admitted = |at: u64| {
            let at = start + Duration::from_millis(at);
            std::iter::from_fn(|| limit.enter(&"a", at).ok()).count()
        };
        assert_eq!([0, 0, 250, 300, 10_000].map(admitted), [10, 0, 2, 1, 10]);
    }
}
