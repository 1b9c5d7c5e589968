//! The state of a link at one time.

use federation_health::measurements::LinkSample;
use federation_model::traffic::Latencies;
use federation_model::{Link, UnixMillis};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(crate) struct Sample {
    /// In seconds since 1970.
    seconds: u32,
    /// Since the start of the gateways.
    pub(crate) probes: u32,
    pub(crate) lost: u32,
    /// The 50th, 90th and 99th percentile. Zero: not measured.
    pub(crate) round_trip_micros: [u32; 3],
    /// The 50th, 95th and 99th percentile of the calls since the sample before, as buckets of
    /// [`Latencies`]. Zero: no calls.
    calls: [u8; 3],
    pub(crate) is_reachable: bool,
    pub(super) is_slow: bool,
    pub(super) is_relayed: bool,
    pub(super) is_lossy: bool,
}

/// The fields without names, and the states as bits. The files have 400,000 samples.
#[derive(Serialize, Deserialize)]
struct Stored(u32, u32, u32, [u32; 3], [u8; 3], u8);

impl Sample {
    pub(super) fn new(measured: &LinkSample, link: Option<&Link>, now: UnixMillis) -> Self {
        let narrow = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
        Self {
            seconds: narrow(now.0 / 1_000),
            probes: narrow(measured.probes),
            lost: narrow(measured.lost),
            round_trip_micros: measured.round_trip_micros.unwrap_or_default(),
            calls: [0; 3],
            is_reachable: measured.reachable,
            is_slow: false,
            is_relayed: link.is_some_and(|link| !link.relays.is_empty()),
            is_lossy: link.is_some_and(|link| link.is_lossy),
        }
    }

    pub(crate) fn at(&self) -> UnixMillis {
        UnixMillis(u64::from(self.seconds) * 1_000)
    }

    /// The median round trip, if the link worked.
    pub(super) fn median_micros(&self) -> Option<u32> {
        let [median, ..] = self.round_trip_micros;
        if self.is_reachable && median > 0 {
            Some(median)
        } else {
            None
        }
    }

    /// The 50th, 95th and 99th percentile of the calls since the sample before.
    pub(crate) fn call_micros(&self) -> Option<[u32; 3]> {
        (self.calls != [0; 3]).then(|| self.calls.map(Latencies::middle))
    }

    pub(super) fn set_calls(&mut self, calls: &Latencies) {
        self.calls = calls
            .percentiles()
            .unwrap_or_default()
            .map(Latencies::bucket);
    }

    /// Whether the link is in another state.
    pub(super) fn differs(&self, other: &Self) -> bool {
        self.states() != other.states()
    }

    fn states(&self) -> u8 {
        u8::from(self.is_reachable)
            | u8::from(self.is_slow) << 1
            | u8::from(self.is_relayed) << 2
            | u8::from(self.is_lossy) << 3
    }
}

impl From<Sample> for Stored {
    fn from(it: Sample) -> Self {
        Self(
            it.seconds,
            it.probes,
            it.lost,
            it.round_trip_micros,
            it.calls,
            it.states(),
        )
    }
}

impl From<Stored> for Sample {
    fn from(Stored(seconds, probes, lost, round_trip_micros, calls, states): Stored) -> Self {
        Self {
            seconds,
            probes,
            lost,
            round_trip_micros,
            calls,
            is_reachable: states & 1 != 0,
            is_slow: states & 2 != 0,
            is_relayed: states & 4 != 0,
            is_lossy: states & 8 != 0,
        }
    }
}
