//! The calls to a service within the last week, its outages, and its last changes.

use federation_model::audit::Record;
use federation_model::{ClusterId, ServiceId, UnixMillis};
use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;
use crate::dashboard::views::calls::{CallRates, rates};
use crate::history::MINUTE_MILLIS;
use crate::history::outages::Outage;
use crate::history::traffic::Point;

/// Maximum number of changes.
const MAX_CHANGES: usize = 8;
/// Maximum number of outages.
const MAX_OUTAGES: usize = 500;

#[derive(Debug, Serialize)]
pub(super) struct Past {
    /// By calling cluster.
    history: Vec<CallHistory>,
    /// The latest first.
    outages: Vec<Outage>,
    /// The latest first.
    changes: Vec<ServiceChange>,
}

/// A service that had clients, and that no cluster exports now.
#[derive(Debug, Serialize)]
pub(in crate::dashboard::views) struct RemovedService {
    service: String,
    host: String,
    is_removed: bool,
    calls: Vec<CallRates>,
    #[serde(flatten)]
    past: Past,
}

#[derive(Debug, Serialize)]
struct CallHistory {
    /// Empty: clusters without a history of their own.
    caller: String,
    points: Vec<HistoryPoint>,
    /// Start and end of the times with reports. Only within them, no point means no calls.
    reported: Vec<[UnixMillis; 2]>,
}

/// Start in milliseconds, calls per minute, failed calls in thousandths, kilobytes, the 50th, 95th
/// and 99th percentile in microseconds, and the length in milliseconds.
type HistoryPoint = (u64, f32, u16, u32, Option<[u32; 3]>, u64);

#[derive(Debug, Serialize)]
struct ServiceChange {
    at: u64,
    actor: String,
    action: &'static str,
}

pub(super) fn past(snapshot: &DashboardSnapshot, id: &ServiceId) -> Past {
    Past {
        history: history(snapshot, id),
        outages: outages(snapshot, id),
        changes: changes(snapshot, id),
    }
}

/// `None` if this server has no history of its calls.
pub(in crate::dashboard::views) fn removed_service(
    snapshot: &DashboardSnapshot,
    id: &ServiceId,
) -> Option<RemovedService> {
    let past = past(snapshot, id);
    if past.history.is_empty() && past.outages.is_empty() {
        return None;
    }

    Some(RemovedService {
        service: id.to_string(),
        host: id.host(),
        is_removed: true,
        calls: rates(snapshot, |_, service, _| service == id),
        past,
    })
}

fn history(snapshot: &DashboardSnapshot, id: &ServiceId) -> Vec<CallHistory> {
    let history = snapshot.past.traffic().of(id);
    let transfers = snapshot.past.transfers();

    let to_history = |(caller, points): (Option<ClusterId>, Vec<Point>)| CallHistory {
        caller: caller.as_ref().map(ToString::to_string).unwrap_or_default(),
        points: points.iter().map(history_point).collect(),
        reported: caller
            .map(|it| transfers.reported_spans(&it))
            .unwrap_or_default(),
    };
    history.into_iter().map(to_history).collect()
}

fn history_point(point: &Point) -> HistoryPoint {
    (
        u64::from(point.minute) * MINUTE_MILLIS,
        point.calls_per_minute,
        point.failed,
        point.kilobytes,
        point.latencies,
        u64::from(point.length) * MINUTE_MILLIS,
    )
}

fn outages(snapshot: &DashboardSnapshot, id: &ServiceId) -> Vec<Outage> {
    let all = snapshot.past.outages();
    let of_service = all.iter().filter(|outage| outage.import.service == *id);

    let mut outages: Vec<Outage> = of_service.cloned().collect();
    outages.sort_by_key(|outage| std::cmp::Reverse(outage.from));
    outages.truncate(MAX_OUTAGES);
    outages
}

fn changes(snapshot: &DashboardSnapshot, id: &ServiceId) -> Vec<ServiceChange> {
    let name = id.to_string();
    let records = snapshot
        .state
        .audit()
        .before(u64::MAX)
        .filter(|record| record.change.subject() == name);

    let change = |record: &Record| ServiceChange {
        at: record.at.0,
        actor: record.actor.name(),
        action: record.change.action(),
    };
    records.take(MAX_CHANGES).map(change).collect()
}
