//! The measured links between clusters within the last week. After a day, fewer samples stay.

mod sample;
mod slowness;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use federation_health::SlowLink;
use federation_health::measurements::Measurements;
use federation_model::traffic::Latencies;
use federation_model::{ClusterId, UnixMillis};

pub(crate) use self::sample::Sample;
pub(crate) use self::slowness::SlowService;
use self::slowness::Slowness;
use super::{DAY_MILLIS, HOUR_MILLIS, QUARTER_MILLIS, WEEK_MILLIS, push_exact};

/// Maximum number of regular samples of all links within a day. The six days before have as many.
const MAX_PER_DAY: usize = 200_000;
/// Minimum time between two regular samples of a link, in milliseconds.
const MIN_INTERVAL_MILLIS: u64 = 15_000;
/// So many full hours keep all samples.
pub(super) const COARSE_AFTER_HOURS: u64 = 24;

/// Source and target cluster of a link.
pub(crate) type ClusterPair = (ClusterId, ClusterId);

/// Samples of several links, as a line of the journal.
pub(super) type Batch = Vec<(ClusterPair, Vec<Sample>)>;

#[derive(Debug, Default)]
pub(crate) struct LinkHistory(BTreeMap<ClusterPair, LinkRecord>);

#[derive(Debug, Default)]
struct LinkRecord {
    /// Oldest first.
    samples: VecDeque<Sample>,
    /// So many of the last ones are not on disk.
    unsaved: usize,
    /// Of the calls since the last one.
    latencies: Latencies,
    slowness: Slowness,
}

impl LinkHistory {
    pub(super) fn restore(stored: impl Iterator<Item = Batch>, now: UnixMillis) -> Self {
        let mut history = Self::default();
        for (pair, samples) in stored.flatten() {
            let known = &mut history.0.entry(pair).or_default().samples;
            for sample in samples {
                // A compacted hour can repeat a sample of the next file.
                if sample.at() <= now && known.back().is_none_or(|last| last.at() < sample.at()) {
                    known.push_back(sample);
                }
            }
        }

        for link in history.0.values_mut() {
            link.slowness = Slowness::restore(&link.samples, now);
        }
        history
    }

    /// Records the links of one report. With many links, fewer samples of each are kept; a change of
    /// a link's state always is.
    pub(crate) fn add(&mut self, from: &ClusterId, measurements: &Measurements, now: UnixMillis) {
        for ((_, to), calls) in &measurements.traffic.imports {
            if let Some(to) = to
                && let Some(link) = self.0.get_mut(&(from.clone(), to.clone()))
            {
                link.latencies.add(&calls.latencies);
            }
        }

        // The agent still has the last probes of a stopped gateway.
        if measurements.gateways_stopped() {
            return;
        }

        let interval = self.interval();
        for (to, measured) in &measurements.links {
            let link = self.0.entry((from.clone(), to.clone())).or_default();
            let mut sample = Sample::new(measured, measurements.inputs.links.get(to), now);
            sample.is_slow = link.slowness.judge(measured, sample.is_relayed, now);

            let is_due = link.samples.back().is_none_or(|last| {
                now.since(last.at()) >= interval
                    || (last.at() < sample.at() && last.differs(&sample))
            });
            if is_due {
                link.push(sample, interval);
            }
        }
    }

    /// The links that are slow in either direction.
    pub(crate) fn slow_links(&self, now: UnixMillis) -> Vec<SlowLink> {
        let mut slow: Vec<SlowLink> = Vec::new();
        for ((from, to), link) in &self.0 {
            let reverse = self.0.get(&(to.clone(), from.clone()));
            let reverse = reverse.map(|reverse| &reverse.slowness);
            slow.extend(link.slowness.slow_link([from, to], reverse, now));
        }

        slow.sort_by_key(|link| (link.clusters.clone(), link.since));
        slow.dedup_by_key(|link| link.clusters.clone());
        slow
    }

    /// The pairs whose calls take longer than usual, although their link is as usual.
    pub(crate) fn slow_services(
        &self,
        now: UnixMillis,
    ) -> impl Iterator<Item = (&ClusterPair, SlowService)> {
        let links = self.0.iter();
        links.filter_map(move |(pair, link)| Some((pair, link.slowness.slow_service(now)?)))
    }

    /// The usual round trip of a link, in microseconds.
    pub(crate) fn baseline_micros(&self, pair: &ClusterPair) -> Option<u32> {
        self.0.get(pair)?.slowness.baseline_micros()
    }

    /// The samples of one link, oldest first.
    pub(crate) fn of(&self, pair: &ClusterPair) -> Vec<Sample> {
        let link = self.0.get(pair);
        link.map(|it| it.samples.clone().into()).unwrap_or_default()
    }

    /// The time between two samples of a link within the last day, in milliseconds.
    pub(crate) fn interval(&self) -> u64 {
        let per_link = MAX_PER_DAY / self.0.len().max(1);
        MIN_INTERVAL_MILLIS.max(DAY_MILLIS / per_link.max(1) as u64)
    }

    /// The same for earlier samples.
    pub(crate) fn coarse_interval(&self) -> u64 {
        QUARTER_MILLIS.max(6 * self.interval())
    }

    pub(super) fn take_unsaved(&mut self) -> Batch {
        let links = self.0.iter_mut().filter(|(_, link)| link.unsaved > 0);
        let unsaved = links.map(|(pair, link)| {
            let saved = link.samples.len().saturating_sub(link.unsaved);
            link.unsaved = 0;
            (pair.clone(), link.samples.range(saved..).copied().collect())
        });
        unsaved.collect()
    }

    /// The samples of an hour since 1970.
    pub(super) fn of_hour(&self, hour: u64) -> Batch {
        let is_inside = |sample: &&Sample| sample.at().0 / HOUR_MILLIS == hour;
        let of_link = |(pair, link): (&ClusterPair, &LinkRecord)| {
            let samples: Vec<Sample> = link.samples.iter().filter(is_inside).copied().collect();
            (!samples.is_empty()).then(|| (pair.clone(), samples))
        };
        self.0.iter().filter_map(of_link).collect()
    }

    /// Thins out old samples, and forgets links without samples, such as those of removed clusters.
    pub(super) fn compact(&mut self, now: UnixMillis) {
        let step = self.coarse_interval();
        let first_fine_hour = (now.0 / HOUR_MILLIS).saturating_sub(COARSE_AFTER_HOURS);

        self.0.retain(|_, link| {
            let mut last: Option<Sample> = None;
            link.samples.retain(|sample| {
                let at = sample.at();
                let is_needed = at.0 / HOUR_MILLIS >= first_fine_hour
                    || last.is_none_or(|it| it.at().0 / step < at.0 / step || it.differs(sample));

                last = Some(*sample);
                is_needed && now.since(at) < WEEK_MILLIS
            });

            link.samples.shrink_to_fit();
            !link.samples.is_empty()
        });
    }
}

impl LinkRecord {
    fn push(&mut self, mut sample: Sample, interval: u64) {
        sample.set_calls(&std::mem::take(&mut self.latencies));

        // A link that changes its state all the time must not grow without a limit.
        if self.samples.len() as u64 > 16 + 3 * DAY_MILLIS / interval {
            self.samples.pop_front();
        }
        push_exact(&mut self.samples, sample);

        self.unsaved += 1;
        self.slowness.update_baselines(&self.samples);
    }
}
