//! An average that follows a real change at once, and ignores the noise of random arrivals.
//!
//! With Poisson arrivals at 79/s, an average over 10 s exceeds 85/s for 2 % of the time, and a test
//! with 3 standard deviations finds a change every few minutes. Either would spill traffic that
//! fits, so the window is longer and the test is stricter.

use std::collections::VecDeque;

use federation_model::Rate;

use super::SAMPLE_INTERVAL;
use super::proxy_rates::RateSample;

/// The samples of 30 s.
const WINDOW: usize = 120;
/// The newer samples replace the older ones if their means differ by this many standard deviations,
/// and by [`MIN_CHANGE`].
const SIGNIFICANCE: f64 = 4.0;
const MIN_CHANGE: f64 = 0.1;
/// A decrease must last for 2 s, because a delay of the reports looks like one.
const MIN_DECREASE_SAMPLES: usize = 8;
/// The first report after a change covers it only in part. So for 4 s, the window grows at half the
/// speed.
const SETTLING_SAMPLES: usize = 16;
/// Smaller changes of the mean are not published, because each one can change the configuration of
/// all proxies.
const MIN_PUBLISHED_PERCENT: u64 = 4;

#[derive(Debug)]
pub(super) struct RateAverage {
    /// The newest one first. Never empty.
    samples: VecDeque<Rate>,
    settling: usize,
    published: Rate,
}

/// An idle service.
impl Default for RateAverage {
    fn default() -> Self {
        Self {
            samples: vec![Rate::ZERO; WINDOW].into(),
            settling: 0,
            published: Rate::ZERO,
        }
    }
}

impl RateAverage {
    /// Adds a sample, and returns the published average.
    pub(super) fn add(&mut self, sample: RateSample) -> Rate {
        self.settling = self.settling.saturating_sub(1);
        if self.samples.len() == WINDOW || self.settling % 2 == 1 {
            self.samples.pop_back();
        }

        self.samples.push_front(sample.rate);
        if let Some(newer) = self.find_change(sample.covered_seconds()) {
            self.samples.truncate(newer);
            self.settling = SETTLING_SAMPLES;
        }

        let mean =
            self.samples.iter().map(|rate| rate.millis()).sum::<u64>() / self.samples.len() as u64;
        if mean.abs_diff(self.published.millis()) * 100
            > self.published.millis() * MIN_PUBLISHED_PERCENT
        {
            self.published = Rate::from_millis(mean);
        }

        self.published
    }

    /// The number of samples since the most significant change, if there is any.
    fn find_change(&self, covered_seconds: f64) -> Option<usize> {
        // Samples repeat the last reports, so the first sample is already as exact as the time that
        // these reports cover.
        let seconds =
            |samples: usize| (samples as f64 * SAMPLE_INTERVAL.as_secs_f64()).max(covered_seconds);
        let total: f64 = self.samples.iter().map(|rate| rate.as_f64()).sum();
        let mut newer_sum = 0.0;
        let mut strongest = SIGNIFICANCE;
        let mut change = None;

        for (newer, rate) in (1..self.samples.len()).zip(&self.samples) {
            newer_sum += rate.as_f64();
            let older = self.samples.len() - newer;
            let after = newer_sum / newer as f64;
            let before = (total - newer_sum).max(0.0) / older as f64;
            let difference = (after - before).abs();
            if difference <= before * MIN_CHANGE || (after < before && newer < MIN_DECREASE_SAMPLES)
            {
                continue;
            }

            let deviations =
                difference / (after.max(before) / seconds(newer) + before / seconds(older)).sqrt();
            if deviations > strongest {
                strongest = deviations;
                change = Some(newer);
            }
        }

        change
    }
}
