//! Records the pings on the connection of one probe, and decides when the next one is urgent.

use std::time::{Duration, Instant};

use east_west_gateway_data_path::link::Loss;
use east_west_gateway_route::pace::Pace;

use super::RemoteGateway;
use super::link::ProbeResult;
use super::round_trips::MIN_SAMPLES;
use super::schedule::record_link;
use crate::proxy_state::ProxyState;

/// A round trip has changed if it differs by a tenth, and by this time.
const MIN_CHANGE: Duration = Duration::from_millis(2);

#[derive(Debug)]
pub(super) struct PingRecorder<'a> {
    proxy: &'a ProxyState,
    peer: &'a RemoteGateway,
    pace: Pace,
    /// When a ping last counted as a probe.
    counted_at: Instant,
    /// The shortest round trip since then.
    fastest: Duration,
    change: Option<Change>,
}

/// Consecutive pings that differ from the median before them.
#[derive(Debug, Clone, Copy)]
struct Change {
    median: Duration,
    pings: usize,
}

impl<'a> PingRecorder<'a> {
    pub(super) fn new(proxy: &'a ProxyState, peer: &'a RemoteGateway, pace: Pace) -> Self {
        Self {
            proxy,
            peer,
            pace,
            counted_at: Instant::now(),
            fastest: Duration::MAX,
            change: None,
        }
    }

    /// Returns whether the next ping should follow at once.
    pub(super) fn record(&mut self, round_trip: Duration, loss: Loss) -> bool {
        if self.pace.is_rare() {
            self.follow_change(round_trip);
        }

        let links = &self.proxy.links;
        links.record_ping(self.peer, round_trip, loss.is_lasting);
        if !self.pace.is_fast() {
            self.count_as_probe(round_trip);
        }

        loss.is_in_doubt || self.change.is_some()
    }

    /// A change ends when a ping is as before, or when its pings have replaced all samples.
    fn follow_change(&mut self, round_trip: Duration) {
        let change = self.change.take().or_else(|| {
            let median = self.proxy.links.median(self.peer)?;
            Some(Change { median, pings: 0 })
        });

        if let Some(Change { median, pings }) = change
            && round_trip.abs_diff(median) > MIN_CHANGE.max(median / 10)
            && pings + 1 < MIN_SAMPLES
        {
            self.change = Some(Change {
                median,
                pings: pings + 1,
            });
        }
    }

    /// Handshakes are rare, so the fastest ping of each probe interval counts as a probe.
    fn count_as_probe(&mut self, round_trip: Duration) {
        self.fastest = self.fastest.min(round_trip);
        if self.counted_at.elapsed() < Duration::from_secs(self.proxy.limits.probe_seconds) {
            return;
        }

        let result = ProbeResult {
            connected: None,
            round_trip: std::mem::replace(&mut self.fastest, Duration::MAX),
        };
        record_link(self.proxy, self.peer, Ok(result));
        self.counted_at = Instant::now();
    }
}
