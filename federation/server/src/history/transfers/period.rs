//! The transfers of one period.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::traffic::TrafficStats;
use federation_model::{ClusterId, ServiceId, UnixMillis};
use serde::{Deserialize, Serialize};

/// Maximum number of rows of a stored period. Those with the fewest bytes are added up.
const MAX_ROWS: usize = 1_000;
/// Reports do not end with a period, so a shorter lack of them is no gap.
const MAX_REPORT_DELAY_MILLIS: u64 = 12_000;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Route {
    pub(crate) service: ServiceId,
    pub(crate) client: ClusterId,
    /// `None` if the client's proxy does not know it.
    pub(crate) server: Option<ClusterId>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counts {
    pub(crate) connections: u64,
    pub(crate) requests: u64,
    /// From the clients.
    pub(crate) sent_bytes: u64,
    pub(crate) received_bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Period {
    pub(crate) from: UnixMillis,
    pub(crate) to: UnixMillis,
    /// The time that the reports of each client cluster cover.
    pub(super) reported_ms: BTreeMap<ClusterId, u64>,
    pub(crate) rows: Vec<(Arc<Route>, Counts)>,
    /// The sum of the routes without a row.
    pub(crate) others: Counts,
}

impl From<&TrafficStats> for Counts {
    fn from(stats: &TrafficStats) -> Self {
        let established = stats.connections.saturating_sub(stats.failed_connections);
        Self {
            connections: established.into(),
            requests: stats.requests.into(),
            sent_bytes: stats.bytes_sent,
            received_bytes: stats.bytes_received,
        }
    }
}

impl Counts {
    pub(super) fn add(&mut self, other: Self) {
        self.connections = self.connections.saturating_add(other.connections);
        self.requests = self.requests.saturating_add(other.requests);
        self.sent_bytes = self.sent_bytes.saturating_add(other.sent_bytes);
        self.received_bytes = self.received_bytes.saturating_add(other.received_bytes);
    }

    /// Whether this traffic has reached a server. Without a known one, only bytes prove that.
    pub(super) fn has_reached(self, server: Option<&ClusterId>) -> bool {
        self.bytes() > 0 || (server.is_some() && self != Self::default())
    }

    fn bytes(self) -> u64 {
        self.sent_bytes.saturating_add(self.received_bytes)
    }
}

impl Period {
    pub(super) fn starting_at(from: UnixMillis) -> Self {
        Self {
            from,
            to: from,
            reported_ms: BTreeMap::new(),
            rows: Vec::new(),
            others: Counts::default(),
        }
    }

    /// The sum, with the most bytes first. `None` without parts.
    pub(super) fn sum<'a>(parts: impl IntoIterator<Item = &'a Self>) -> Option<Self> {
        let mut parts = parts.into_iter().peekable();
        let mut sum = Self::starting_at(parts.peek()?.from);
        let mut rows: BTreeMap<&Arc<Route>, Counts> = BTreeMap::new();

        for part in parts {
            sum.from = sum.from.min(part.from);
            sum.to = sum.to.max(part.to);
            sum.others.add(part.others);

            for (cluster, millis) in &part.reported_ms {
                *sum.reported_ms.entry(cluster.clone()).or_default() += millis;
            }
            for (route, counts) in &part.rows {
                rows.entry(route).or_default().add(*counts);
            }
        }

        let rows = rows.into_iter();
        sum.rows = rows.map(|(route, it)| (Arc::clone(route), it)).collect();
        sum.sort_rows();
        Some(sum)
    }

    /// Adds up the rows beyond the limit.
    pub(crate) fn limit_rows(&mut self) {
        self.sort_rows();
        for (_, counts) in self.rows.split_off(self.rows.len().min(MAX_ROWS)) {
            self.others.add(counts);
        }
        self.rows.shrink_to_fit();
    }

    /// The time without reports of `cluster`, or zero.
    pub(crate) fn unrecorded_ms(&self, cluster: &ClusterId) -> u64 {
        let reported = self.reported_ms.get(cluster).copied().unwrap_or(0);
        let missing = self.to.since(self.from).saturating_sub(reported);

        if missing > MAX_REPORT_DELAY_MILLIS {
            missing
        } else {
            0
        }
    }

    fn sort_rows(&mut self) {
        self.rows.sort_by_key(|(_, counts)| Reverse(counts.bytes()));
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::parse;

    use super::*;

    #[test]
    fn small_transfers_are_added_up_and_keep_the_total() {
        let row = |number: u64| {
            let route = Route {
                service: parse(&format!("demo/s{number}")),
                client: parse("east"),
                server: Some(parse("west")),
            };
            let counts = Counts {
                sent_bytes: number,
                ..Counts::default()
            };
            (Arc::new(route), counts)
        };

        let mut period = Period::starting_at(UnixMillis(0));
        period.rows = (1..=MAX_ROWS as u64 + 3).map(row).collect();
        period.limit_rows();

        assert_eq!(period.rows.len(), MAX_ROWS);
        assert_eq!(period.others.sent_bytes, 1 + 2 + 3);
    }
}
