//! Closes the open connections that a changed policy or a revocation denies, and keeps the others.
//!
//! Envoy authorizes a connection only once, and can close only all connections of a filter chain.
//! So each Envoy reports the clients of its open connections with its statistics, and the agent
//! replaces a chain only if one of them is now denied.

mod generations;
pub(crate) mod report;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;

use self::generations::{ALL_CHAINS, Generations};
use self::report::{OpenConnection, Report};
use crate::resource::Version;

/// Number of reports that are checked after a change. A connection that began just before it
/// appears in the second or third.
const CHECKED_REPORTS: u8 = 4;

/// Passes the reports of sidecars to their xDS streams, by node id. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct OpenConnections(Arc<Mutex<HashMap<String, watch::Sender<Report>>>>);

impl OpenConnections {
    pub(crate) fn publish(&self, node: &str, report: impl FnOnce() -> Report) {
        let sender = self.lock().get(node).cloned();
        if let Some(sender) = sender {
            sender.send_replace(report());
        }
    }

    pub(crate) fn monitor(&self, node: &str) -> ConnectionMonitor {
        let mut nodes = self.lock();
        nodes.retain(|_, sender| !sender.is_closed());

        let reports = nodes.entry(node.to_owned()).or_default().subscribe();
        ConnectionMonitor {
            reports,
            generations: Generations::default(),
            rules: None,
            has_changed: false,
            remaining_reports: 0,
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, watch::Sender<Report>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Checks the open connections of one sidecar.
#[derive(Debug)]
pub(crate) struct ConnectionMonitor {
    reports: watch::Receiver<Report>,
    pub(crate) generations: Generations,
    /// The version of the rules.
    rules: Option<Version>,
    /// Whether they changed since all connections were last closed.
    has_changed: bool,
    remaining_reports: u8,
}

impl ConnectionMonitor {
    /// Waits for a report that must be checked. Cancel-safe.
    pub(crate) async fn reported(&mut self) {
        if self.remaining_reports == 0 || self.reports.changed().await.is_err() {
            return std::future::pending().await;
        }
        self.remaining_reports -= 1;
    }

    /// Advances the generation of each chain with a denied connection. The first rules count as
    /// new, because they can have changed while the sidecar had no agent.
    pub(crate) fn check(&mut self, rules: Version, is_denied: impl Fn(&OpenConnection) -> bool) {
        if self.rules != Some(rules) {
            self.has_changed = self.rules.replace(rules).is_some();
            self.remaining_reports = CHECKED_REPORTS + 1;
        }

        if self.remaining_reports == 0 {
            self.has_changed = false;
            return;
        }

        let report = self.reports.borrow_and_update();
        if report.is_truncated && std::mem::take(&mut self.has_changed) {
            self.generations.advance(ALL_CHAINS);
        }

        for open in &report.connections {
            if open.generation == self.generations.get(&open.chain) && is_denied(open) {
                self.generations.advance(&open.chain);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_chain_with_a_denied_connection_is_replaced_once() {
        let all = OpenConnections::default();
        let mut monitor = all.monitor("shop/web");
        let connections = [
            "mtls_tcp|-|false|spiffe://e/ns/a/sa/b|1f|::1|[::2]:80|name",
            "plain_tcp|-|false|||10.0.0.1|10.0.0.2:80|",
        ];

        let connections: Vec<_> = connections
            .map(|text| OpenConnection::parse(text).unwrap())
            .into();

        all.publish("shop/web", || Report {
            connections,
            is_truncated: false,
        });
        monitor.check(Version(1), |_| false);
        monitor.check(Version(2), |_| false);
        assert_eq!(monitor.generations, Generations::default());

        for _ in 0..2 {
            monitor.check(Version(3), |open| open.chain == "plain_tcp");
            assert_eq!(
                ["mtls_tcp", "plain_tcp"].map(|chain| monitor.generations.get(chain)),
                [0, 1]
            );
        }
    }

    #[test]
    fn truncated_report_closes_all_connections_after_a_change() {
        let all = OpenConnections::default();
        let mut monitor = all.monitor("shop/web");
        all.publish("shop/web", || Report {
            connections: Vec::new(),
            is_truncated: true,
        });

        for (rules, expected) in [(Version(1), 0), (Version(2), 1), (Version(2), 1)] {
            monitor.check(rules, |_| false);
            assert_eq!(monitor.generations.get("mtls_tcp"), expected, "{rules}");
        }
    }
}
