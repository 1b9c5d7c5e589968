//! One direction between two clusters: its present state, and its history.

use federation_model::{ClusterId, Recovery};
use serde::Serialize;

use super::{measured_at, present};
use crate::dashboard::snapshot::DashboardSnapshot;
use crate::history::failovers::Failover;
use crate::history::links::Sample;

/// Maximum number of failovers of a link.
const MAX_FAILOVERS: usize = 200;

#[derive(Debug, Serialize)]
pub(super) struct LinkDetails {
    from: String,
    to: String,
    /// 50th, 90th and 99th percentile of the round trip, in microseconds.
    pub(super) spread: Option<[u32; 3]>,
    /// The time of the last round trip.
    measured_at: Option<u64>,
    /// The usual median.
    baseline_micros: Option<u32>,
    lost: u8,
    pub(super) answers: bool,
    /// Since when the target does not respond.
    pub(super) since: Option<u64>,
    history: Vec<HistoryPoint>,
    /// For each of these samples, the 50th, 95th and 99th percentile of the calls since the one
    /// before.
    call_history: Vec<Option<[u32; 3]>>,
    /// The latest first.
    failovers: Vec<Failover>,
    /// Number of probes in the history, and of the lost ones.
    probes: u64,
    lost_probes: u64,
    /// Time between two samples of the last day. A longer pause means that nothing was measured.
    interval_millis: u64,
    /// The same for earlier samples.
    coarse_interval_millis: u64,
}

/// Timestamp, the three percentiles, lost probes since the last sample in percent, and whether the
/// target responded.
type HistoryPoint = (u64, u32, u32, u32, u8, bool);

/// The probes between two samples.
#[derive(Debug, Clone, Copy, Default)]
struct Probes {
    sent: u64,
    lost: u64,
}

pub(super) fn link_details(
    snapshot: &DashboardSnapshot,
    from: &ClusterId,
    to: &ClusterId,
) -> LinkDetails {
    let present = present(snapshot, from, to);
    let present = present.as_ref();
    let since = match snapshot
        .inputs(from)
        .links
        .get(to)
        .map(|link| link.recovery)
    {
        Some(Recovery::Down { since }) => Some(since.0),
        _ => None,
    };

    let pair = (from.clone(), to.clone());
    let links = snapshot.past.links();
    let samples = links.of(&pair);
    let probes = count_probes(&samples);

    let failovers = snapshot.past.failovers();
    let failovers = failovers.between(from, to).take(MAX_FAILOVERS);

    LinkDetails {
        from: from.to_string(),
        to: to.to_string(),
        spread: present.and_then(|link| link.round_trip_micros),
        measured_at: present.and_then(|link| measured_at(snapshot, link)),
        baseline_micros: links.baseline_micros(&pair),
        lost: present.map_or(0, |link| link.loss_percent),
        answers: present.is_none_or(|link| link.reachable),
        since,
        history: samples.iter().zip(&probes).map(history_point).collect(),
        call_history: samples.iter().map(Sample::call_micros).collect(),
        failovers: failovers.cloned().collect(),
        probes: probes.iter().map(|probes| probes.sent).sum(),
        lost_probes: probes.iter().map(|probes| probes.lost).sum(),
        interval_millis: links.interval(),
        coarse_interval_millis: links.coarse_interval(),
    }
}

/// The probes of each sample since the one before.
fn count_probes(samples: &[Sample]) -> Vec<Probes> {
    // Gateways count from their start, so a lower number means that one was restarted.
    let increase = |now: u32, before: u32| now.checked_sub(before).unwrap_or(now).into();

    let later = samples.iter().zip(samples.iter().skip(1));
    let later = later.map(|(before, sample)| Probes {
        sent: increase(sample.probes, before.probes),
        lost: increase(sample.lost, before.lost),
    });
    [Probes::default()].into_iter().chain(later).collect()
}

fn history_point((sample, probes): (&Sample, &Probes)) -> HistoryPoint {
    let [p50, p90, p99] = sample.round_trip_micros;
    let lost = (probes.lost.min(probes.sent) * 100).checked_div(probes.sent);
    let lost = u8::try_from(lost.unwrap_or(0)).unwrap_or(100);
    (sample.at().0, p50, p90, p99, lost, sample.is_reachable)
}
