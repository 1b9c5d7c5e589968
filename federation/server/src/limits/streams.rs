//! Limits the open streams of each cluster.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use federation_model::ClusterId;
use prometheus_client::metrics::gauge::Gauge;

use super::{LimitExceeded, Quota};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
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
    open: Arc<Mutex<BTreeMap<(ClusterId, StreamKind), usize>>>,
}

/// One open stream, counted until it is dropped.
#[derive(Debug)]
pub struct StreamSlot {
    key: (ClusterId, StreamKind),
    streams: StreamLimiter,
    gauge: Option<Gauge>,
}

impl StreamLimiter {
    /// Allows `limit` streams per cluster and kind.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        Self {
            limit,
            open: Arc::default(),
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
        let key = (cluster.clone(), kind);
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let count = open.entry(key.clone()).or_default();
        if *count >= self.limit {
            return Err(LimitExceeded::of(Quota::Streams, self.limit, *count));
        }

        *count += 1;
        drop(open);
        let gauge = gauge.cloned();
        if let Some(gauge) = &gauge {
            gauge.inc();
        }

        Ok(StreamSlot {
            key,
            streams: self.clone(),
            gauge,
        })
    }
}

impl Drop for StreamSlot {
    fn drop(&mut self) {
        if let Some(gauge) = &self.gauge {
            gauge.dec();
        }

        let mut open = self
            .streams
            .open
            .lock()
            .unwrap_or_else(PoisonError::into_inner);

        let left = open.get_mut(&self.key).map_or(0, |count| {
            *count = count.saturating_sub(1);
            *count
        });

        if left == 0 {
            open.remove(&self.key);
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
        assert_eq!((streams.open.lock().unwrap().len(), gauge.get()), (0, 0));
    }
}
