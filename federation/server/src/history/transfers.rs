//! The connections and bytes that cross clusters, by service and pair of clusters. The counts are
//! exact. Their step is a minute for at least an hour, a quarter for a day, and an hour for a week.

mod period;
pub(crate) mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use federation_model::traffic::{MAX_IMPORTS, TrafficReport};
use federation_model::{ClusterId, UnixMillis};

pub(crate) use self::period::{Counts, Period, Route};
use super::{HOUR_MILLIS, QUARTER_MILLIS, WEEK_MILLIS};

/// A shorter stop of the server is not reported, in milliseconds.
const MIN_GAP_MILLIS: u64 = 10_000;
/// Maximum number of stops that are reported.
const MAX_GAPS: usize = 20;

#[derive(Debug, Default)]
pub(crate) struct TransferHistory {
    /// Oldest first.
    closed: Vec<Period>,
    open: Option<Period>,
    /// The rows of the open period.
    open_rows: BTreeMap<Route, Counts>,
    /// The periods share their routes.
    routes: BTreeSet<Arc<Route>>,
}

impl TransferHistory {
    pub(super) fn restore(stored: impl Iterator<Item = Period>, now: UnixMillis) -> Self {
        let mut history = Self {
            open: Some(Period::starting_at(now)),
            ..Self::default()
        };

        for period in stored.filter(|period| period.from <= now) {
            history.push(period);
        }
        history
    }

    /// The end of the last period on disk.
    pub(super) fn last_saved(&self) -> Option<UnixMillis> {
        self.closed.last().map(|period| period.to)
    }

    pub(super) fn add(&mut self, client: &ClusterId, report: &TrafficReport, now: UnixMillis) {
        let open = self.open.get_or_insert_with(|| Period::starting_at(now));
        *open.reported_ms.entry(client.clone()).or_default() += u64::from(report.interval_ms);

        for ((service, server), stats) in &report.imports {
            let counts = Counts::from(stats);
            if server.as_ref() == Some(client) || !counts.has_reached(server.as_ref()) {
                continue;
            }

            let route = Route {
                service: service.clone(),
                client: client.clone(),
                server: server.clone(),
            };
            if self.open_rows.len() < MAX_IMPORTS || self.open_rows.contains_key(&route) {
                self.open_rows.entry(route).or_default().add(counts);
            } else {
                open.others.add(counts);
            }
        }
    }

    /// Ends the open period, and returns it.
    pub(super) fn close(&mut self, now: UnixMillis) -> Period {
        let mut period = self.open_period(now);
        period.limit_rows();
        self.open = Some(Period::starting_at(now));
        self.open_rows.clear();

        self.push(period.clone());
        period
    }

    /// Merges old periods. Returns the periods of each hour that has changed.
    pub(super) fn compact(&mut self, now: UnixMillis) -> Vec<(u64, Vec<Period>)> {
        let hour_of = |period: &Period| period.from.0 / HOUR_MILLIS;
        let mut before = std::mem::take(&mut self.closed);
        before.retain(|period| now.since(period.to) < WEEK_MILLIS);

        let mut changed = Vec::new();
        for of_hour in before.chunk_by(|one, other| hour_of(one) == hour_of(other)) {
            let hour = of_hour.first().map_or(0, hour_of);
            let step = match (now.0 / HOUR_MILLIS).saturating_sub(hour) {
                0..=1 => 1,
                2..=24 => QUARTER_MILLIS,
                _ => HOUR_MILLIS,
            };

            // A sum must not hide the time in which the server did not run.
            let steps = of_hour.chunk_by(|one, next| {
                one.from.0 / step == next.from.0 / step && next.from.since(one.to) < MIN_GAP_MILLIS
            });
            let mut merged: Vec<Period> = steps.filter_map(Period::sum).collect();
            merged.iter_mut().for_each(Period::limit_rows);

            if merged.len() < of_hour.len() {
                changed.push((hour, merged.clone()));
            }
            self.closed.extend(merged);
        }

        drop(before);
        self.routes.retain(|route| Arc::strong_count(route) > 1);
        changed
    }

    /// The sum of the periods that lie mostly between `since` and `until`, the most bytes first. It
    /// covers at least that time.
    pub(crate) fn sum(&self, since: UnixMillis, until: UnixMillis, now: UnixMillis) -> Period {
        let range = since.0..until.0;
        let is_inside = |period: &&Period| range.contains(&period.from.0.midpoint(period.to.0));

        let requested = Period {
            to: until,
            ..Period::starting_at(since)
        };
        let open = Some(self.open_period(now)).filter(|open| open.from < until);
        let closed = self.closed.iter().filter(is_inside);

        let parts = [&requested].into_iter().chain(closed).chain(&open);
        Period::sum(parts).unwrap_or_else(|| Period::starting_at(since))
    }

    /// The last spans between `since` and `until` in which this server did not run, oldest first.
    pub(crate) fn gaps(&self, since: UnixMillis, until: UnixMillis) -> Vec<[UnixMillis; 2]> {
        let closed = self.closed.iter().map(|period| (period.from, period.to));
        let open = self.open.iter().map(|period| (period.from, until));

        let mut gaps = Vec::new();
        let mut recorded_until = since;
        for (from, to) in closed.chain(open) {
            let end = from.min(until);
            if end.since(recorded_until) >= MIN_GAP_MILLIS {
                gaps.push([recorded_until, end]);
            }
            recorded_until = recorded_until.max(to);
        }

        gaps.split_off(gaps.len().saturating_sub(MAX_GAPS))
    }

    /// The spans of time with reports of `cluster`, oldest first.
    pub(crate) fn reported_spans(&self, cluster: &ClusterId) -> Vec<[UnixMillis; 2]> {
        let mut spans: Vec<[UnixMillis; 2]> = Vec::new();
        for period in &self.closed {
            if period.unrecorded_ms(cluster) > period.to.since(period.from) / 2 {
                continue;
            }

            match spans.last_mut() {
                Some([_, end]) if *end >= period.from => *end = period.to,
                _ => spans.push([period.from, period.to]),
            }
        }
        spans
    }

    fn open_period(&self, now: UnixMillis) -> Period {
        let open = self.open.clone();
        let rows = self.open_rows.iter();

        Period {
            to: now,
            rows: rows
                .map(|(route, it)| (route.clone().into(), *it))
                .collect(),
            ..open.unwrap_or_else(|| Period::starting_at(now))
        }
    }

    fn push(&mut self, mut period: Period) {
        for (route, _) in &mut period.rows {
            match self.routes.get(route) {
                Some(shared) => *route = Arc::clone(shared),
                None => drop(self.routes.insert(Arc::clone(route))),
            }
        }
        self.closed.push(period);
    }
}
