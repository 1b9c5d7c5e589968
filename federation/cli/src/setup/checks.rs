//! The names of the checks of `install`, `join` and `upgrade`. They are stable, because scripts
//! pass them to `--skip-check`.

use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::failure::Failure;
use crate::output::note;

/// A check that an operator can skip.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    /// The version of Kubernetes, and your permissions.
    Access,
    /// A ready node has an internal address, if node ports need one. Warns about CPUs that the
    /// image may lack.
    Nodes,
    /// The StorageClass of the federation server exists.
    Storage,
    /// The VIPs overlap with no pod, Service or node, and pods of one network do not overlap.
    Addresses,
    /// The node ports are free.
    NodePorts,
    /// The CNI tolerates the plugin of ambient mode.
    Cni,
    /// Warns if a NetworkPolicy isolates the system namespace.
    NetworkPolicy,
    /// Warns if the clock of a node differs from the clock of this machine.
    Clocks,
    /// The API server accepts the objects of the chart.
    Objects,
    /// Pod security, quotas and admission policies accept each kind of pod.
    Pods,
    /// The API server accepts the Service and the EndpointSlice of an import from the agent.
    AgentWrites,
    /// Pods reach the federation servers.
    Servers,
    /// Pods resolve names under clusterset.local.
    Dns,
    /// Pods reach an imported service. The check dns needs this one.
    Import,
    /// The API server reaches the webhook of the agent.
    Webhook,
    /// A request passes through a sidecar.
    Sidecar,
    /// No socket load balancer hides the addresses of Services from proxies.
    SocketLb,
    /// A request passes through the node proxy.
    Ambient,
}

impl Check {
    /// Names this check in one of its failures.
    pub(crate) fn failed(self, failure: Failure) -> Failure {
        let skip = format!("--skip-check {self} skips this check");
        let next = failure
            .next_step()
            .map_or_else(|| skip.clone(), |next| format!("{next}; {skip}"));

        Failure::new(
            failure.kind(),
            format!("{} (check {self})", failure.cause()),
        )
        .hint(next)
    }
}

/// Prints the notes of a platform, and returns those that end the command. None does in an existing
/// installation, which may need the command for a repair.
pub(crate) fn triage(
    notes: Vec<(Option<Check>, Failure)>,
    skipped: &[Check],
    is_installed: bool,
) -> Vec<Failure> {
    let mut problems = Vec::new();
    for (check, note) in notes {
        match check {
            Some(check) if skipped.contains(&check) => {}
            Some(check) if !is_installed => problems.push(check.failed(note)),
            _ => warn(&note),
        }
    }

    problems
}

/// Prints a problem that does not end the command.
pub(crate) fn warn(problem: &Failure) {
    note(format_args!("warning: {}", problem.cause()));
    if let Some(next) = problem.next_step() {
        note(format_args!("hint: {next}"));
    }
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value()
            .map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}
