//! Reports the cluster's measurements to the federation servers: links, gateways, Envoys, requests,
//! demand and failures.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use agent_dns::SharedTable;
use agent_xds::status::Nodes;
use agent_xds::{NodeStatus, TrafficCollector};
use federation_health::diagnostics::MAX_NOTES;
use federation_health::measurements::{GatewayState, Measurements, ProxyState};
use federation_health::{Diagnostics, FailureKind};
use federation_kit::build_info;
use federation_kit::channel::wait_until;
use federation_kit::drain::DrainWatcher;
use federation_model::certificate_kind::{EarliestEnds, keep_earliest};
use federation_model::traffic::{TrafficKey, TrafficReport, TrafficStats};
use federation_model::{CertificateKind, DrainScope, FailoverInputs, Link, UnixMillis};
use tokio::sync::mpsc::error::SendTimeoutError;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::control::GatewayStatus;
use crate::control::probes::{Probes, link_samples};
use crate::peer_health::DISCONNECTED_AFTER;
use crate::replicas::tasks::Replicas;
use crate::report_limits;
use crate::status::StatusPage;
use crate::status::failures::LastingFailures;

/// Report interval without changes.
const INTERVAL: Duration = Duration::from_secs(5);
/// The report after a change of the failures still has traffic from before the change. The next one
/// follows after this time, which includes a report of each gateway.
const FOLLOW_UP_INTERVAL: Duration = Duration::from_millis(1_200);
/// A change of the demand is reported at most this often.
const DEMAND_INTERVAL: Duration = Duration::from_secs(1);
/// How long changes are collected before they are reported.
const DELAY: Duration = Duration::from_millis(100);
/// A replaced gateway has a new name. The old one is reported for this time, or until another one
/// is connected.
const REPORTED_AFTER_DISCONNECT: Duration = Duration::from_secs(60);

/// The sources of the measurements.
#[derive(Debug)]
pub(crate) struct Measuring {
    pub(crate) status: StatusPage,
    /// The gateways and proxies that delay a CA rotation.
    pub(crate) delaying_rotation: watch::Receiver<BTreeSet<String>>,
    pub(crate) probes: Probes,
    pub(crate) traffic: TrafficCollector,
    pub(crate) dns: SharedTable,
    pub(crate) replicas: Option<Replicas>,
    pub(crate) reports: mpsc::Sender<Measurements>,
}

impl Measuring {
    /// Reports after each important change, and otherwise periodically, until the drain begins.
    pub(crate) async fn run(mut self, drain: DrainWatcher) {
        let mut last = Instant::now();
        let mut inputs = Arc::clone(&self.status.failover_inputs.borrow());
        let mut connected = BTreeMap::new();
        let mut failures = LastingFailures::default();
        let mut load = self.status.loads.subscribe();
        let mut demand = Arc::default();
        let mut emptied = BTreeMap::new();
        let mut interval = INTERVAL;

        loop {
            let demand_changed = async {
                sleep_until(last + DEMAND_INTERVAL).await;
                wait_until(&mut load, |state| state.total != demand).await;
            };
            let have_gateways_changed = |statuses: &BTreeMap<_, _>| {
                connections(statuses) != connected || emptied_drains(statuses) != emptied
            };

            let due = last + std::mem::replace(&mut interval, INTERVAL);
            tokio::select! {
                () = sleep_until(due) => {}
                Ok(()) = self.status.failover_inputs.changed() => {}
                () = self.status.gateways.wait_for(have_gateways_changed) => {}
                () = demand_changed => {}
                () = self.traffic.failures_changed() => interval = FOLLOW_UP_INTERVAL,
                () = drain.wait() => return,
            }

            sleep(DELAY).await;
            let statuses = self.status.gateways.all();
            connected = connections(&statuses);
            emptied = emptied_drains(&statuses);
            demand = Arc::clone(&load.borrow().total);

            let interval_ms = u32::try_from(last.elapsed().as_millis()).unwrap_or(u32::MAX);
            last = Instant::now();

            let earlier = std::mem::replace(
                &mut inputs,
                Arc::clone(&self.status.failover_inputs.borrow_and_update()),
            );
            for cluster in inputs.recovered(&earlier) {
                self.traffic.recovered(cluster);
            }

            let measurements = Measurements {
                demand: BTreeMap::clone(&demand),
                ..self.measure(&inputs, &statuses, &mut failures, interval_ms, last)
            };

            let of_cluster = match &self.replicas {
                Some(replicas) => replicas.merge(measurements),
                None => Some(measurements),
            };

            // The client takes no reports after the end of a term, or without a server.
            if let Some(measurements) = of_cluster
                && let Err(SendTimeoutError::Closed(_)) =
                    self.reports.send_timeout(measurements, INTERVAL).await
            {
                return;
            }
        }
    }

    /// The certificates of this replica, and of the gateways and proxies that are connected to it.
    fn certificates(&self, gateways: &BTreeMap<String, GatewayStatus>) -> EarliestEnds {
        let mut ends = self.status.certificates.earliest_ends();
        ends.extend(self.status.xds.certificates());

        for gateway in gateways.values() {
            if let Some(lifetime) = gateway.certificate
                && gateway.open_watches > gateway.remote_watches
            {
                keep_earliest(&mut ends, CertificateKind::Gateway, lifetime);
            }
        }
        ends
    }

    /// `None` unless a server has just told the time.
    fn clock_offset_ms(&self) -> Option<i64> {
        let watch = self.status.client.get()?.watch.borrow();
        if watch.last_message_at?.elapsed() > DISCONNECTED_AFTER {
            return None;
        }
        Some(UnixMillis::of(SystemTime::now()).offset_from(watch.now()?))
    }

    /// The measurements of this replica, without the demand. Resets the counts of the traffic.
    fn measure(
        &self,
        inputs: &Arc<FailoverInputs>,
        statuses: &BTreeMap<String, GatewayStatus>,
        failures: &mut LastingFailures,
        interval_ms: u32,
        now: Instant,
    ) -> Measurements {
        let nodes = self.status.xds.nodes();
        let missing = self
            .status
            .kubernetes
            .as_ref()
            .map(|status| report_limits::pods(&status.pods_without_sidecar.borrow()));

        let ir = self
            .status
            .ir
            .borrow()
            .clone()
            .map(|published| published.ir);

        let mut links = link_samples(&self.probes, Instant::now());
        for (cluster, sample) in &mut links {
            // The dashboard shows an outage only when failover has confirmed it.
            sample.reachable |= inputs.links.get(cluster).is_some_and(Link::is_reachable);
        }

        let mut present = self.status.failures();
        present.insert(
            FailureKind::GatewayLimitReached,
            self.traffic.reached_limits(),
        );
        if let Some(replicas) = &self.replicas {
            replicas.add_failures(&mut present);
        }

        Measurements {
            version: build_info::version().to_owned(),
            agents: BTreeMap::new(),
            inputs: Arc::clone(inputs),
            links,
            gateways: gateway_states(statuses),
            envoys: u32::try_from(nodes.len()).unwrap_or(u32::MAX),
            failing_targets: self.traffic.failing_targets(),
            traffic: self.take_traffic(interval_ms),
            proxies: proxy_states(nodes, &self.delaying_rotation.borrow()),
            policy_problems: policy_problems(&self.status),
            failures: failures.update(present, now),
            pods_without_sidecar: missing.unwrap_or_default(),
            rules: ir
                .as_deref()
                .map(agent_diagnostics::reported)
                .unwrap_or_default(),
            access: ir
                .as_deref()
                .map(agent_diagnostics::reported_access)
                .unwrap_or_default(),
            demand: BTreeMap::new(),
            drained_connections: drained_connections(statuses),
            certificates: self.certificates(statuses),
            clock_offset_ms: self.clock_offset_ms(),
            diagnostics: Diagnostics {
                denials: self.traffic.denials().into_iter().take(MAX_NOTES).collect(),
                ..self.status.diagnostics()
            },
        }
    }

    fn take_traffic(&self, interval_ms: u32) -> TrafficReport {
        let mut report = self.traffic.take();
        report.interval_ms = interval_ms;

        for (service, unresolved) in self.dns.take_queries_for_removed() {
            let key = TrafficKey {
                import: Some((service, None)),
                edge: None,
            };
            let stats = TrafficStats {
                unresolved,
                ..TrafficStats::default()
            };
            report.record(&key, &stats);
        }
        report
    }
}

/// The security policies that are not enforced as written.
fn policy_problems(status: &StatusPage) -> Vec<String> {
    let source = status.source.borrow();
    let routes = status.route_problems.borrow();
    let problems = source
        .problems
        .iter()
        .chain(routes.iter())
        .filter(|problem| problem.concerns_security());
    report_limits::problems(problems)
}

/// Which gateways are connected.
fn connections(statuses: &BTreeMap<String, GatewayStatus>) -> BTreeMap<String, bool> {
    statuses
        .iter()
        .map(|(name, status)| (name.clone(), status.open_watches > 0))
        .collect()
}

/// The remaining connections of each drain that all connected gateways have counted. A partial sum
/// could report zero too early.
fn drained_connections(statuses: &BTreeMap<String, GatewayStatus>) -> BTreeMap<DrainScope, u32> {
    let counts = || {
        statuses
            .values()
            .filter(|it| it.open_watches > 0)
            .map(|it| &it.drained_connections)
    };

    let sum = |scope: &DrainScope| {
        let open = counts().try_fold(0_u32, |sum, counts| {
            Some(sum.saturating_add(*counts.get(scope)?))
        })?;
        Some((scope.clone(), open))
    };

    counts()
        .take(1)
        .flat_map(BTreeMap::keys)
        .filter_map(sum)
        .collect()
}

/// Whether each of these drains has no connection left.
fn emptied_drains(statuses: &BTreeMap<String, GatewayStatus>) -> BTreeMap<DrainScope, bool> {
    drained_connections(statuses)
        .into_iter()
        .map(|(scope, open)| (scope, open == 0))
        .collect()
}

fn proxy_states(
    nodes: Nodes,
    delaying_rotation: &BTreeSet<String>,
) -> BTreeMap<String, ProxyState> {
    let state = |(name, status): (String, NodeStatus)| {
        let connected = status.connected_at.map_or(0, |at| at.elapsed().as_millis());
        let connected_ms = u64::try_from(connected).unwrap_or(u64::MAX);
        (
            name,
            ProxyState {
                connected_ms,
                problem: status.problem().cloned(),
            },
        )
    };

    let mut by_name: BTreeMap<_, _> = nodes.into_iter().map(state).collect();
    for name in delaying_rotation {
        let problem = "delays a CA rotation: it has not confirmed the new certificates; restart it";
        by_name.entry(name.clone()).or_default().problem = Some(problem.to_owned());
    }

    report_limits::proxies(&by_name)
}

fn gateway_states(statuses: &BTreeMap<String, GatewayStatus>) -> BTreeMap<String, GatewayState> {
    let any_connected = statuses.values().any(|status| status.open_watches > 0);
    let is_current = |status: &GatewayStatus| {
        let age = status.disconnected_at.map(|at| at.elapsed());
        age.is_none_or(|age| !any_connected || age < REPORTED_AFTER_DISCONNECT)
    };

    let state = |status: &GatewayStatus| GatewayState {
        version: status.program_version.clone(),
        connected: status.open_watches > 0,
        problems: status.problems.clone(),
    };

    let current = statuses.iter().filter(|(_, status)| is_current(status));
    current
        .map(|(name, status)| (name.clone(), state(status)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_of_a_drain_are_known_when_all_connected_gateways_have_counted() {
        for (gateways, expected) in [
            (&[(1, Some(2)), (1, Some(3)), (0, None)][..], Some(5)),
            (&[(1, Some(0)), (1, None)], None),
            (&[(1, None), (1, Some(0))], None),
            (&[], None),
        ] {
            let status = |(index, (open_watches, open)): (usize, &(usize, Option<u32>))| {
                let drained_connections = open
                    .iter()
                    .map(|open| (DrainScope::Cluster, *open))
                    .collect();

                let open_watches = *open_watches;
                (
                    index.to_string(),
                    GatewayStatus {
                        open_watches,
                        drained_connections,
                        ..Default::default()
                    },
                )
            };

            let sums = drained_connections(&gateways.iter().enumerate().map(status).collect());
            assert_eq!(
                sums.get(&DrainScope::Cluster).copied(),
                expected,
                "{gateways:?}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stopped_gateways_are_reported_until_another_one_replaces_them() {
        let status = |open_watches, disconnected_at| GatewayStatus {
            open_watches,
            disconnected_at,
            ..GatewayStatus::default()
        };

        let stopped = status(0, Some(Instant::now()));
        let mut statuses = BTreeMap::from([("a".to_owned(), stopped)]);

        let reported = |statuses: &BTreeMap<_, _>| -> Vec<(String, bool)> {
            gateway_states(statuses)
                .into_iter()
                .map(|(name, gateway)| (name, gateway.connected))
                .collect()
        };

        tokio::time::advance(REPORTED_AFTER_DISCONNECT * 2).await;
        assert_eq!(reported(&statuses), [("a".to_owned(), false)]);

        statuses.insert("b".to_owned(), status(1, None));
        assert_eq!(reported(&statuses), [("b".to_owned(), true)]);
    }
}
