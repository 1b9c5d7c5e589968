//! The failures that the agent reports to the federation servers, where they become problems of
//! `isthmus check`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_kubernetes::apply::ApplyStatus;
use agent_xds::common::secret::bundle_problems;
use federation_client::ItemState;
use federation_health::{FailureKind, LocalFailures};
use tokio::time::Instant;

use super::StatusPage;
use super::kubernetes::KubernetesStatus;
use crate::control::nodes::self_test_failures;
use crate::report_limits;

/// A failure that ends sooner is not reported. Retries resolve those of a start, or of a restarted
/// API server.
const GRACE: Duration = Duration::from_secs(10);
/// No retry resolves these. A script that drains nodes must see the first two before its next step.
const WITHOUT_GRACE: [FailureKind; 4] = [
    FailureKind::NodeUnreachable,
    FailureKind::ReplicasShareNode,
    FailureKind::GatewayLimitReached,
    FailureKind::SidecarKilled,
];
/// How long a killed sidecar is reported.
const KILL_LIFETIME_MILLIS: u64 = 15 * 60_000;

/// Since when each kind of failure has lasted.
#[derive(Debug, Default)]
pub(crate) struct LastingFailures(BTreeMap<FailureKind, Instant>);

impl LastingFailures {
    /// Those of the `present` failures that have lasted long enough, cut to the limits of a report.
    pub(crate) fn update(&mut self, mut present: LocalFailures, now: Instant) -> LocalFailures {
        present.retain(|_, causes| !causes.is_empty());
        self.0.retain(|kind, _| present.contains_key(kind));
        present.retain(|kind, _| {
            let since = *self.0.entry(*kind).or_insert(now);
            now >= since + GRACE || WITHOUT_GRACE.contains(kind)
        });
        present
            .into_iter()
            .map(|(kind, causes)| (kind, report_limits::causes(causes)))
            .collect()
    }
}

impl StatusPage {
    /// The causes of each kind of failure at this moment.
    pub(crate) fn failures(&self) -> LocalFailures {
        let kubernetes = self.kubernetes.as_ref();
        let dns = kubernetes.and_then(|status| status.dns_problem.borrow().clone());
        let identity = kubernetes.and_then(|status| status.identity_problem.borrow().clone());
        let backup = self
            .replica
            .as_ref()
            .and_then(|replica| replica.backup_problem.borrow().clone());
        let backup = backup.map(|error| format!("Secrets with the last valid state: {error}"));

        LocalFailures::from([
            (FailureKind::WatchesFailing, self.failed_reads()),
            (
                FailureKind::WritesRejected,
                kubernetes
                    .into_iter()
                    .flat_map(failed_writes)
                    .chain(backup)
                    .collect(),
            ),
            (FailureKind::DnsNotForwarded, Vec::from_iter(dns)),
            (FailureKind::NodeSelfTestFailed, self.failed_nodes()),
            (
                FailureKind::EnvoyUntested,
                agent_xds::release::untested(&self.xds.nodes()),
            ),
            (FailureKind::ImportsIncomplete, self.missing_imports()),
            (FailureKind::ExportsUnavailable, self.missing_exports()),
            (FailureKind::TrafficOverridden, self.active_overrides()),
            (
                FailureKind::HealthCheckFailing,
                self.health_checks
                    .borrow()
                    .problems
                    .values()
                    .cloned()
                    .collect(),
            ),
            (
                FailureKind::ZoneWithoutGateway,
                self.zones_without_gateway(),
            ),
            (FailureKind::FailoverRestricted, self.restricted_failovers()),
            (FailureKind::ConnectionsDirect, self.direct_active_exports()),
            (FailureKind::SidecarKilled, self.killed_sidecars()),
            (FailureKind::LinkLossy, self.lossy_links()),
            (FailureKind::TermConflict, self.term_conflicts()),
            (
                FailureKind::NameConstraintsMissing,
                Vec::from_iter(self.missing_name_constraints()),
            ),
            (FailureKind::TrustIncomplete, self.incomplete_bundles()),
            (
                FailureKind::JwksUnavailable,
                self.jwks_failures.borrow().values().cloned().collect(),
            ),
            (
                FailureKind::CaUnmanaged,
                self.trust_problem
                    .borrow()
                    .iter()
                    .cloned()
                    .chain(identity)
                    .collect(),
            ),
        ])
    }

    fn active_overrides(&self) -> Vec<String> {
        let now = self.now();
        let source = self.source.borrow();
        let active = source
            .objects
            .traffic_overrides
            .iter()
            .filter(|(_, it)| it.is_active(now));

        active
            .map(|(key, it)| {
                format!(
                    "TrafficOverride {key} sets {} to {}",
                    it.scope.describe(&it.cluster),
                    it.traffic
                )
            })
            .collect()
    }

    /// Each cluster reports its own bundle, and all report the federated ones.
    fn incomplete_bundles(&self) -> Vec<String> {
        let view = Arc::clone(&self.view.borrow());
        let bundles = view
            .bundles
            .values()
            .filter(|it| it.federated || it.trust_domain == self.plan.trust_domain);
        bundles.flat_map(bundle_problems).collect()
    }

    fn missing_name_constraints(&self) -> Option<String> {
        let signing_ca = Arc::clone(&self.trust.borrow().signing_ca);
        if !self.expects_name_constraints
            || signing_ca.chain().name_constraints().limits_host_names()
        {
            return None;
        }

        let cause = "its issuer has dropped the requested name constraints; use an issuer whose own CA \
                     has them, or set agent.ca.nameConstraints=false";
        Some(cause.to_owned())
    }

    fn term_conflicts(&self) -> Vec<String> {
        let local = self.local.borrow();
        local
            .term_conflicts
            .iter()
            .map(|(service, active)| {
                format!(
                    "{service} has the term {} here and in {}, which stays active",
                    active.term, active.cluster
                )
            })
            .collect()
    }

    fn killed_sidecars(&self) -> Vec<String> {
        let Some(published) = self.ir.borrow().clone() else {
            return Vec::new();
        };

        let now = self.now();
        let mut causes = Vec::new();
        for pod in published.ir.workloads.iter() {
            if let Some(killed_at) = pod.sidecar_killed_at
                && now.since(killed_at) < KILL_LIFETIME_MILLIS
            {
                causes.push(format!("the sidecar of {} was killed", pod.key()));
            }
        }
        causes
    }

    fn lossy_links(&self) -> Vec<String> {
        let inputs = self.failover_inputs.borrow();
        let lossy = inputs
            .links
            .iter()
            .filter(|(_, link)| link.is_lossy && link.is_reachable());

        lossy
            .map(|(cluster, _)| format!("many packets to or from {cluster} are lost"))
            .collect()
    }

    fn failed_reads(&self) -> Vec<String> {
        let Some(KubernetesStatus {
            watches: source, ..
        }) = &self.kubernetes
        else {
            return Vec::new();
        };

        let agent = self
            .replica
            .as_ref()
            .map_or("the agent", |replica| &replica.name);

        let stale = source
            .heartbeat_problem()
            .map(|problem| format!("the view of {agent} may be stale: {problem}"));
        let watches = source.watches().into_iter();
        let watches =
            watches.filter_map(|watch| Some(format!("{}: {}", watch.kind, watch.problem?)));
        stale.into_iter().chain(watches).collect()
    }

    fn failed_nodes(&self) -> Vec<String> {
        let capture = self
            .kubernetes
            .as_ref()
            .map(|status| status.capture_failures.borrow().clone());
        let nodes = self_test_failures(&self.xds.nodes(), &capture.unwrap_or_default());
        nodes
            .into_iter()
            .map(|(node, cause)| format!("{node}: {cause}"))
            .collect()
    }

    fn missing_imports(&self) -> Vec<String> {
        let ports = self
            .kubernetes
            .as_ref()
            .and_then(|status| status.ports_problem.borrow().clone());
        let left_out = self.over_budget.borrow().clone().into_iter().map(|(cluster, service)| {
            format!("{service} of {cluster} is ignored, because the exports of that cluster exceed their share of the memory for imports; remove some, or raise agent.resources.limits.memory")
        });

        let connected = self
            .gateways
            .all()
            .into_iter()
            .filter(|(_, gateway)| gateway.open_watches > 0);

        let of_gateways = connected.flat_map(|(name, gateway)| {
            gateway
                .problems
                .into_iter()
                .map(move |problem| format!("east-west gateway {name}: {problem}"))
        });

        ports
            .into_iter()
            .chain(of_gateways)
            .chain(left_out)
            .collect()
    }

    fn missing_exports(&self) -> Vec<String> {
        let has_exports = !self.local.borrow().exports.is_empty();
        let own = self.view.borrow().clusters.get(&self.plan.cluster).cloned();
        let mut causes = Vec::new();

        if has_exports
            && own.is_some_and(|own| !own.has_no_inbound() && own.gateway_host_ports().is_empty())
        {
            causes.extend(
                self.kubernetes
                    .as_ref()
                    .and_then(|status| status.gateways.borrow().problem.clone()),
            );
        }

        if let Some(client) = self.client.get() {
            for (service, state) in client.publish.borrow().exports.iter() {
                if let ItemState::Refused { message, .. } = state {
                    causes.push(format!("the servers reject {service}: {message}"));
                }
            }
        }

        causes
    }
}

fn failed_writes(status: &KubernetesStatus) -> Vec<String> {
    let of_imports = status
        .controller
        .as_ref()
        .map(|controller| failed_imports(&controller.borrow()));

    of_imports
        .into_iter()
        .flatten()
        .chain(status.write_errors.list())
        .collect()
}

fn failed_imports(status: &ApplyStatus) -> Vec<String> {
    let paused = status.paused.iter().map(|writes| writes.message.clone());
    let failing = status
        .failing
        .iter()
        .map(|write| format!("{}: {}", write.object, write.message));
    let reverted = status
        .write_conflicts
        .iter()
        .map(|object| format!("{object}: another controller keeps changing it"));

    // Some platforms publish the ClusterProperties themselves, and no traffic depends on them.
    let foreign = status
        .unmanaged
        .iter()
        .filter(|object| !object.starts_with("ClusterProperty "));
    let foreign = foreign.map(|object| {
        format!("{object}: it belongs to another controller, so the import has no address")
    });

    paused
        .chain(failing)
        .chain(reverted)
        .chain(foreign)
        .collect()
}

#[cfg(test)]
mod tests {
    use federation_health::local_failure::MAX_CAUSES;

    use super::*;

    #[test]
    fn failure_is_reported_while_it_lasts_longer_than_the_grace_period() {
        let mut lasting = LastingFailures::default();
        let start = Instant::now();

        let failures = |count: usize| -> LocalFailures {
            [(
                FailureKind::WritesRejected,
                (0..count).map(|number| number.to_string()).collect(),
            )]
            .into()
        };

        assert!(lasting.update(failures(1), start).is_empty());
        assert_eq!(lasting.update(failures(1), start + GRACE), failures(1));
        assert_eq!(
            lasting.update(failures(500), start + GRACE)[&FailureKind::WritesRejected].len(),
            MAX_CAUSES
        );

        assert!(lasting.update(failures(0), start + 2 * GRACE).is_empty());
        assert!(
            lasting.update(failures(1), start + 3 * GRACE).is_empty(),
            "a new failure has a new grace period"
        );
    }
}
