//! The measured links between clusters within the last day. Kept in memory only.

use std::collections::{BTreeMap, VecDeque};

use federation_health::measurements::{LinkSample, Measurements};
use federation_model::traffic::Latencies;
use federation_model::{ClusterId, UnixMillis};

use super::{DAY_MILLIS, push_exact};

/// Maximum number of stored samples of all links together.
const MAX_TOTAL: usize = 200_000;
/// Minimum time between two samples of a link, in milliseconds.
const MIN_INTERVAL_MILLIS: u64 = 15_000;

/// Source and target cluster of a link.
pub(crate) type ClusterPair = (ClusterId, ClusterId);

/// The samples of each link.
#[derive(Debug, Default)]
pub(crate) struct LinkHistory(BTreeMap<ClusterPair, Samples>);

#[derive(Debug, Default)]
struct Samples {
    /// Oldest first.
    stored: VecDeque<StoredSample>,
    /// Of the calls since the last one.
    latencies: Latencies,
}

/// A sample with its time, and the 50th, 95th and 99th percentile of the calls since the one
/// before.
pub(crate) type HistorySample = (UnixMillis, LinkSample, Option<[u32; 3]>);

/// A compact [`LinkSample`]. The round trips are buckets of [`Latencies`], which are exact to 6 %;
/// zero: not measured.
#[derive(Debug)]
struct StoredSample {
    /// In seconds since 1970.
    at: u32,
    probes: u32,
    lost: u32,
    round_trip: [u8; 3],
    calls: [u8; 3],
    reachable: bool,
}

impl StoredSample {
    fn new(sample: &LinkSample, calls: &Latencies, now: UnixMillis) -> Self {
        let [probes, lost] =
            [sample.probes, sample.lost].map(|count| u32::try_from(count).unwrap_or(u32::MAX));

        Self {
            at: u32::try_from(now.0 / 1_000).unwrap_or(u32::MAX),
            probes,
            lost,
            round_trip: sample
                .round_trip_micros
                .unwrap_or_default()
                .map(Latencies::bucket),
            calls: calls
                .percentiles()
                .unwrap_or_default()
                .map(Latencies::bucket),
            reachable: sample.reachable,
        }
    }

    fn at(&self) -> UnixMillis {
        UnixMillis(u64::from(self.at) * 1_000)
    }

    fn sample(&self) -> HistorySample {
        let micros = |buckets: [u8; 3]| (buckets != [0; 3]).then(|| buckets.map(Latencies::middle));
        let link = LinkSample {
            reachable: self.reachable,
            round_trip_micros: micros(self.round_trip),
            probes: self.probes.into(),
            lost: self.lost.into(),
            ..LinkSample::default()
        };
        (self.at(), link, micros(self.calls))
    }
}

impl LinkHistory {
    /// Records the links of one report. With many links, fewer samples of each are kept; the start
    /// and the end of an outage always are.
    pub(crate) fn add(&mut self, from: &ClusterId, measurements: &Measurements, now: UnixMillis) {
        let interval = self.interval();
        for ((_, to), calls) in &measurements.traffic.imports {
            if let Some(samples) = to
                .as_ref()
                .and_then(|to| self.0.get_mut(&(from.clone(), to.clone())))
            {
                samples.latencies.add(&calls.latencies);
            }
        }

        // The agent still has the last probes of a stopped gateway.
        if measurements.gateways_stopped() {
            return;
        }

        for (to, sample) in &measurements.links {
            let Samples {
                stored: samples,
                latencies,
            } = self.0.entry((from.clone(), to.clone())).or_default();
            let is_due = samples.back().is_none_or(|last| {
                last.reachable != sample.reachable || now.since(last.at()) >= interval
            });

            if is_due {
                push_exact(
                    samples,
                    StoredSample::new(sample, &std::mem::take(latencies), now),
                );
            }

            while samples
                .front()
                .is_some_and(|oldest| now.since(oldest.at()) > DAY_MILLIS)
            {
                samples.pop_front();
            }
        }
    }

    /// Forgets the links without a sample of the last day, such as those of removed clusters.
    pub(super) fn expire(&mut self, now: UnixMillis) {
        let is_recent = |sample: &StoredSample| now.since(sample.at()) <= DAY_MILLIS;
        self.0
            .retain(|_, link| link.stored.back().is_some_and(is_recent));
    }

    /// The time between two samples of a link, in milliseconds.
    pub(crate) fn interval(&self) -> u64 {
        let per_link = MAX_TOTAL / self.0.len().max(1);
        MIN_INTERVAL_MILLIS.max(DAY_MILLIS / u64::try_from(per_link.max(1)).unwrap_or(u64::MAX))
    }

    /// The samples of one link.
    pub(crate) fn of(&self, pair: &ClusterPair) -> Vec<HistorySample> {
        self.0
            .get(pair)
            .into_iter()
            .flat_map(|samples| &samples.stored)
            .map(StoredSample::sample)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing;

    use super::*;

    #[test]
    fn outages_are_recorded_at_once_and_the_rest_at_intervals() {
        let mut history = LinkHistory::default();
        let east = testing::parse("east");
        let pair = (testing::parse("east"), testing::parse("west"));

        let mut add = |seconds: u64, reachable| {
            let sample = LinkSample {
                reachable,
                ..LinkSample::default()
            };

            let links = [(testing::parse("west"), sample)].into();
            let measurements = Measurements {
                links,
                ..Measurements::default()
            };
            history.add(&east, &measurements, UnixMillis(seconds * 1_000));

            history
                .of(&pair)
                .iter()
                .map(|(at, ..)| at.0 / 1_000)
                .collect::<Vec<_>>()
        };

        assert_eq!(add(0, true), [0]);
        assert_eq!(add(5, true), [0]);
        assert_eq!(add(15, true), [0, 15]);
        assert_eq!(add(17, false), [0, 15, 17]);
        assert_eq!(add(90_000, true), [90_000]);
    }

    #[test]
    fn link_of_a_removed_cluster_is_forgotten_after_a_day() {
        let measurements = Measurements {
            links: [("ci".parse().unwrap(), LinkSample::default())].into(),
            ..Measurements::default()
        };
        let mut history = LinkHistory::default();
        history.add(&"east".parse().unwrap(), &measurements, UnixMillis(0));

        history.expire(UnixMillis(DAY_MILLIS));
        assert_eq!(history.0.len(), 1);
        history.expire(UnixMillis(DAY_MILLIS + 1));
        assert!(history.0.is_empty());
    }
}
