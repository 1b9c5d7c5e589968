//! The timeline: incidents that this server recorded, and events from the replicated audit log.

mod entries;
mod events;

use std::cmp::Reverse;

use federation_model::{State, UnixMillis};
use serde::Serialize;

pub(super) use self::entries::Entry;
pub(crate) use self::entries::EntryKind;
pub(super) use self::events::{Event, EventKind};
use self::events::{Span, TimelineBuilder};
use super::Period;
use crate::dashboard::snapshot::DashboardSnapshot;
use crate::history::incident_details::DetailSources;

/// Maximum number of listed events.
const MAX_EVENTS: usize = 200;

#[derive(Debug, Serialize)]
pub(super) struct Timeline {
    from: u64,
    to: u64,
    /// One lane per cluster with events, sorted by name.
    lanes: Vec<Lane>,
    /// Number of all clusters.
    clusters: usize,
    /// Latest first.
    events: Vec<Event>,
    /// Incidents and operators' actions, latest first.
    entries: Vec<Entry>,
    /// Number of all entries in the period.
    found: usize,
    /// The parts of the period in which this server did not run.
    gaps: Vec<[UnixMillis; 2]>,
}

/// The period and the entries that are shown.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Query {
    pub(crate) period: Period,
    pub(crate) kind: Option<EntryKind>,
    /// Words that the text must contain; lower case.
    pub(crate) text: String,
}

/// The events of one cluster.
#[derive(Debug, Serialize)]
struct Lane {
    cluster: String,
    spans: Vec<Span>,
}

/// All events in the audit log, oldest first.
pub(super) fn events(state: &State) -> Vec<Event> {
    TimelineBuilder::of(state).events
}

/// Incidents that this server recorded, and operators' actions from the audit log; latest first.
pub(super) fn entries(snapshot: &DashboardSnapshot, events: &[Event]) -> Vec<Entry> {
    let mut entries: Vec<Entry> = snapshot.past.incidents().iter().map(Entry::from).collect();

    // Disconnected clusters are incidents as well.
    entries.extend(
        events
            .iter()
            .filter(|event| event.mark != EventKind::Problem)
            .map(Entry::from),
    );

    entries.sort_by_key(|entry| Reverse(entry.from));
    entries
}

pub(super) fn timeline(snapshot: &DashboardSnapshot, query: &Query) -> Timeline {
    let [since, until] = query.period.bounds(snapshot.now);
    let from = since.0;
    let to = until.0;
    let TimelineBuilder {
        spans, mut events, ..
    } = TimelineBuilder::of(&snapshot.state);
    let is_visible = |span: &Span| span.from <= to && span.to.is_none_or(|end| end >= from);

    let lanes = spans.into_iter().filter_map(|(cluster, mut spans)| {
        spans.retain(is_visible);
        if spans.is_empty() {
            return None;
        }

        Some(Lane {
            cluster: cluster.to_string(),
            spans,
        })
    });

    let mut entries = entries(snapshot, &events);
    let words: Vec<&str> = query.text.split_whitespace().collect();

    entries.retain(|entry| {
        let text = entry.text.to_lowercase();
        entry.from <= to
            && entry.to.is_none_or(|end| end >= from)
            && query.kind.is_none_or(|kind| kind == entry.kind)
            && words.iter().all(|word| text.contains(word))
    });

    let found = entries.len();
    entries.truncate(MAX_EVENTS);
    let sources = DetailSources::new(&snapshot.past, &snapshot.state, snapshot.now);
    for entry in &mut entries {
        entry.add_details(&sources);
    }

    events.retain(|event| (from..=to).contains(&event.at));
    events.reverse();
    events.truncate(MAX_EVENTS);

    let clusters = snapshot.state.clusters().count();
    Timeline {
        from,
        to,
        lanes: lanes.collect(),
        clusters,
        events,
        entries,
        found,
        gaps: snapshot.past.transfers().gaps(since, until),
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::parse;
    use federation_model::{Command, DrainOptions, DrainScope, UnixMillis};

    use super::events::SpanKind;
    use super::*;
    use crate::dashboard::test_state::TestState;
    use crate::dashboard::views::period::{HOUR_MILLIS, Window};

    #[test]
    fn disconnects_and_drains_have_start_and_end() {
        let mut clusterset = TestState::new(&["east", "west"]);
        clusterset.disconnect("west");
        let lost = clusterset.now;
        clusterset.now += 9_000;
        clusterset.reconnect("west").drain("east", 0);

        let timeline = timeline(&clusterset.snapshot(), &Query::default());
        let spans: Vec<(&str, &[Span])> = timeline
            .lanes
            .iter()
            .map(|lane| (lane.cluster.as_str(), lane.spans.as_slice()))
            .collect();

        let now = clusterset.now;
        assert_eq!(
            spans,
            [
                (
                    "east",
                    [Span {
                        kind: SpanKind::Drained,
                        from: now,
                        to: None
                    }]
                    .as_slice()
                ),
                (
                    "west",
                    [Span {
                        kind: SpanKind::Disconnected,
                        from: lost,
                        to: Some(now)
                    }]
                    .as_slice()
                ),
            ]
        );

        let texts: Vec<&str> = timeline
            .events
            .iter()
            .map(|event| event.text.as_str())
            .collect();

        assert_eq!(
            texts,
            [
                "operator ana drained east to 0 %",
                "west reconnected after 9 s",
                "west disconnected: no heartbeat; its exports are used as last resort"
            ]
        );
    }

    #[test]
    fn partial_drains_aborts_and_grants_are_entries() {
        let mut clusterset = TestState::new(&["east", "west"]);
        let started_at = UnixMillis(clusterset.now);
        clusterset
            .drain("east", 0)
            .start_drain("west", "zone=a", DrainOptions::default());
        clusterset
            .grant_host("example.com", &["east", "west"])
            .grant_host("example.com", &[]);

        let cluster = parse("east");
        let scope = DrainScope::Cluster;
        let service = parse("demo/a");

        clusterset.apply(Command::AbortDrain {
            cluster,
            scope,
            started_at,
            service,
            failed_share: 125,
        });

        let timeline = timeline(&clusterset.snapshot(), &Query::default());
        assert_eq!(
            Vec::from_iter(
                timeline
                    .entries
                    .iter()
                    .map(|entry| (entry.severity, entry.text.as_str()))
            ),
            [
                ("info", "operator ana drained east to 0 %"),
                ("info", "operator ana drained zone a of west to 0 %"),
                ("info", "operator ana granted example.com to east, west"),
                ("info", "operator ana revoked the grants of example.com"),
                (
                    "warning",
                    "the servers aborted the drain of east: 12.5 % of the calls to demo/a failed"
                ),
            ]
        );
        assert_eq!(timeline.lanes[0].spans[0].to, Some(started_at.0));
    }

    #[test]
    fn expired_drain_is_not_ongoing() {
        let mut clusterset = TestState::new(&["east"]);
        clusterset.start_drain(
            "east",
            "*",
            DrainOptions {
                expires_after_ms: Some(1_000),
                ..DrainOptions::default()
            },
        );

        clusterset.now += 2_000;
        let timeline = timeline(&clusterset.reconnect("east").snapshot(), &Query::default());
        assert!(
            timeline
                .lanes
                .iter()
                .flat_map(|lane| &lane.spans)
                .all(|span| span.to.is_some())
        );
    }

    #[test]
    fn periods_before_the_window_are_hidden() {
        let mut clusterset = TestState::new(&["east", "west"]);
        clusterset.disconnect("west").reconnect("west");
        clusterset.now += 2 * HOUR_MILLIS;
        clusterset.reconnect("east").reconnect("west");

        let is_visible = |window| {
            let timeline = timeline(
                &clusterset.snapshot(),
                &Query {
                    period: Period::Last(window),
                    ..Query::default()
                },
            );
            (timeline.lanes.len(), timeline.events.len())
        };

        assert_eq!(
            (is_visible(Window::Hour), is_visible(Window::Day)),
            ((0, 0), (1, 2))
        );
    }
}
