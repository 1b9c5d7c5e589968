//! The list of services: filtered, sorted and paged.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use federation_health::HealthState;
use federation_model::traffic::Figures;
use federation_model::{ClusterId, Export, ServiceId};
use serde::Serialize;

use super::calls::sums;
use crate::dashboard::snapshot::DashboardSnapshot;
use crate::health::catalog::ServiceSummary;

/// Rows per page.
const PAGE: usize = 100;
/// Maximum number of exporters and ports shown in a row.
const MAX_LISTED: usize = 6;
/// Maximum length of a search text in bytes.
pub(crate) const MAX_SEARCH_BYTES: usize = 128;

/// The search parameters.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Query {
    /// Words that the name must contain; lower case.
    pub(crate) text: String,
    pub(crate) show: StateFilter,
    /// Only services that this cluster exports.
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) sort: Sort,
    /// Page number, from 0. Numbers after the last page stand for the last one.
    pub(crate) page: u32,
}

/// The order of the list. Services with equal values are sorted by name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Sort {
    /// Worst first.
    #[default]
    State,
    Name,
    /// Fewest ready endpoints first.
    Ready,
    /// By number of calls, descending.
    Calls,
    /// Unavailable ones first, and then the highest share of failed calls.
    Failed,
}

/// Filter by state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StateFilter {
    #[default]
    All,
    Down,
    Degraded,
    Conflicting,
}

/// The list of services.
#[derive(Debug, Serialize)]
pub(super) struct Services {
    /// Number of all services.
    total: usize,
    down: usize,
    weak: usize,
    disagreeing: usize,
    /// Number of services that match the search.
    found: usize,
    first: usize,
    rows: Vec<Row>,
    /// The number of this page.
    page: usize,
    /// Whether there is another page.
    more: bool,
}

/// One service.
#[derive(Debug, Serialize)]
struct Row {
    service: String,
    /// `down`, `weak`, `unknown` or `well`.
    condition: &'static str,
    disagree: bool,
    ready: u32,
    total: u32,
    /// Calls per minute at present, and failed ones in thousandths.
    calls: u64,
    failed: u64,
    /// The longest time within the last minute for which it was unavailable in a client cluster.
    unavailable_millis: u64,
    ports: String,
    vip: Option<String>,
    /// The first exporters.
    exporters: Vec<Exporter>,
    /// Number of all exporters.
    exported_by: usize,
}

/// One exporter.
#[derive(Debug, Serialize)]
struct Exporter {
    cluster: String,
    ready: u32,
    total: u32,
}

impl StateFilter {
    fn includes(self, summary: &ServiceSummary, health: HealthState) -> bool {
        match self {
            Self::All => true,
            Self::Down => health == HealthState::Down,
            Self::Degraded => health == HealthState::Degraded,
            Self::Conflicting => summary.conflicting,
        }
    }
}

impl std::str::FromStr for Sort {
    type Err = ();
    fn from_str(text: &str) -> Result<Self, ()> {
        match text {
            "" | "state" => Ok(Self::State),
            "name" => Ok(Self::Name),
            "ready" => Ok(Self::Ready),
            "calls" => Ok(Self::Calls),
            "failed" => Ok(Self::Failed),
            _ => Err(()),
        }
    }
}

impl std::str::FromStr for StateFilter {
    type Err = ();
    fn from_str(text: &str) -> Result<Self, ()> {
        match text {
            "" | "all" => Ok(Self::All),
            "down" => Ok(Self::Down),
            "weak" => Ok(Self::Degraded),
            "disagreeing" => Ok(Self::Conflicting),
            _ => Err(()),
        }
    }
}

pub(super) fn services(snapshot: &DashboardSnapshot, query: &Query) -> Services {
    let catalog = snapshot.catalog();
    let words: Vec<&str> = query.text.split_whitespace().collect();

    let exports = |summary: &ServiceSummary| {
        query
            .cluster
            .as_ref()
            .is_none_or(|cluster| snapshot.state.export(&summary.service, cluster).is_some())
    };

    let health = |summary: &ServiceSummary| snapshot.health.calls.worst(&summary.service);
    let matches = |summary: &&ServiceSummary| {
        query.show.includes(summary, health(summary))
            && words.iter().all(|word| summary.text.contains(word))
            && exports(summary)
    };

    let mut found: Vec<&ServiceSummary> = catalog.services.iter().filter(matches).collect();
    let calls = sums(snapshot, |_, (service, _)| Some(service.clone()));
    let calls_of =
        |summary: &ServiceSummary| calls.get(&summary.service).copied().unwrap_or_default();

    let mut unavailable: BTreeMap<ServiceId, u64> = BTreeMap::new();
    for (import, outage) in snapshot.past.outages().last_minute(snapshot.now) {
        let longest = unavailable.entry(import.service).or_default();
        *longest = outage.millis.max(*longest);
    }
    let unavailable_ms =
        |summary: &ServiceSummary| unavailable.get(&summary.service).copied().unwrap_or(0);

    // Stable sorts keep the order by name.
    match query.sort {
        Sort::State => found.sort_by_key(|summary| health(summary)),
        Sort::Name => {}
        Sort::Ready => found.sort_by_key(|summary| summary.ready),
        Sort::Calls => found.sort_by_key(|summary| Reverse(calls_of(summary).whole_per_minute())),
        Sort::Failed => found.sort_by_key(|summary| {
            Reverse((unavailable_ms(summary), calls_of(summary).failed_share))
        }),
    }

    let last_page = found.len().saturating_sub(1) / PAGE;
    let page = usize::try_from(query.page)
        .unwrap_or(usize::MAX)
        .min(last_page);
    let first = PAGE * page;

    let rows: Vec<Row> = found
        .iter()
        .skip(first)
        .take(PAGE)
        .map(|summary| {
            row(
                snapshot,
                summary,
                calls_of(summary),
                unavailable_ms(summary),
            )
        })
        .collect();

    Services {
        total: catalog.services.len(),
        down: count(snapshot, HealthState::Down),
        weak: count(snapshot, HealthState::Degraded),
        disagreeing: catalog.conflict_count(),
        more: first.saturating_add(rows.len()) < found.len(),
        found: found.len(),
        first,
        rows,
        page,
    }
}

/// Number of services in this state for the calling cluster that is worst off.
pub(super) fn count(snapshot: &DashboardSnapshot, state: HealthState) -> usize {
    let calls = &snapshot.health.calls;
    calls
        .unhealthy
        .keys()
        .filter(|service| calls.worst(service) == state)
        .count()
}

fn row(
    snapshot: &DashboardSnapshot,
    summary: &ServiceSummary,
    calls: Figures,
    unavailable_millis: u64,
) -> Row {
    let exports: Vec<&Export> = snapshot.state.exports_of(&summary.service).collect();
    let exporter = |export: &&Export| Exporter {
        cluster: export.cluster.to_string(),
        ready: export.ready(),
        total: export.total(),
    };

    Row {
        service: summary.service.to_string(),
        // The names are part of the API.
        condition: match snapshot.health.calls.worst(&summary.service) {
            HealthState::Down => "down",
            HealthState::Degraded => "weak",
            HealthState::Unknown => "unknown",
            HealthState::Healthy => "well",
        },
        disagree: summary.conflicting,
        ready: summary.ready,
        total: summary.total,
        calls: calls.whole_per_minute(),
        failed: calls.failed_share.into(),
        unavailable_millis,
        ports: exports
            .first()
            .map(|export| ports(export))
            .unwrap_or_default(),
        vip: vip(snapshot, &summary.service),
        exporters: exports.iter().take(MAX_LISTED).map(exporter).collect(),
        exported_by: exports.len(),
    }
}

fn ports(export: &Export) -> String {
    let ports: Vec<String> = export
        .ports
        .iter()
        .take(MAX_LISTED)
        .map(|port| port.port.to_string())
        .collect();
    ports.join(" ")
}

pub(super) fn vip(snapshot: &DashboardSnapshot, service: &ServiceId) -> Option<String> {
    snapshot.state.vip(service).map(|vip| vip.v4.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dashboard::test_state::TestState;

    fn found(snapshot: &DashboardSnapshot, query: Query) -> (Vec<String>, usize, bool) {
        let list = services(snapshot, &query);
        (
            list.rows.into_iter().map(|row| row.service).collect(),
            list.found,
            list.more,
        )
    }

    #[test]
    fn matching_services_are_sorted_worst_first() {
        let mut clusterset = TestState::new(&["east", "west"]);
        clusterset
            .export("east", "demo/echo", 1, 1)
            .export("west", "demo/echo", 1, 1);
        clusterset
            .export("west", "shop/cart", 0, 2)
            .export("west", "shop/echo", 1, 3);

        let snapshot = clusterset.snapshot();
        let text = |text: &str| Query {
            text: text.to_owned(),
            ..Query::default()
        };

        let show = |show| Query {
            show,
            ..Query::default()
        };
        let east = Query {
            cluster: Some("east".parse().unwrap()),
            ..Query::default()
        };

        for (query, expected) in [
            (
                Query::default(),
                vec!["shop/cart", "shop/echo", "demo/echo"],
            ),
            (text("echo"), vec!["shop/echo", "demo/echo"]),
            (text("echo shop"), vec!["shop/echo"]),
            (text("nothing"), vec![]),
            (show(StateFilter::Down), vec!["shop/cart"]),
            (show(StateFilter::Degraded), vec!["shop/echo"]),
            (east, vec!["demo/echo"]),
        ] {
            let count = expected.len();
            let expected: Vec<String> = expected.into_iter().map(ToOwned::to_owned).collect();
            assert_eq!(
                found(&snapshot, query.clone()),
                (expected, count, false),
                "{query:?}"
            );
        }
    }

    #[test]
    fn long_lists_are_paged() {
        let mut clusterset = TestState::new(&["west"]);
        for n in 0..=PAGE {
            clusterset.export("west", &format!("demo/s{n:03}"), 1, 1);
        }

        let snapshot = clusterset.snapshot();
        let (rows, all, more) = found(&snapshot, Query::default());
        assert_eq!((rows.len(), all, more), (PAGE, PAGE + 1, true));

        let last = found(
            &snapshot,
            Query {
                page: 1,
                ..Query::default()
            },
        );

        assert_eq!(last, (vec!["demo/s100".to_owned()], PAGE + 1, false));
        assert_eq!(
            found(
                &snapshot,
                Query {
                    page: u32::MAX,
                    ..Query::default()
                }
            ),
            last,
            "the last page"
        );
    }
}
