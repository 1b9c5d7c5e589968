//! The measured round trips to the other servers, from which all timeouts between servers follow.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_kit::long_link::MAX_ROUND_TRIP;
use federation_model::ServerId;

/// Measurements kept for each server.
const SAMPLES: usize = 5;

/// The round trips from this server.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips(Mutex<BTreeMap<ServerId, Link>>);

#[derive(Debug, Default)]
struct Link {
    /// Newest first.
    samples: VecDeque<Duration>,
    /// Whether a call has timed out since the last measurement.
    timed_out: bool,
}

impl Link {
    fn shortest(&self) -> Option<Duration> {
        self.samples.iter().min().copied()
    }

    /// Follows a jump of the delay at once. A single measurement has a bound, because it may
    /// include retransmissions.
    fn estimate(&self) -> Option<Duration> {
        self.shortest().max(
            self.samples
                .front()
                .map(|newest| MAX_ROUND_TRIP.min(*newest)),
        )
    }
}

impl RoundTrips {
    pub(super) fn record(&self, server: ServerId, round_trip: Duration) {
        let mut links = self.links();
        let link = links.entry(server).or_default();
        link.samples.push_front(round_trip);
        link.samples.truncate(SAMPLES);
        link.timed_out = false;
    }

    pub(super) fn record_timeout(&self, server: ServerId) {
        self.links().entry(server).or_default().timed_out = true;
    }

    /// Forgets former members.
    pub(crate) fn retain(&self, is_member: impl Fn(ServerId) -> bool) {
        self.links().retain(|server, _| is_member(*server));
    }

    /// The round trips for operators: without retransmissions and handshakes.
    pub(super) fn shortest(&self) -> BTreeMap<ServerId, Duration> {
        self.links()
            .iter()
            .filter_map(|(server, link)| Some((*server, link.shortest()?)))
            .collect()
    }

    /// The round trip for the timeout of a call. After a timeout the link counts as long, because
    /// its delay may have jumped.
    pub(super) fn for_call(&self, server: ServerId) -> Duration {
        let links = self.links();
        let Some(link) = links.get(&server) else {
            return MAX_ROUND_TRIP;
        };

        let estimate = link.estimate().unwrap_or(MAX_ROUND_TRIP);
        if link.timed_out {
            estimate.max(MAX_ROUND_TRIP)
        } else {
            estimate
        }
    }

    /// The last known round trip to `server`, or else the longest one.
    pub(crate) fn estimate(&self, server: ServerId) -> Duration {
        let known = self.links().get(&server).and_then(Link::estimate);
        known.unwrap_or_else(|| self.longest())
    }

    /// The round trip to the most distant server; zero without a measurement.
    pub(crate) fn longest(&self) -> Duration {
        self.links()
            .values()
            .filter_map(Link::estimate)
            .max()
            .unwrap_or_default()
    }

    fn links(&self) -> MutexGuard<'_, BTreeMap<ServerId, Link>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVER: ServerId = ServerId(2);
    const NEAR: Duration = Duration::from_millis(1);

    #[test]
    fn timeout_extends_calls_but_not_elections() {
        let round_trips = RoundTrips::default();
        round_trips.record(SERVER, NEAR);
        round_trips.record_timeout(SERVER);
        assert_eq!(
            (round_trips.for_call(SERVER), round_trips.estimate(SERVER)),
            (MAX_ROUND_TRIP, NEAR)
        );

        round_trips.record(SERVER, NEAR);
        assert_eq!(round_trips.for_call(SERVER), NEAR);
    }

    #[test]
    fn estimate_exceeds_the_supported_round_trip_only_if_all_samples_do() {
        let round_trips = RoundTrips::default();
        round_trips.record(SERVER, NEAR);
        for _ in 1..SAMPLES {
            round_trips.record(SERVER, MAX_ROUND_TRIP * 2);
            assert_eq!(round_trips.estimate(SERVER), MAX_ROUND_TRIP);
        }
        round_trips.record(SERVER, MAX_ROUND_TRIP * 2);
        assert_eq!(round_trips.estimate(SERVER), MAX_ROUND_TRIP * 2);
    }
}
