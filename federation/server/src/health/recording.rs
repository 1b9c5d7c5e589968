//! Records each evaluation in the history: the incidents, and the imports that are unavailable.

use std::collections::BTreeMap;

use federation_health::measurements::ClusterSignals;
use federation_health::{CallHealth, Cause, HealthState};
use federation_model::{ClusterId, UnixMillis};

use super::LiveMeasurements;
use super::report::HealthReport;
use crate::history::impacts::ImpactSources;
use crate::history::outages::{Unavailable, start_of_cause};

pub(super) fn record(
    report: &HealthReport,
    signals: &BTreeMap<ClusterId, ClusterSignals>,
    live: &LiveMeasurements,
) {
    let history = live.history();
    let now = report.now;

    // Reports lock the history while they hold the lock of `live`, so the reverse must not happen.
    let mut down = Vec::new();
    for (import, _) in history.usage().iter() {
        if let Some(health) = report.calls.of(&import.service, &import.client)
            && health.state == HealthState::Down
        {
            down.push((import.clone(), health));
        }
    }

    let unavailable = down.into_iter().filter_map(|(import, health)| {
        let cause = health.cause?;
        let since = last_contact(live, &import.client, health, now)
            .or_else(|| start_of_cause(cause, health.since));
        Some((import, Unavailable { cause, since }))
    });
    let unavailable = unavailable.collect();
    history.outages().update(unavailable, now);

    let mut incidents = history.incidents();
    incidents.update(&report.problems, now);

    let sources = ImpactSources {
        calls: &report.calls,
        signals,
        usage: &history.usage(),
        outages: &history.outages(),
        rates: &history.rates(),
        now,
    };
    incidents.update_impacts(&report.problems, &sources);
}

/// The last round trip over the links that are down. Their failure takes seconds to confirm, and
/// longer on a long link. `None` for another cause, or if pings still pass.
fn last_contact(
    live: &LiveMeasurements,
    client: &ClusterId,
    health: &CallHealth,
    now: UnixMillis,
) -> Option<UnixMillis> {
    if !matches!(health.cause?, Cause::LinkDown | Cause::GatewaysUnreachable) {
        return None;
    }

    let ages = health.clusters.iter();
    let age_ms = ages
        .filter_map(|peer| live.link(client, peer)?.age_ms)
        .min()?;
    let contact = UnixMillis(now.0.saturating_sub(age_ms.into()));
    Some(contact).filter(|contact| Some(*contact) < health.since)
}
