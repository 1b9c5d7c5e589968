//! Closes the connections of one Envoy to an old primary.
//!
//! Closing a filter chain that several services share also ends their streams. So that happens only
//! in an Envoy that reports such a connection, and only if no narrower chain has ended it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use agent_data_plane::ServicePortId;
use agent_ir::{Ir, Proxy};
use agent_policy::Domain;
use federation_model::ServiceId;

use super::calls::{CalledPort, OpenCalls};
use super::chains::PortChains;
use super::generations::Generations;
use super::report::Report;
use crate::node::NodeInfo;

/// How long requests to an old primary may continue before their filter chain is closed.
const REQUEST_GRACE: Duration = Duration::from_secs(2);

/// Checks the open calls of one Envoy against the active clusters.
#[derive(Debug, Default)]
pub(super) struct PromotionMonitor {
    /// The ports that were promoted while the Envoy was connected.
    promoted: BTreeSet<ServicePortId>,
    /// What has been closed since the last promotion of each port.
    closings: BTreeMap<CalledPort, Closing>,
}

/// Each group of [`PortChains`] is closed at most once for a promotion.
#[derive(Debug)]
struct Closing {
    since: Instant,
    has_closed_earlier: bool,
    has_closed_others: bool,
}

/// What the monitor knows about its Envoy.
#[derive(Debug, Clone, Copy)]
pub(super) struct Observation<'a> {
    pub(super) node: &'a NodeInfo,
    pub(super) report: &'a Report,
    /// Whether the report is later than the last promotion, revocation and closing.
    pub(super) is_current: bool,
    pub(super) now: Instant,
}

impl PromotionMonitor {
    /// Returns whether `ir` has a new promotion.
    pub(super) fn follow(
        &mut self,
        before: &Ir,
        ir: &Ir,
        seen: Observation<'_>,
        generations: &mut Generations,
    ) -> bool {
        let proxy = seen.node.proxy(ir);
        let mut has_promotion = false;

        for change in ir.clusterset.imports.changes(&before.clusterset.imports) {
            let old = change.before.and_then(|it| it.port.active.as_ref());
            let new = change.after.and_then(|it| it.port.active.as_ref());
            if old == new {
                continue;
            }

            has_promotion = true;
            self.closings.retain(|called, _| called.port != *change.key);
            if new.is_some_and(|it| it.term > 0) {
                self.promoted.insert(change.key.clone());
            } else {
                self.promoted.remove(change.key);
            }

            // These chains need no report, which would lack the latest connections.
            if old
                .zip(new)
                .is_some_and(|(old, new)| old.cluster != new.cluster)
            {
                for domain in [Domain::Cluster, Domain::Clusterset] {
                    let port = change.key.clone();
                    let called = CalledPort { domain, port };
                    if called
                        .endpoints(proxy)
                        .is_some_and(|it| it.active.is_some())
                    {
                        generations.advance_each(PortChains::new(proxy, &called).own);
                        self.closings.insert(called, Closing::new(seen.now));
                    }
                }
            }
        }

        has_promotion
    }

    /// Closes what the report shows. Returns the services with a connection to an old primary.
    pub(super) fn check(
        &mut self,
        ir: &Ir,
        seen: Observation<'_>,
        generations: &mut Generations,
    ) -> BTreeSet<ServiceId> {
        let proxy = seen.node.proxy(ir);
        let mut closed = BTreeSet::new();
        let mut outdated = BTreeSet::new();
        for calls in &seen.report.calls {
            if self.is_outdated(proxy, calls) {
                outdated.insert(calls.to.port.service.clone());
                closed.extend(self.next_chains(proxy, calls, seen));
            }
        }

        generations.advance_each(closed);
        outdated
    }

    fn is_outdated(&self, proxy: Proxy<'_>, calls: &OpenCalls) -> bool {
        let CalledPort { port, .. } = &calls.to;
        let Some(active) = calls.to.endpoints(proxy).and_then(|it| it.active.as_ref()) else {
            return false;
        };
        if let Some(cluster) = &calls.active {
            return *cluster != active.cluster;
        }

        // These calls are older than the annotation, or than the upgrade from release 0.5, and can
        // lead to any cluster. An old primary can have missed the promotion while its agent was
        // off, and no gateway closes the connections to its own pods.
        let clusterset = &proxy.ir.clusterset;
        let is_standby =
            active.cluster != clusterset.trust.cluster && clusterset.exports.contains_key(port);
        self.promoted.contains(port) || (active.term > 0 && is_standby)
    }

    /// The chains to close for outdated calls.
    fn next_chains(
        &mut self,
        proxy: Proxy<'_>,
        calls: &OpenCalls,
        seen: Observation<'_>,
    ) -> BTreeSet<String> {
        let PortChains {
            mut own,
            earlier,
            others,
        } = PortChains::new(proxy, &calls.to);

        let mut chains = BTreeSet::new();
        let closing = self.closings.entry(calls.to.clone()).or_insert_with(|| {
            chains.append(&mut own);
            Closing::new(seen.now)
        });

        let has_waited = seen.now >= closing.since + REQUEST_GRACE;
        if calls.active.is_none() && !closing.has_closed_earlier {
            closing.has_closed_earlier = true;
            closing.since = seen.now;
            chains.extend(earlier);
        } else if has_waited
            && seen.is_current
            && !seen.report.is_draining
            && !closing.has_closed_others
        {
            closing.has_closed_others = true;
            // A connection can have begun after the new chain, and before the new endpoints.
            chains.extend(own.into_iter().chain(others));
        }
        chains
    }
}

impl Closing {
    fn new(since: Instant) -> Self {
        Self {
            since,
            has_closed_earlier: false,
            has_closed_others: false,
        }
    }
}
