//! Statistics of the calls of local clients, by service and target cluster. The agent collects them.

use std::collections::HashMap;
use std::sync::Arc;

use east_west_gateway_data_path::calls::{CallKey, CallTable};
use federation_model::calls::CallStats;
use federation_model::edge::{Edge, Edges, Protocol, WorkloadId};
use federation_model::{ClusterId, ServiceId};
use tokio::time::Instant;

pub use east_west_gateway_data_path::calls::RecordedCall;

/// The protocol for the service graph; `None` if the calls are no edge of this gateway.
type EdgeProtocol = Option<Protocol>;

/// Calls since the last report. Its size is limited by the imported services and their targets.
#[derive(Debug, Default)]
pub struct CallRecorder(CallTable<(CallKey, EdgeProtocol)>);

impl CallRecorder {
    /// Records a connection for which no target was reachable.
    pub fn failed(&self, service: &ServiceId, protocol: Protocol) {
        self.0.failed(((service.clone(), None), Some(protocol)));
    }

    /// Records that the endpoints in `cluster` did not accept a connection, so that another target is tried.
    pub fn attempt_failed(&self, service: &ServiceId, cluster: &ClusterId) {
        self.0.attempt_failed(((service.clone(), Some(cluster.clone())), None));
    }

    /// Records a connection to `cluster`, over which `sent` bytes of the client were already sent.
    pub fn connected(
        &self,
        service: &ServiceId,
        cluster: &ClusterId,
        edge: EdgeProtocol,
        accepted_at: Instant,
        sent: usize,
    ) -> Arc<RecordedCall> {
        self.0.connected(((service.clone(), Some(cluster.clone())), edge), accepted_at, sent).into()
    }

    /// Removes and returns the calls since the last time, and their edges from the `local` cluster.
    pub fn take(&self, local: Option<&ClusterId>) -> (HashMap<CallKey, CallStats>, Edges) {
        let (mut calls, mut edges) = (HashMap::<_, CallStats>::new(), Edges::new());
        for ((key, protocol), stats) in self.0.take() {
            calls.entry(key.clone()).or_default().add(&stats);
            let edge = |protocol| Edge::to_import(WorkloadId::unknown(local.cloned()), &key, protocol);
            edges.extend(protocol.map(|protocol| (edge(protocol).into(), stats)));
        }
        (calls, edges)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use federation_model::testing;

    use super::*;
    use crate::relay::Direction;

    #[tokio::test(start_paused = true)]
    async fn latency_is_the_time_until_the_first_response() {
        let (calls, service, west) =
            (CallRecorder::default(), testing::parse("demo/a"), testing::parse("west"));
        let call = calls.connected(&service, &west, None, Instant::now(), 0);
        tokio::time::advance(Duration::from_secs(5)).await;
        call.moved(Direction::ToServer, 10);
        tokio::time::advance(Duration::from_millis(80)).await;
        call.moved(Direction::ToClient, 20);
        calls.failed(&service, Protocol::Tcp);
        let (stats, edges) = calls.take(None);
        assert_eq!(
            edges.values().map(CallStats::failed_calls).collect::<Vec<_>>(),
            [1],
            "the server reports the other one"
        );
        let west = &stats[&(service.clone(), Some(west))];
        assert_eq!((west.connections, west.bytes_sent, west.bytes_received), (1, 10, 20));
        assert!(west.latencies.percentile(99).unwrap().abs_diff(80_000) < 6_000, "{west:?}");
        let failed = &stats[&(service, None)];
        assert_eq!((failed.connections, failed.failed_connections), (1, 1));
        // Later traffic of the open connection is part of the next report.
        call.moved(Direction::ToClient, 5);
        assert_eq!(calls.take(None).0.values().map(|stats| stats.bytes_received).collect::<Vec<_>>(), [5]);
        drop(call);
        assert!(calls.take(None).0.is_empty());
    }
}
