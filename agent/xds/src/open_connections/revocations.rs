//! Finds the filter chains of one Envoy that can have a connection to a revoked server.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use agent_data_plane::Via;
use agent_ir::Ir;

use super::calls::CalledPort;
use super::chains::PortChains;
use super::report::Report;
use super::revoked_servers::{RevocationsHash, RevokedServer};
use crate::node::NodeInfo;
use crate::outbound;
use crate::resource::{Resource, Resources};

/// Precedes the checked revocations in the version of a listener. The next agent gets them back
/// from Envoy.
const PREFIX: &str = "revocations:";

/// Checks the open calls of one Envoy against each revocation once.
#[derive(Debug, Default)]
pub(super) struct RevocationMonitor {
    /// The revocations against which the calls were last checked. `None` before the first IR.
    checked: Option<RevocationsHash>,
    /// Whether `checked` is from an earlier stream, so that revocations can have been missed.
    is_restored: bool,
    /// The revocations that wait for the next report.
    pending: Option<Pending>,
}

#[derive(Debug)]
struct Pending {
    /// The last IR that had the endpoints of these servers.
    before: Arc<Ir>,
    servers: Vec<RevokedServer>,
}

/// The result of a report.
#[derive(Debug)]
pub(super) struct RevokedCalls {
    /// The chains to close.
    pub(super) chains: BTreeSet<String>,
    /// Whether [`RevocationMonitor::apply`] now has another result.
    pub(super) has_new_version: bool,
}

impl RevocationMonitor {
    /// Returns whether `ir` has a new revocation.
    pub(super) fn follow(&mut self, before: Option<Arc<Ir>>, ir: &Ir) -> bool {
        let Some(before) = before else {
            self.checked
                .get_or_insert_with(|| RevocationsHash::of(ir.trust()));
            return false;
        };
        if Arc::ptr_eq(before.trust(), ir.trust()) {
            return false;
        }

        let servers = RevokedServer::between(before.trust(), ir.trust());
        if servers.is_empty() {
            return false;
        }

        let pending = self.pending.get_or_insert(Pending {
            before,
            servers: Vec::new(),
        });
        pending.servers.extend(servers);
        true
    }

    /// `report` must be later than the last revocation in `ir`.
    pub(super) fn check(&mut self, ir: &Ir, node: &NodeInfo, report: &Report) -> RevokedCalls {
        let present = RevocationsHash::of(ir.trust());
        let has_new_version = self.checked.replace(present) != Some(present);
        let pending = self.pending.take();

        // The agent does not know which endpoints the Envoy had before a missed revocation.
        let was_restored = std::mem::take(&mut self.is_restored);
        let has_missed = was_restored && has_new_version && present != RevocationsHash::NONE;

        let proxy = node.proxy(ir);
        let mut chains = BTreeSet::new();
        for calls in &report.calls {
            if has_missed || pending.iter().any(|it| it.serve_port(node, &calls.to)) {
                chains.extend(PortChains::new(proxy, &calls.to).into_all());
            }
        }
        for pod in &report.called_pods {
            if has_missed || pending.iter().any(|it| it.include_pod(*pod)) {
                chains.extend(outbound::pod_chains(proxy.view(), *pod));
            }
        }

        RevokedCalls {
            chains,
            has_new_version,
        }
    }

    pub(super) fn awaits_report(&self) -> bool {
        self.pending.is_some() || self.is_restored
    }

    /// Adds the checked revocations to the version of one listener. Envoy compares the content of a
    /// listener, so that closes no connection.
    pub(super) fn apply(&self, listeners: &mut Resources) {
        let (Some(checked), Some((name, listener))) = (self.checked, listeners.iter().next())
        else {
            return;
        };

        let marked = Resource {
            version: format!("{} {PREFIX}{}", listener.version, checked.0).into(),
            body: listener.body.clone(),
        };
        let marked = [(name.clone(), marked)].into();
        listeners.offer(marked);
    }

    /// Continues with the revocations in the versions of listeners that Envoy already has. Returns
    /// whether they differ from the present ones.
    pub(super) fn restore(&mut self, versions: &[&str]) -> bool {
        let mut words = versions.iter().flat_map(|version| version.split(' '));
        let held = words.find_map(|word| word.strip_prefix(PREFIX)?.parse().ok());
        let held = held.map(RevocationsHash);
        if held.is_none() || held == self.checked {
            return false;
        }

        self.checked = held;
        self.is_restored = true;
        true
    }
}

impl Pending {
    fn serve_port(&self, node: &NodeInfo, called: &CalledPort) -> bool {
        let port = called.endpoints(node.proxy(&self.before));
        port.is_some_and(|port| port.endpoints().any(|endpoint| self.matches(&endpoint.via)))
    }

    fn include_pod(&self, pod: SocketAddr) -> bool {
        self.matches(&self.before.pod_endpoint(pod).via)
    }

    fn matches(&self, via: &Via) -> bool {
        self.servers.iter().any(|server| server.matches(via))
    }
}
