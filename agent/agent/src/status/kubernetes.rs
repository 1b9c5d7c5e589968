//! The `kubernetes` object of `/status`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_kubernetes::apply::ApplyStatus;
use agent_kubernetes::source::{LocalGateways, SourceStatus};
use agent_kubernetes::write_errors::WriteErrors;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::label_state::LabelState;
use crate::planner::PolicyPaths;

/// The sources of the status.
#[derive(Debug, Clone)]
pub struct KubernetesStatus {
    /// The watch of each kind.
    pub watches: SourceStatus,
    /// The MCS controller; `None` if the configuration disables writes.
    pub controller: Option<watch::Receiver<Arc<ApplyStatus>>>,
    /// The errors of all other writes.
    pub write_errors: WriteErrors,
    /// The gateways of this cluster.
    pub gateways: watch::Receiver<Arc<LocalGateways>>,
    /// Whether pods without a proxy follow `trafficDistribution`.
    pub prefers_zones: bool,
    /// Why some imported ports have no gateway port.
    pub ports_problem: watch::Receiver<Option<String>>,
    /// The effects of policies on failover and on local connections.
    pub(crate) policy_paths: watch::Receiver<PolicyPaths>,
    /// Why pods cannot resolve names under `clusterset.local`.
    pub dns_problem: watch::Receiver<Option<String>>,
    /// Why the copy of the identity files is out of date.
    pub identity_problem: watch::Receiver<Option<String>>,
    /// Why the self-test of the capture DaemonSet fails, by node. Only the leader knows it.
    pub capture_failures: watch::Receiver<BTreeMap<String, String>>,
    /// Running pods that should have a sidecar but have none.
    pub pods_without_sidecar: watch::Receiver<BTreeSet<String>>,
    pub labels: LabelState,
}

impl KubernetesStatus {
    /// The present status.
    pub fn render(&self) -> Value {
        let controller = self.controller.as_ref().map(|status| {
            let status = Arc::clone(&status.borrow());
            json!({"ok": status.ok(), "status": *status})
        });
        let gateways = Arc::clone(&self.gateways.borrow());
        let external = gateways
            .external
            .iter()
            .map(|gateway| gateway.address.to_string());

        let named = gateways
            .named
            .iter()
            .map(|gateway| format!("{}:{}", gateway.host, gateway.port));
        let external: Vec<String> = external.chain(named).collect();

        json!({
            "watches": self.watches.watches(),
            "heartbeat": {"problem": self.watches.heartbeat_problem()},
            "controller": controller,
            "write_errors": self.write_errors.list(),
            "gateways": {"ready": gateways.ready, "external": external, "problem": gateways.problem},
            "egress_ports": {"problem": *self.ports_problem.borrow()},
            "dns": {"problem": *self.dns_problem.borrow()},
            "papers": {"problem": *self.identity_problem.borrow()},
            "pods_without_sidecar": *self.pods_without_sidecar.borrow(),
            "labels": self.labels.status(),
        })
    }
}
