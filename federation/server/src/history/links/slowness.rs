//! Decides whether the network or the services are slow, for one direction of a link.
//!
//! The baseline is the median of the last day, without the times at which the link was slow. So a
//! link that stays slow for a day has a new baseline.

use std::collections::VecDeque;

use federation_health::SlowLink;
use federation_health::measurements::LinkSample;
use federation_health::slow_link::is_slow;
use federation_model::link::ROUND_TRIP_WINDOW;
use federation_model::{ClusterId, UnixMillis};
use serde::Serialize;

use super::Sample;
use crate::history::{DAY_MILLIS, MINUTE_MILLIS};

/// A link is a problem when reports have shown it as slow for this long, in milliseconds.
const CONFIRMATION_MILLIS: u64 = 8_000;
/// A verdict ends after this time without a report.
const LIFETIME_MILLIS: u64 = 20_000;
/// Slow services exceed twice their baseline by this time and by a round trip.
const SERVICE_MARGIN_MICROS: u32 = 50_000;

#[derive(Debug, Default)]
pub(super) struct Slowness {
    baseline: Option<Baseline>,
    median_micros: u32,
    exceeded_since: Option<UnixMillis>,
    recovered_at: Option<UnixMillis>,
    reported_at: UnixMillis,
    service: Option<SlowService>,
}

#[derive(Debug, Clone, Copy)]
struct Baseline {
    micros: u32,
    /// A relayed path has a baseline of its own.
    is_relayed: bool,
}

/// The median latency of the calls over a link, without its round trip.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) struct SlowService {
    pub(crate) micros: u32,
    pub(crate) baseline_micros: u32,
}

impl Slowness {
    /// A link that was slow just before a restart stays slow until the next report.
    pub(super) fn restore(samples: &VecDeque<Sample>, now: UnixMillis) -> Self {
        let mut slowness = Self::default();
        slowness.update_baselines(samples);

        if let Some(last) = samples.back()
            && now.since(last.at()) <= 2 * MINUTE_MILLIS
        {
            let slow = samples.iter().rev().take_while(|sample| sample.is_slow);
            slowness.exceeded_since = slow.last().map(Sample::at);
            slowness.median_micros = last.median_micros().unwrap_or_default();
            slowness.reported_at = now;
        }
        slowness
    }

    /// Records a report. Returns whether its round trips exceed the baseline.
    pub(super) fn judge(
        &mut self,
        measured: &LinkSample,
        is_relayed: bool,
        now: UnixMillis,
    ) -> bool {
        let was_slow = self.exceeded_since.is_some();
        let exceeds = match (self.baseline, measured.min_micros) {
            (Some(baseline), Some(min))
                if measured.reachable && baseline.is_relayed == is_relayed =>
            {
                is_slow(min, baseline.micros, was_slow)
            }
            _ => false,
        };

        if exceeds {
            self.exceeded_since.get_or_insert(now);
        } else if was_slow {
            self.exceeded_since = None;
            // Only a fast round trip says something about the other direction.
            self.recovered_at =
                (measured.reachable && measured.min_micros.is_some()).then_some(now);
        }

        self.median_micros = measured.round_trip_micros.map_or(0, |[median, ..]| median);
        self.reported_at = now;
        exceeds
    }

    pub(super) fn update_baselines(&mut self, samples: &VecDeque<Sample>) {
        let Some(last) = samples.back() else { return };
        let of_day = samples.iter().rev();
        let of_day = of_day.take_while(|it| last.at().since(it.at()) < DAY_MILLIS);
        let usual = of_day.filter(|it| !it.is_slow && it.is_relayed == last.is_relayed);

        let round_trips = usual.clone().filter_map(Sample::median_micros);
        self.baseline = median(round_trips).map(|micros| Baseline {
            micros,
            is_relayed: last.is_relayed,
        });

        let service_baseline = median(usual.filter_map(service_micros));
        self.service = service_baseline.and_then(|baseline| find_slow_service(samples, baseline));
    }

    pub(super) fn baseline_micros(&self) -> Option<u32> {
        self.baseline.map(|baseline| baseline.micros)
    }

    /// An idle direction notices a repair later, so the recovery of `reverse` counts for both.
    pub(super) fn slow_link(
        &self,
        [from, to]: [&ClusterId; 2],
        reverse: Option<&Self>,
        now: UnixMillis,
    ) -> Option<SlowLink> {
        let since = self.exceeded_since?;
        let is_repaired =
            reverse.is_some_and(|it| it.exceeded_since.is_none() && it.recovered_at > Some(since));
        let is_confirmed = self.reported_at.since(since) >= CONFIRMATION_MILLIS;
        if is_repaired || !is_confirmed || now.since(self.reported_at) > LIFETIME_MILLIS {
            return None;
        }

        // The shortest round trip rises only when the whole window is slow.
        let window_ms = ROUND_TRIP_WINDOW.as_secs() * 1_000;
        Some(SlowLink {
            clusters: [from.min(to).clone(), from.max(to).clone()],
            round_trip_micros: self.median_micros,
            baseline_micros: self.baseline?.micros,
            since: UnixMillis(since.0.saturating_sub(window_ms)),
        })
    }

    pub(super) fn slow_service(&self, now: UnixMillis) -> Option<SlowService> {
        if self.exceeded_since.is_some() || now.since(self.reported_at) > LIFETIME_MILLIS {
            return None;
        }
        self.service
    }
}

/// The calls of the last two samples must be slow. The link must have been well since the sample
/// before them, because their calls began then.
fn find_slow_service(samples: &VecDeque<Sample>, baseline_micros: u32) -> Option<SlowService> {
    let last_three = || samples.iter().rev().take(3);
    if last_three().any(|sample| sample.is_slow || sample.is_lossy || !sample.is_reachable) {
        return None;
    }

    let round_trip = last_three().filter_map(Sample::median_micros).max()?;
    let limit = baseline_micros
        .saturating_mul(2)
        .saturating_add(round_trip)
        .saturating_add(SERVICE_MARGIN_MICROS);

    let mut latest = last_three().map(service_micros);
    let micros = latest.next()??;
    let before = latest.next()??;
    if micros.min(before) <= limit {
        return None;
    }

    Some(SlowService {
        micros,
        baseline_micros,
    })
}

fn service_micros(sample: &Sample) -> Option<u32> {
    let [calls, ..] = sample.call_micros()?;
    Some(calls.saturating_sub(sample.median_micros()?))
}

/// Of two middle values, the lower one.
fn median(values: impl Iterator<Item = u32>) -> Option<u32> {
    let mut values: Vec<u32> = values.collect();
    let middle = values.len().checked_sub(1)? / 2;
    Some(*values.select_nth_unstable(middle).1)
}
