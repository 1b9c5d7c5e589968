//! Limits the open streams of each cluster.

use std::sync::Arc;

use federation_kit::keyed_semaphore::KeyedSemaphore;
use federation_model::ClusterId;
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::OwnedSemaphorePermit;

use super::{LimitExceeded, Quota};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum StreamKind {
    Publish,
    Watch,
    Report,
    Count,
}

/// Counts the open streams of each cluster and kind.
#[derive(Debug, Clone)]
pub struct StreamLimiter {
    /// Maximum per cluster and kind.
    limit: usize,
    open: Arc<KeyedSemaphore<(ClusterId, StreamKind)>>,
}

/// One open stream, counted until it is dropped.
#[derive(Debug)]
pub struct StreamSlot {
    _permit: OwnedSemaphorePermit,
    gauge: Option<Gauge>,
}

impl StreamLimiter {
    /// Allows `limit` streams per cluster and kind.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        Self {
            limit,
            open: Arc::new(KeyedSemaphore::new(limit)),
        }
    }

    /// Opens one more stream. `gauge` counts the streams of all clusters.
    ///
    /// # Errors
    /// If the cluster has `limit` streams of this kind.
    pub fn open(
        &self,
        cluster: &ClusterId,
        kind: StreamKind,
        gauge: Option<&Gauge>,
    ) -> Result<StreamSlot, LimitExceeded> {
        let permits = self.open.get((cluster.clone(), kind));
        let Ok(permit) = permits.try_acquire_owned() else {
            return Err(LimitExceeded::of(Quota::Streams, self.limit, self.limit));
        };

        let gauge = gauge.cloned();
        if let Some(gauge) = &gauge {
            gauge.inc();
        }

        Ok(StreamSlot {
            _permit: permit,
            gauge,
        })
    }
}

impl Drop for StreamSlot {
    fn drop(&mut self) {
        if let Some(gauge) = &self.gauge {
            gauge.dec();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_applies_per_cluster_and_kind() {
        let streams = StreamLimiter::new(3);
        let gauge = Gauge::default();
        let east = "east".parse().unwrap();
        let west = "west".parse().unwrap();

        let mut held: Vec<StreamSlot> = Vec::new();
        while let Ok(slot) = streams.open(&east, StreamKind::Watch, Some(&gauge)) {
            held.push(slot);
        }

        assert_eq!((held.len(), gauge.get()), (3, 3));

        let exceeded = streams.open(&east, StreamKind::Watch, None).unwrap_err();
        assert_eq!(exceeded, LimitExceeded::of(Quota::Streams, 3, 3));
        assert!(streams.open(&east, StreamKind::Report, None).is_ok());
        assert!(streams.open(&west, StreamKind::Watch, None).is_ok());

        held.pop();
        assert!(streams.open(&east, StreamKind::Watch, None).is_ok());

        drop(held);
        assert!(streams.open.is_idle());
        assert_eq!(gauge.get(), 0);
    }
}
