//! The present rate of calls from each cluster to each service, for predictions. Kept in memory
//! only.
//!
//! The average of a minute is too low for a load that has just begun. The average of a few reports
//! is imprecise, because an Envoy contributes only every 5 seconds. So the rate covers as much of
//! the last minute as the load has been steady.

use std::collections::BTreeMap;

use federation_model::traffic::{MAX_IMPORTS, TrafficReport};
use federation_model::{ClusterId, Rate, ServiceId, UnixMillis};

/// Reports that arrive within one period are added up.
const PERIOD_MILLIS: u64 = 4_000;
/// The current period and a minute before it.
const PERIODS: usize = 16;
/// A steady load has calls in every interval of this length.
const FLUSH_MILLIS: u64 = 5_000;
/// A changed load is measured over this time.
const RECENT_MILLIS: u64 = 3 * FLUSH_MILLIS;
/// Fewer calls do not show that the load has changed.
const MIN_CALLS: u64 = 20;

/// The calls of each reporting cluster.
#[derive(Debug, Default)]
pub(crate) struct DemandWindows(BTreeMap<ClusterId, Window>);

/// All arrays have the newest period first.
#[derive(Debug, Default)]
struct Window {
    /// The number of the newest period since 1970.
    newest: u64,
    interval_ms: [u32; PERIODS],
    calls: BTreeMap<ServiceId, [u32; PERIODS]>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Sample {
    interval_ms: u64,
    calls: u64,
}

impl DemandWindows {
    pub(super) fn add(&mut self, cluster: &ClusterId, report: &TrafficReport, now: UnixMillis) {
        let window = self.0.entry(cluster.clone()).or_default();
        window.advance(now);
        let add = |[newest, ..]: &mut [u32; PERIODS], amount: u32| {
            *newest = newest.saturating_add(amount)
        };
        add(&mut window.interval_ms, report.interval_ms);

        for ((service, _), stats) in report.imports.iter().filter(|(_, stats)| stats.calls() > 0) {
            if window.calls.len() < MAX_IMPORTS || window.calls.contains_key(service) {
                add(
                    window.calls.entry(service.clone()).or_default(),
                    stats.calls(),
                );
            }
        }
    }

    /// Forgets the clusters that no longer report.
    pub(super) fn expire(&mut self, now: UnixMillis) {
        self.0.retain(|_, window| window.age(now) < PERIODS);
    }

    /// The rate of a cluster's calls to one service, or to each service. Leaves out services
    /// without calls.
    pub(crate) fn rates(
        &self,
        cluster: &ClusterId,
        service: Option<&ServiceId>,
        now: UnixMillis,
    ) -> BTreeMap<ServiceId, Rate> {
        let Some(window) = self.0.get(cluster) else {
            return BTreeMap::new();
        };

        let rate = |(service, calls): (&ServiceId, &[u32; PERIODS])| {
            let periods = window
                .interval_ms
                .iter()
                .zip(calls)
                .take(PERIODS - window.age(now));

            let samples = periods.map(|(ms, calls)| Sample {
                interval_ms: (*ms).into(),
                calls: (*calls).into(),
            });
            let rate = present_rate(&Vec::from_iter(
                samples.filter(|sample| sample.interval_ms > 0),
            ));

            if rate > Rate::ZERO {
                Some((service.clone(), rate))
            } else {
                None
            }
        };

        match service {
            Some(service) => window
                .calls
                .get_key_value(service)
                .and_then(rate)
                .into_iter()
                .collect(),
            None => window.calls.iter().filter_map(rate).collect(),
        }
    }
}

impl Window {
    /// The number of periods since the newest one; at most [`PERIODS`].
    fn age(&self, now: UnixMillis) -> usize {
        let age = (now.0 / PERIOD_MILLIS).saturating_sub(self.newest);
        usize::try_from(age).map_or(PERIODS, |age| age.min(PERIODS))
    }

    fn advance(&mut self, now: UnixMillis) {
        let age = self.age(now);
        if age == 0 {
            return;
        }

        self.newest = now.0 / PERIOD_MILLIS;
        for periods in self.calls.values_mut().chain([&mut self.interval_ms]) {
            periods.rotate_right(age);
            periods.iter_mut().take(age).for_each(|amount| *amount = 0);
        }

        self.calls.retain(|_, periods| *periods != [0; PERIODS]);
    }
}

/// `samples` has the newest first.
fn present_rate(samples: &[Sample]) -> Rate {
    let steady = since_idle(samples).filter(|steady| {
        let all = sum(steady, u64::MAX);
        all.calls >= MIN_CALLS && all.interval_ms >= FLUSH_MILLIS
    });
    let steady = steady.unwrap_or(samples);
    let all = sum(steady, u64::MAX);
    let recent = sum(steady, RECENT_MILLIS);
    let expected = all.calls.saturating_mul(recent.interval_ms) / all.interval_ms.max(1);

    // One contribution of an Envoy more or less explains a difference of a third.
    let has_changed =
        recent.calls.max(expected) >= MIN_CALLS && recent.calls.abs_diff(expected) > expected / 3;
    let Sample { interval_ms, calls } = if has_changed { recent } else { all };
    Rate::of(calls, interval_ms)
}

/// The samples after the one in which the load began. `None` if there was no idle time.
fn since_idle(samples: &[Sample]) -> Option<&[Sample]> {
    let mut oldest_with_calls = 0;

    let mut idle_ms = 0;
    for (index, sample) in samples.iter().enumerate() {
        if sample.calls > 0 {
            oldest_with_calls = index;
            idle_ms = 0;
        } else {
            idle_ms += sample.interval_ms;
        }

        if idle_ms >= FLUSH_MILLIS {
            return samples.get(..oldest_with_calls);
        }
    }

    None
}

/// Adds up the newest samples until they cover `millis`.
fn sum(samples: &[Sample], millis: u64) -> Sample {
    let mut sum = Sample::default();
    for sample in samples {
        if sum.interval_ms < millis {
            sum = Sample {
                interval_ms: sum.interval_ms + sample.interval_ms,
                calls: sum.calls + sample.calls,
            };
        }
    }

    sum
}

#[cfg(test)]
mod tests {
    use federation_model::testing::{measured_imports, parse};
    use federation_model::traffic::TrafficStats;

    use super::*;

    /// The rate at `now` seconds. An Envoy counts `load(second)` calls and contributes every 5 s;
    /// the agent reports every 5.1 s.
    fn measure(load: impl Fn(u64) -> u32, now: u64) -> f64 {
        let mut windows = DemandWindows::default();
        let east = parse("east");
        let mut counted = 0;

        for at in (5_100..=now * 1_000).step_by(5_100) {
            let flushed = at / 5_000 * 5;
            let stats = TrafficStats {
                requests: (counted..flushed).map(&load).sum(),
                ..TrafficStats::default()
            };
            let report = measured_imports([((parse("demo/a"), None), stats)]);

            windows.add(
                &east,
                &TrafficReport {
                    interval_ms: 5_100,
                    ..report
                },
                UnixMillis(at),
            );
            counted = flushed;
        }

        windows
            .rates(&east, None, UnixMillis(now * 1_000))
            .into_values()
            .sum::<Rate>()
            .as_f64()
    }

    #[test]
    fn load_that_began_20_seconds_ago_is_measured_within_10_percent() {
        for start in 20..200 {
            let rate = measure(|second| if second < start { 0 } else { 100 }, start + 20);
            assert!(
                (90.0..=110.0).contains(&rate),
                "{rate} after a start at {start} s"
            );
        }
    }

    #[test]
    fn steady_load_is_measured_within_10_percent_also_when_a_report_has_two_contributions() {
        for now in 20..400 {
            let rate = measure(|_| 100, now);
            assert!((90.0..=110.0).contains(&rate), "{rate} at {now} s");
        }
    }

    #[test]
    fn rate_follows_a_large_change_and_averages_rare_calls() {
        for (before, after, expected) in [
            (10, 100, 90.0..=110.0),
            (100, 10, 9.0..=11.0),
            (100, 0, 0.0..=0.0),
        ] {
            let rate = measure(|second| if second < 100 { before } else { after }, 125);
            assert!(
                expected.contains(&rate),
                "{rate} after {before}, then {after}"
            );
        }

        let rate = measure(|second| u32::from(second % 20 == 0), 125);
        assert!((0.03..=0.07).contains(&rate), "{rate}");
    }

    #[test]
    fn cluster_that_stops_reporting_is_forgotten() {
        let mut windows = DemandWindows::default();
        let east = parse("east");
        let stats = TrafficStats {
            requests: 50,
            ..TrafficStats::default()
        };

        windows.add(
            &east,
            &measured_imports([((parse("demo/a"), None), stats)]),
            UnixMillis(0),
        );

        let rates = |millis| {
            Vec::from_iter(
                windows
                    .rates(&east, Some(&parse("demo/a")), UnixMillis(millis))
                    .into_values(),
            )
        };

        assert_eq!(
            (rates(60_000), rates(64_000)),
            (vec![Rate::per_second(10)], vec![])
        );

        windows.expire(UnixMillis(64_000));
        assert!(windows.0.is_empty());
    }
}
