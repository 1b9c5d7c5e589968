//! The calls to a service within the last day, and its last changes.

use federation_model::audit::Record;
use federation_model::{ClusterId, ServiceId};
use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;
use crate::history::traffic::Point;

/// Maximum number of changes.
const MAX_CHANGES: usize = 8;

#[derive(Debug, Serialize)]
pub(super) struct CallHistory {
    /// Empty: clusters without a history of their own.
    caller: String,
    /// Start in milliseconds, calls per minute, failed calls in thousandths, kilobytes, and the
    /// 50th, 95th and 99th percentile in microseconds.
    points: Vec<HistoryPoint>,
}

type HistoryPoint = (u64, f32, u16, u32, Option<[u32; 3]>);

#[derive(Debug, Serialize)]
pub(super) struct ServiceChange {
    at: u64,
    actor: String,
    action: &'static str,
}

pub(super) fn history(snapshot: &DashboardSnapshot, id: &ServiceId) -> Vec<CallHistory> {
    let history = snapshot.past.traffic().of(id);

    let to_history = |(caller, points): (Option<ClusterId>, Vec<Point>)| CallHistory {
        caller: caller.map(|caller| caller.to_string()).unwrap_or_default(),
        points: points
            .iter()
            .map(|point| {
                let at = u64::from(point.minute) * 60_000;
                (
                    at,
                    point.calls_per_minute,
                    point.failed,
                    point.kilobytes,
                    point.latencies,
                )
            })
            .collect(),
    };

    history.into_iter().map(to_history).collect()
}

pub(super) fn changes(snapshot: &DashboardSnapshot, id: &ServiceId) -> Vec<ServiceChange> {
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
