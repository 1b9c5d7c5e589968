//! Closes the open connections that a changed policy, a revocation or a promotion ends, and keeps
//! the others.
//!
//! Envoy authorizes a connection only once, and can close only all connections of a filter chain.
//! So each Envoy reports the clients of its open connections with its statistics, and the agent
//! replaces a chain only if one of them is now denied. `promotions` and `revocations` do the same
//! for the servers to which the Envoy has connected.

pub(crate) mod calls;
pub(crate) mod chains;
mod generations;
mod promotions;
pub(crate) mod report;
mod revocations;
mod revoked_servers;

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use agent_ir::Ir;
use tokio::sync::watch;

use self::calls::CalledPort;
use self::generations::{ALL_CHAINS, Generations};
use self::promotions::{Observation, PromotionMonitor};
use self::report::{OpenConnection, Report};
use self::revocations::RevocationMonitor;
use crate::node::NodeInfo;
use crate::resource::{Resources, Version};
use crate::status::ConnectionStatus;

/// Number of reports that are checked after a change. A connection that began just before it
/// appears in the second or third.
const CHECKED_REPORTS: u8 = 4;
/// Number of checked reports after which all denied clients are known.
const COMPLETE_REPORTS: u8 = 3;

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
            ir: None,
            promotions: PromotionMonitor::default(),
            revocations: RevocationMonitor::default(),
            applied_sequence: 0,
            is_applied: false,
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
    generations: Generations,
    /// The version of the rules.
    rules: Option<Version>,
    /// Whether they changed since all connections were last closed.
    has_changed: bool,
    remaining_reports: u8,
    ir: Option<Arc<Ir>>,
    promotions: PromotionMonitor,
    revocations: RevocationMonitor,
    /// The last configuration that Envoy has accepted completely.
    applied_sequence: u64,
    /// Whether it includes the last promotion, revocation and closing.
    is_applied: bool,
}

/// The result of a report.
#[derive(Debug)]
pub(crate) struct CheckedReport {
    pub(crate) status: ConnectionStatus,
    /// Whether the resources of the Envoy must be computed again.
    pub(crate) needs_update: bool,
    /// The ports to which the clients of the Envoy have started calls since the previous report.
    pub(crate) newly_called: Vec<CalledPort>,
}

impl ConnectionMonitor {
    /// Waits for the next report. Cancel-safe.
    pub(crate) async fn reported(&mut self) {
        if self.reports.changed().await.is_err() {
            std::future::pending().await
        }
    }

    /// Checks the servers of a new report.
    pub(crate) fn check_report(&mut self, node: &NodeInfo, now: Instant) -> CheckedReport {
        let report = self.reports.borrow();
        let seen = Observation {
            node,
            report: &report,
            is_current: self.is_applied,
            now,
        };

        let before = self.generations.clone();
        let mut outdated_services = BTreeSet::new();
        let mut has_new_version = false;
        if let Some(ir) = &self.ir {
            if self.is_applied {
                let revoked = self.revocations.check(ir, node, &report);
                self.generations.advance_each(revoked.chains);
                has_new_version = revoked.has_new_version;
            }
            outdated_services = self.promotions.check(ir, seen, &mut self.generations);
        }

        let has_closed = self.generations != before;
        let has_changed = has_closed || has_new_version;
        self.is_applied &= !has_changed;

        // Only the resources of the Envoy say which clients are denied.
        let checks_clients = self.remaining_reports > 0;
        let may_find_clients = self.remaining_reports > CHECKED_REPORTS + 1 - COMPLETE_REPORTS;
        self.remaining_reports = self.remaining_reports.saturating_sub(1);

        let status = ConnectionStatus {
            checked_at: now,
            checked_sequence: (!report.hides_calls).then_some(self.applied_sequence),
            outdated_services,
            is_closing: !self.is_applied
                || report.is_draining
                || may_find_clients
                || self.revocations.awaits_report(),
        };
        CheckedReport {
            status,
            needs_update: has_changed || checks_clients,
            newly_called: report.newly_called.clone(),
        }
    }

    /// Closes the connections that a promotion in `ir` ends, as far as they are known.
    pub(crate) fn follow(&mut self, ir: &Arc<Ir>, node: &NodeInfo, now: Instant) {
        let report = self.reports.borrow();
        let seen = Observation {
            node,
            report: &report,
            is_current: false,
            now,
        };

        let before = self.ir.replace(Arc::clone(ir));
        if let Some(before) = &before
            && self
                .promotions
                .follow(before, ir, seen, &mut self.generations)
        {
            self.is_applied = false;
            self.promotions.check(ir, seen, &mut self.generations);
        }
        if self.revocations.follow(before, ir) {
            self.is_applied = false;
        }
    }

    /// Changes the chains whose connections must end, and stores what the next agent needs in the
    /// versions of the listeners.
    pub(crate) fn apply(&self, listeners: &mut Resources) {
        self.generations.apply(listeners);
        self.revocations.apply(listeners);
    }

    /// Reads the versions of the listeners that Envoy already has. Returns whether [`Self::apply`]
    /// now has another result.
    pub(crate) fn restore(&mut self, versions: &[&str]) -> bool {
        let has_generations = self.generations.restore(versions);
        let has_revocations = self.revocations.restore(versions);
        has_generations || has_revocations
    }

    /// Records that Envoy has accepted all its resources.
    pub(crate) fn record_applied(&mut self, sequence: u64) {
        self.applied_sequence = sequence;
        self.is_applied = true;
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

        let report = self.reports.borrow();
        if report.is_truncated && std::mem::take(&mut self.has_changed) {
            self.generations.advance(ALL_CHAINS);
            self.is_applied = false;
        }

        for open in &report.connections {
            if open.generation == self.generations.get(&open.chain) && is_denied(open) {
                self.generations.advance(&open.chain);
                self.is_applied = false;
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
            ..Report::default()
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
            is_truncated: true,
            ..Report::default()
        });

        for (rules, expected) in [(Version(1), 0), (Version(2), 1), (Version(2), 1)] {
            monitor.check(rules, |_| false);
            assert_eq!(monitor.generations.get("mtls_tcp"), expected, "{rules}");
        }
    }
}
