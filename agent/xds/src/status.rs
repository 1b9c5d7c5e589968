//! Which Envoy has accepted which configuration.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use federation_kit::build_info;
use federation_model::certificate_kind::{EarliestEnds, keep_earliest};
use federation_model::view::ProxyProgress;
use federation_model::{CertificateKind, Lifetime, ServiceId};
use tokio::sync::watch;

use crate::rejection::RejectedResources;
use crate::session::Acknowledgement;

/// Maximum number of connected proxies. The streams of Envoys have a lower limit, so they leave
/// room for node proxies.
pub const MAX_NODES: usize = 262_144;
/// An Envoy without a report for this time sends no statistics. The usual interval is 5 s.
const REPORT_TIMEOUT: Duration = Duration::from_secs(15);

/// The status of one Envoy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeStatus {
    /// The last accepted version by resource type (`cds`, `eds`, `lds`, `rds`, `sds`).
    pub acked: BTreeMap<&'static str, String>,
    /// The number of rejected responses.
    pub rejected: u64,
    /// The resource type and error of the last rejected response.
    pub last_error: Option<String>,
    /// The errors of resource types whose last response was rejected.
    pub rejecting: BTreeMap<&'static str, String>,
    /// One of the resources that it rejects or runs without, with the error.
    pub rejection: Option<String>,
    /// The sequence ([`crate::ConfigSender::set`]) of the last configuration of which it accepted
    /// all resources.
    pub applied_sequence: u64,
    /// The same for its trust bundles and its certificate.
    pub trusted_sequence: u64,
    /// Whether it has accepted everything that was sent.
    pub synced: bool,
    /// Since when it has not.
    pub outdated_since: Option<Instant>,
    /// The version of Envoy, if known.
    pub version: Option<String>,
    /// For a node proxy whose self-test fails: the name of its node, and the cause.
    pub self_test_failure: Option<(String, String)>,
    /// When it connected.
    pub connected_at: Option<Instant>,
    /// The last certificate that it has accepted. For a node proxy, the one that ends first.
    pub certificate: Option<(CertificateKind, Lifetime)>,
    /// `None` for a node proxy, which closes connections when it applies a configuration.
    pub connections: Option<ConnectionStatus>,
}

/// What the last report of an Envoy shows. [`ProxyProgress`] explains the fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectionStatus {
    /// The start of the stream, until the first report.
    pub(crate) checked_at: Instant,
    pub(crate) checked_sequence: Option<u64>,
    pub(crate) outdated_services: BTreeSet<ServiceId>,
    pub(crate) is_closing: bool,
}

impl ConnectionStatus {
    pub(crate) fn new(connected_at: Instant) -> Self {
        Self {
            checked_at: connected_at,
            checked_sequence: Some(0),
            outdated_services: BTreeSet::new(),
            is_closing: false,
        }
    }
}

impl NodeStatus {
    fn progress(&self, name: &str) -> ProxyProgress {
        let mut progress = ProxyProgress {
            name: name.to_owned(),
            applied_sequence: self.applied_sequence,
            ..ProxyProgress::default()
        };

        match &self.connections {
            // An earlier release does not close all connections to an old primary.
            None if self.version.as_deref() != Some(build_info::VERSION) => {}
            None => progress.checked_sequence = Some(self.applied_sequence),
            Some(status) if status.checked_at.elapsed() < REPORT_TIMEOUT => {
                progress.checked_sequence = status.checked_sequence;
                progress.outdated_services = status.outdated_services.clone();
                progress.is_closing = status.is_closing;
            }
            Some(_) => {}
        }
        progress
    }

    /// Why it does not run with its whole configuration.
    pub fn problem(&self) -> Option<&String> {
        self.rejection
            .as_ref()
            .or_else(|| self.rejecting.values().next())
    }
}

/// The sequences of the configuration that a proxy has now accepted, completely and in its trust
/// bundles.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Progress {
    pub(crate) applied: Option<u64>,
    pub(crate) trusted: Option<u64>,
}

/// The status of all connected Envoys, by node id.
pub type Nodes = BTreeMap<String, NodeStatus>;

#[derive(Debug, Default)]
struct Entry {
    stream: u64,
    status: NodeStatus,
}

/// Tracks the status of all connected Envoys. Clones share it.
#[derive(Debug, Clone)]
pub struct XdsStatus(Arc<watch::Sender<Table>>);

#[derive(Debug, Default)]
struct Table {
    nodes: HashMap<String, Entry>,
    /// The number of streams so far; the last one's id.
    streams: u64,
    rejected: RejectedResources,
}

impl Default for XdsStatus {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new(Table::default())))
    }
}

/// Records the status of one stream. When dropped, it removes the Envoy, unless a newer stream has
/// replaced this one.
#[derive(Debug)]
pub struct StreamStatus {
    table: XdsStatus,
    node: String,
    stream: u64,
}

impl XdsStatus {
    /// The current status of all connected Envoys.
    pub fn nodes(&self) -> Nodes {
        copy_nodes(&self.0.borrow())
    }

    /// How far each Envoy and node proxy has followed the promotions and revocations.
    pub fn progress(&self) -> Vec<ProxyProgress> {
        let nodes = &self.0.borrow().nodes;
        nodes
            .iter()
            .map(|(name, entry)| entry.status.progress(name))
            .collect()
    }

    /// The number of connected Envoys, and of those whose configuration has been outdated for at
    /// least `time`.
    pub(crate) fn count_outdated(&self, time: Duration) -> (usize, usize) {
        let nodes = &self.0.borrow().nodes;
        let is_outdated = |entry: &&Entry| {
            entry
                .status
                .outdated_since
                .is_some_and(|at| at.elapsed() >= time)
        };
        (nodes.len(), nodes.values().filter(is_outdated).count())
    }

    /// The proxies that have not accepted the trust bundles and the certificate of a configuration,
    /// or of a later one.
    pub fn lacking_trust(&self, sequence: u64) -> Vec<String> {
        let nodes = &self.0.borrow().nodes;
        nodes
            .iter()
            .filter(|(_, it)| it.status.trusted_sequence < sequence)
            .map(|(node, _)| node.clone())
            .collect()
    }

    /// The certificates of the connected proxies.
    pub fn certificates(&self) -> EarliestEnds {
        let mut ends = EarliestEnds::new();
        for entry in self.0.borrow().nodes.values() {
            if let Some((kind, lifetime)) = entry.status.certificate {
                keep_earliest(&mut ends, kind, lifetime);
            }
        }
        ends
    }

    /// The Kubernetes resources that Envoys reject.
    pub fn rejected_resources(&self) -> RejectedResources {
        self.0.borrow().rejected.clone()
    }

    /// Waits until `condition` holds, and returns the status that meets it.
    pub async fn wait_for(&self, mut condition: impl FnMut(&Nodes) -> bool) -> Nodes {
        let mut changes = self.0.subscribe();
        loop {
            let nodes = copy_nodes(&changes.borrow_and_update());
            // `changed` cannot fail, because `self` holds the sender.
            if condition(&nodes) || changes.changed().await.is_err() {
                return nodes;
            }
        }
    }

    /// Waits until an Envoy has accepted all resources of a configuration, or of a later one.
    pub async fn wait_applied(&self, node: &str, sequence: u64) -> NodeStatus {
        let applied = |nodes: &Nodes| {
            nodes
                .get(node)
                .is_some_and(|status| status.applied_sequence >= sequence)
        };

        self.wait_for(applied)
            .await
            .remove(node)
            .unwrap_or_default()
    }

    /// Adds the stream of an Envoy or a node proxy; `None` if there are already [`MAX_NODES`]
    /// others.
    pub fn add_stream(&self, node: &str, version: Option<String>) -> Option<StreamStatus> {
        let mut added = None;
        self.0.send_modify(|table| {
            if table.nodes.len() >= MAX_NODES && !table.nodes.contains_key(node) {
                return;
            }

            table.streams += 1;
            let connected_at = Some(Instant::now());
            let status = NodeStatus {
                connected_at,
                version,
                ..NodeStatus::default()
            };

            let entry = Entry {
                stream: table.streams,
                status,
            };
            added = Some(entry.stream);
            table.nodes.insert(node.to_owned(), entry);
        });

        added.map(|stream| StreamStatus {
            table: self.clone(),
            node: node.to_owned(),
            stream,
        })
    }
}

fn copy_nodes(table: &Table) -> Nodes {
    table
        .nodes
        .iter()
        .map(|(node, entry)| (node.clone(), entry.status.clone()))
        .collect()
}

impl StreamStatus {
    /// Records the report of a node proxy.
    pub fn report(&self, applied_sequence: Option<u64>, problem: Option<String>) {
        self.record(
            None,
            Progress {
                applied: applied_sequence,
                trusted: applied_sequence,
            },
        );

        self.modify(|status| {
            status.rejecting = problem
                .iter()
                .map(|problem| ("node", problem.clone()))
                .collect();
            status.last_error = problem;
            true
        });
    }

    /// Records [`NodeStatus::self_test_failure`].
    pub fn report_self_test(&self, failure: Option<(String, String)>) {
        self.modify(|status| {
            status.self_test_failure = failure;
            false
        });
    }

    /// Records [`NodeStatus::certificate`].
    pub fn report_certificate(&self, kind: CertificateKind, lifetime: Option<Lifetime>) {
        self.modify(|status| {
            status.certificate = lifetime.map(|lifetime| (kind, lifetime));
            false
        });
    }

    pub(crate) fn report_connections(&self, connections: ConnectionStatus) {
        self.modify(|status| {
            status.connections = Some(connections);
            false
        });
    }

    pub(crate) fn set_rejection(&self, rejection: Option<String>) {
        self.modify(|status| {
            status.rejection = rejection;
            true
        });
    }

    /// `change` returns whether watchers must know of it.
    fn modify(&self, change: impl FnOnce(&mut NodeStatus) -> bool) {
        self.table.0.send_if_modified(|table| {
            let entry = table
                .nodes
                .get_mut(&self.node)
                .filter(|entry| entry.stream == self.stream);
            entry.is_some_and(|entry| change(&mut entry.status))
        });
    }

    /// Records an ACK or NACK, and what the proxy has now accepted.
    pub(crate) fn record(&self, acknowledgement: Option<Acknowledgement>, progress: Progress) {
        self.modify(|status| {
            let before = (status.applied_sequence, status.synced);
            status.applied_sequence = progress.applied.unwrap_or(before.0);
            status.trusted_sequence = progress.trusted.unwrap_or(status.trusted_sequence);
            status.synced = progress.applied.is_some();
            let since = status.outdated_since;
            status.outdated_since = (!status.synced).then(|| since.unwrap_or_else(Instant::now));

            match acknowledgement {
                Some(Acknowledgement::Ack { kind, version }) => {
                    status.rejecting.remove(kind.short_name());
                    // A corrected error must not hide one that remains.
                    if let Some(error) = status.rejecting.values().next() {
                        status.last_error = Some(error.clone());
                    }
                    status.acked.insert(kind.short_name(), version);
                    true
                }
                Some(Acknowledgement::Nack { kind, error }) => {
                    status.rejected += 1;
                    let error = format!("{}: {error}", kind.short_name());
                    status.rejecting.insert(kind.short_name(), error.clone());
                    status.last_error = Some(error);
                    true
                }
                None => (status.applied_sequence, status.synced) != before,
            }
        });
    }
}

impl Drop for StreamStatus {
    fn drop(&mut self) {
        self.table.0.send_if_modified(|table| {
            let is_current = table
                .nodes
                .get(&self.node)
                .is_some_and(|entry| entry.stream == self.stream);
            if is_current {
                table.nodes.remove(&self.node);
            }
            is_current
        });
    }
}
