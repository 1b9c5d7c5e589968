//! Throughput and TCP retransmissions between clusters.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::ids::ClusterId;
use crate::traffic::TrafficStats;

/// The time that reported [`LinkCounters`] cover, in seconds.
pub const WINDOW_SECONDS: u64 = 60;

/// What the east-west gateways of one cluster count on their TCP connections with another cluster,
/// inbound and outbound.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct LinkCounters {
    /// Bytes to the other cluster.
    pub sent_bytes: u64,
    /// Bytes from the other cluster.
    pub received_bytes: u64,
    /// TCP segments to the other cluster.
    pub sent_segments: u64,
    /// Segments that TCP sent again.
    pub retransmitted_segments: u64,
}

impl LinkCounters {
    /// The sum of both.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            sent_bytes: self.sent_bytes.saturating_add(other.sent_bytes),
            received_bytes: self.received_bytes.saturating_add(other.received_bytes),
            sent_segments: self.sent_segments.saturating_add(other.sent_segments),
            retransmitted_segments: self
                .retransmitted_segments
                .saturating_add(other.retransmitted_segments),
        }
    }

    /// The increase since `earlier`; `None` if a counter was reset.
    pub fn since(self, earlier: Self) -> Option<Self> {
        Some(Self {
            sent_bytes: self.sent_bytes.checked_sub(earlier.sent_bytes)?,
            received_bytes: self.received_bytes.checked_sub(earlier.received_bytes)?,
            sent_segments: self.sent_segments.checked_sub(earlier.sent_segments)?,
            retransmitted_segments: self
                .retransmitted_segments
                .checked_sub(earlier.retransmitted_segments)?,
        })
    }

    /// Retransmitted segments per million sent segments; `None` without segments.
    pub fn retransmitted_ppm(self) -> Option<u32> {
        let retransmitted = u128::from(self.retransmitted_segments.min(self.sent_segments));
        u32::try_from((retransmitted * 1_000_000).checked_div(self.sent_segments.into())?).ok()
    }
}

/// The data that flows from one cluster to another: the requests of its clients, and the responses
/// of its services.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Flow {
    /// Bytes per second, as the gateways of either cluster count them.
    at_gateways: u64,
    /// Bytes per second, as the proxies of the clients count them.
    at_clients: u64,
    /// Retransmitted segments per million that the gateways sent; `None` if they report no
    /// segments.
    pub retransmitted_ppm: Option<u32>,
}

impl Flow {
    /// A lower bound of the throughput. Gateways cannot attribute TLS that they relay to a sidecar,
    /// and clients count neither UDP nor the target cluster of an Envoy's TCP connections. The two
    /// counts overlap, so their sum would be too high.
    pub fn bytes_per_second(&self) -> u64 {
        self.at_gateways.max(self.at_clients)
    }
}

/// The flows between all clusters, by sender and receiver.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Flows(pub BTreeMap<(ClusterId, ClusterId), Flow>);

impl Flows {
    /// Adds what the gateways of `cluster` counted within [`WINDOW_SECONDS`].
    pub fn add_link(&mut self, cluster: &ClusterId, peer: &ClusterId, counters: LinkCounters) {
        if counters == LinkCounters::default() {
            return;
        }

        for (from, to, bytes) in [
            (cluster, peer, counters.sent_bytes),
            (peer, cluster, counters.received_bytes),
        ] {
            let flow = self.entry(from, to);
            flow.at_gateways = flow.at_gateways.max(bytes.div_ceil(WINDOW_SECONDS));
        }

        self.entry(cluster, peer).retransmitted_ppm = counters.retransmitted_ppm();
    }

    /// Adds the calls from `caller` to one service in `target` within an interval.
    pub fn add_calls(
        &mut self,
        caller: &ClusterId,
        target: &ClusterId,
        calls: &TrafficStats,
        interval_ms: u32,
    ) {
        if caller == target || !calls.has_calls() {
            return;
        }

        for (from, to, bytes) in [
            (caller, target, calls.bytes_sent),
            (target, caller, calls.bytes_received),
        ] {
            let per_second = bytes
                .saturating_mul(1_000)
                .div_ceil(interval_ms.max(1).into());
            let flow = self.entry(from, to);
            flow.at_clients = flow.at_clients.saturating_add(per_second);
        }
    }

    fn entry(&mut self, from: &ClusterId, to: &ClusterId) -> &mut Flow {
        self.0.entry((from.clone(), to.clone())).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::parse;

    #[test]
    fn flow_counts_bytes_once_that_several_proxies_report() {
        let east = parse("east");
        let west = parse("west");
        let mut flows = Flows::default();
        let figures = |flows: &Flows| {
            Vec::from_iter(
                flows
                    .0
                    .values()
                    .map(|it| (it.bytes_per_second(), it.retransmitted_ppm)),
            )
        };
        flows.add_link(&west, &east, LinkCounters::default());
        assert_eq!(figures(&flows), [], "an idle link is no flow");

        let counters = LinkCounters {
            sent_bytes: 600,
            received_bytes: 6_000,
            sent_segments: 200,
            retransmitted_segments: 6,
        };
        flows.add_link(&east, &west, counters);
        flows.add_link(
            &west,
            &east,
            LinkCounters {
                received_bytes: 600,
                ..LinkCounters::default()
            },
        );
        let calls = TrafficStats {
            bytes_sent: 8,
            bytes_received: 90,
            ..TrafficStats::default()
        };
        flows.add_calls(&east, &west, &calls, 1_000);
        flows.add_calls(&east, &east, &calls, 1_000);
        assert_eq!(figures(&flows), [(10, Some(30_000)), (100, None)]);

        // Between sidecars.
        flows.add_calls(&east, &west, &calls, 1_000);
        assert_eq!(figures(&flows), [(16, Some(30_000)), (180, None)]);
    }
}
