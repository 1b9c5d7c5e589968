//! Limits for connections from other clusters, for each service port, each calling cluster and each
//! relayed cluster. So a single service or cluster cannot use up the gateway.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use agent_data_plane::ServicePortId;
use east_west_gateway_route::RefusalReason;
use federation_kit::token_bucket::TokenBucket;
use federation_model::ClusterId;

use crate::config::Limits;
use crate::unverified::Source;

/// The limits with their use.
#[derive(Debug)]
pub struct Admission {
    services: Limit<ServicePortId>,
    clusters: Limit<ClusterId>,
    /// The limits of services again, so that clients that the gateway cannot verify take nothing
    /// from the others.
    passthrough: Limit<ServicePortId>,
    relayed: Limit<(Source, ClusterId)>,
    relayed_hellos: Limit<(Source, ClusterId)>,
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
            passthrough: Limit::new(
                limits.service_connections,
                limits.service_connections_per_second,
            ),
            relayed: Limit::new(Some(limits.relay_connections), None),
            relayed_hellos: Limit::new(None, Some(limits.relay_connections_per_second)),
        }
    }

    /// Admits a connection of a verified client to a service port.
    ///
    /// # Errors
    /// If a limit is reached.
    pub fn admit(
        &self,
        service: &ServicePortId,
        cluster: Option<&ClusterId>,
    ) -> Result<Admitted, RefusalReason> {
        let now = Instant::now();

        // First the cluster, so that one cluster cannot use up the allowance of a service with
        // refused connections.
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

    /// Fails if [`Self::admit_passthrough`] would fail now.
    pub(crate) fn check_passthrough(&self, service: &ServicePortId) -> Result<(), RefusalReason> {
        self.passthrough
            .check(service, Instant::now())
            .map_err(|_full| RefusalReason::ServiceLimit)
    }

    /// Admits a connection whose TLS an endpoint terminates.
    pub(crate) fn admit_passthrough(
        &self,
        service: &ServicePortId,
    ) -> Result<Admitted, RefusalReason> {
        let _service = self
            .passthrough
            .enter(service, Instant::now())
            .map_err(|_full| RefusalReason::ServiceLimit)?;
        Ok(Admitted {
            _service,
            _cluster: None,
        })
    }

    /// Counts a ClientHello for `cluster`. Also fails if [`Self::admit_relayed`] would fail now.
    pub(crate) fn begin_relayed(
        &self,
        source: Source,
        cluster: &ClusterId,
    ) -> Result<(), RefusalReason> {
        let key = (source, cluster.clone());
        let now = Instant::now();
        self.relayed
            .check(&key, now)
            .map_err(|_full| RefusalReason::RelayLimit)?;

        self.relayed_hellos
            .enter(&key, now)
            .map(drop)
            .map_err(|_full| RefusalReason::RelayLimit)
    }

    /// Admits a relayed connection that `cluster` has accepted.
    pub(crate) fn admit_relayed(
        &self,
        source: Source,
        cluster: &ClusterId,
    ) -> Result<Admitted, RefusalReason> {
        let key = (source, cluster.clone());
        let _cluster = self
            .relayed
            .enter(&key, Instant::now())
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
    used: Mutex<HashMap<K, Arc<Mutex<Usage>>>>,
}

#[derive(Debug)]
struct Usage {
    open: usize,
    /// Has the new connections of one second. `None` without a rate limit.
    bucket: Option<TokenBucket>,
    created: Instant,
}

impl Usage {
    fn new(per_second: Option<u32>, now: Instant) -> Self {
        Self {
            open: 0,
            bucket: per_second.map(|rate| TokenBucket::new(rate, rate.into())),
            created: now,
        }
    }

    fn check(&self, max_open: Option<usize>, now: Instant) -> Result<(), Full> {
        if max_open.is_some_and(|max| self.open >= max) {
            return Err(Full);
        }
        match &self.bucket {
            Some(bucket) => bucket.check(self.age(now), 1).map_err(|_wait| Full),
            None => Ok(()),
        }
    }

    fn add_connection(&mut self, now: Instant) {
        self.open += 1;
        let age = self.age(now);
        if let Some(bucket) = &mut self.bucket {
            bucket.charge(age, 1);
        }
    }

    fn is_refilled(&self, now: Instant) -> bool {
        self.bucket
            .is_none_or(|bucket| bucket.is_full(self.age(now)))
    }

    fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.created)
    }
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

        let shared = self.usage(key, now);
        let mut usage = lock(&shared);
        usage.check(self.open, now)?;
        usage.add_connection(now);
        drop(usage);
        Ok(Some(Counted(shared)))
    }

    fn check(&self, key: &K, now: Instant) -> Result<(), Full> {
        lock(&self.used)
            .get(key)
            .map_or(Ok(()), |usage| lock(usage).check(self.open, now))
    }

    /// Finds or adds the usage of `key`. Forgets the unused keys before the map grows.
    fn usage(&self, key: &K, now: Instant) -> Arc<Mutex<Usage>> {
        let mut used = lock(&self.used);
        if used.len() == used.capacity() {
            used.retain(|_, usage| Arc::strong_count(usage) > 1 || !lock(usage).is_refilled(now));
            // Capacity for as many keys again, so that sweeps are rare.
            let kept = used.len();
            used.reserve(kept);
        }

        let usage = used
            .entry(key.clone())
            .or_insert_with(|| Arc::new(Mutex::new(Usage::new(self.per_second, now))));
        Arc::clone(usage)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Counts a connection until it is dropped.
#[derive(Debug)]
struct Counted(Arc<Mutex<Usage>>);

impl Drop for Counted {
    fn drop(&mut self) {
        lock(&self.0).open -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_connections_are_limited_for_each_key() {
        let limit = Limit::new(Some(2), None);
        let now = Instant::now();
        let first = limit.enter(&"a", now).unwrap();
        let _second = limit.enter(&"a", now).unwrap();
        assert_eq!(limit.enter(&"a", now).unwrap_err(), Full);
        assert!(limit.enter(&"b", now).is_ok());

        drop(first);
        assert!(limit.enter(&"a", now).is_ok());
        assert!(Limit::new(None, None).enter(&"a", now).unwrap().is_none());
    }

    #[test]
    fn unused_keys_are_forgotten() {
        let limit = Limit::new(Some(1), Some(1));
        let start = Instant::now();
        let _open = limit.enter(&0, start).unwrap();
        for key in 1..1_000 {
            limit.enter(&key, start + Duration::from_secs(key)).unwrap();
        }

        assert!(lock(&limit.used).len() < 20);
        assert_eq!(
            limit.check(&0, start + Duration::from_secs(1_000)),
            Err(Full)
        );
    }

    #[test]
    fn new_connections_are_limited_by_time() {
        let limit = Limit::new(None, Some(10));
        let start = Instant::now();
        let admitted = |at: u64| {
            let at = start + Duration::from_millis(at);
            std::iter::from_fn(|| limit.enter(&"a", at).ok()).count()
        };
        assert_eq!([0, 0, 250, 300, 10_000].map(admitted), [10, 0, 2, 1, 10]);
    }
}
