//! The state of the gateways: open watches, and which configuration each of them applied.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use agent_api::gateway::WatchRequest;
use agent_api::gateway_config::drains::connections_from_wire;
use agent_api::replica::ConnectedGateway;
use federation_model::{CaId, DrainScope, Lifetime};
use tokio::sync::watch;
use tokio::time::Instant;

/// Maximum number of gateways, connected and remembered.
pub const MAX_GATEWAYS: usize = 64;
/// Maximum length of gateway names and versions, in bytes.
pub const MAX_NAME_BYTES: usize = 256;
/// Maximum number of problems in a report. Further ones are dropped.
pub const MAX_PROBLEMS: usize = 64;
/// Maximum length of a problem, in characters. Longer ones are truncated.
pub const MAX_PROBLEM_CHARS: usize = 512;

/// How many of the last sent configurations are remembered: a few for each gateway.
const MAX_SENT: usize = 512;

/// The state of a gateway.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GatewayStatus {
    /// The version of the binary; empty before its first watch.
    pub program_version: String,
    /// Whether it keeps the idle HTTP/1.1 connections of Envoys.
    pub keeps_connections: bool,
    /// Whether it applies the policies of local Services to the clients of imports.
    pub filters_clients: bool,
    /// The version of its last report; `None` before the first report.
    pub version: Option<String>,
    /// The parts of the configuration that it could not apply.
    pub problems: Vec<String>,
    /// Its connections to the endpoints of each completed drain that it knows.
    pub drained_connections: BTreeMap<DrainScope, u32>,
    /// Number of open watch streams.
    pub open_watches: usize,
    /// Those among them that other replicas serve.
    pub remote_watches: usize,
    /// When the last watch stream ended; `None` while one is open.
    pub disconnected_at: Option<Instant>,
    /// The sequence ([`agent_xds::ConfigSender::set`]) of the last configuration that it reported
    /// as applied.
    pub applied_sequence: u64,
    /// The CA that issued its certificate.
    pub ca: Option<CaId>,
    /// The dates of its certificate.
    pub certificate: Option<Lifetime>,
}

/// The state of all gateways by name. Cheap to clone.
///
/// A disconnected gateway is remembered until another one needs its place: a replaced pod has a new
/// name. Gateways with the same name share one entry.
#[derive(Debug, Clone)]
pub struct Gateways(Arc<watch::Sender<GatewayRecords>>);

#[derive(Debug, Default)]
struct GatewayRecords {
    statuses: BTreeMap<String, GatewayStatus>,
    /// Version and sequence of the last sent configurations. Equal configurations have the same
    /// version.
    sent: VecDeque<(String, u64)>,
    /// The names, the least recently updated one first.
    order: VecDeque<String>,
}

impl Default for Gateways {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new(GatewayRecords::default())))
    }
}

/// An open watch stream of a gateway. Dropping it records the disconnection.
#[derive(Debug)]
pub struct GatewayWatch {
    gateways: Gateways,
    name: String,
    is_remote: bool,
}

impl Gateways {
    /// The state of all gateways by name.
    pub fn all(&self) -> BTreeMap<String, GatewayStatus> {
        self.0.borrow().statuses.clone()
    }

    /// Waits until `condition` holds. It is checked after every change.
    pub async fn wait_for(
        &self,
        mut condition: impl FnMut(&BTreeMap<String, GatewayStatus>) -> bool,
    ) {
        // Cannot fail: `self` holds the sender.
        let _ = self
            .0
            .subscribe()
            .wait_for(|records| condition(&records.statuses))
            .await;
    }

    /// Records a report. Returns false if there are too many gateways.
    pub(super) fn report(
        &self,
        name: &str,
        version: String,
        problems: Vec<String>,
        ca: Option<CaId>,
        certificate: Option<Lifetime>,
        drained_connections: BTreeMap<DrainScope, u32>,
    ) -> bool {
        let truncate = |problem: String| problem.chars().take(MAX_PROBLEM_CHARS).collect();
        let problems = problems
            .into_iter()
            .take(MAX_PROBLEMS)
            .map(truncate)
            .collect();

        self.update(name, |status| {
            status.version = Some(version);
            status.problems = problems;
            status.ca = ca;
            status.certificate = certificate;
            status.drained_connections = drained_connections;
        })
    }

    /// Records a new watch stream. Returns `None` if there are too many gateways.
    pub(super) fn open_watch(&self, name: &str, request: WatchRequest) -> Option<GatewayWatch> {
        let WatchRequest {
            version,
            keeps_connections,
            filters_clients,
            ..
        } = request;
        let accepted = self.update(name, |status| {
            status.program_version = version;
            status.keeps_connections = keeps_connections;
            status.filters_clients = filters_clients;
            status.open_watches += 1;
            status.disconnected_at = None;
        });
        if !accepted {
            return None;
        }

        Some(GatewayWatch {
            gateways: self.clone(),
            name: name.to_owned(),
            is_remote: false,
        })
    }

    /// Records a gateway that another replica serves. Returns `None` if there are too many
    /// gateways.
    pub(crate) fn open_remote_watch(&self, gateway: ConnectedGateway) -> Option<GatewayWatch> {
        let ConnectedGateway {
            name,
            version,
            config_version,
            problems,
            keeps_connections,
            filters_clients,
            drained_connections,
            ..
        } = gateway;

        let accepted = self.update(&name, |status| {
            if status.open_watches == status.remote_watches {
                status.program_version = version;
                status.keeps_connections = keeps_connections;
                status.filters_clients = filters_clients;
                status.version = Some(config_version);
                status.problems = problems;
                status.drained_connections =
                    connections_from_wire(drained_connections).unwrap_or_default();
            }

            status.open_watches += 1;
            status.remote_watches += 1;
            status.disconnected_at = None;
        });

        if accepted {
            Some(GatewayWatch {
                gateways: self.clone(),
                name,
                is_remote: true,
            })
        } else {
            None
        }
    }

    fn update(&self, name: &str, change: impl FnOnce(&mut GatewayStatus)) -> bool {
        self.0.send_if_modified(|records| {
            let accepted = records.statuses.contains_key(name)
                || records.statuses.len() < MAX_GATEWAYS
                || records.remove_oldest_disconnected();

            if accepted {
                records.order.retain(|known| known != name);
                records.order.push_back(name.to_owned());
                let GatewayRecords { statuses, sent, .. } = records;
                let status = statuses.entry(name.to_owned()).or_default();
                change(status);

                let is_reported =
                    |(version, _): &&(String, u64)| Some(version) == status.version.as_ref();
                let applied = sent
                    .iter()
                    .rev()
                    .find(is_reported)
                    .map_or(0, |(_, sequence)| *sequence);
                status.applied_sequence = applied.max(status.applied_sequence);
            }

            accepted
        })
    }
}

impl GatewayRecords {
    /// Returns false if all gateways are connected.
    fn remove_oldest_disconnected(&mut self) -> bool {
        let disconnected = |name: &String| {
            self.statuses
                .get(name)
                .is_none_or(|status| status.open_watches == 0)
        };
        let Some(index) = self.order.iter().position(disconnected) else {
            return false;
        };

        if let Some(name) = self.order.remove(index) {
            self.statuses.remove(&name);
        }

        true
    }
}

impl GatewayWatch {
    /// Records that a configuration is sent to the gateway.
    pub(super) fn sent(&self, version: &str, sequence: u64) {
        self.gateways.0.send_modify(|records| {
            if records.sent.len() >= MAX_SENT {
                records.sent.pop_front();
            }
            records.sent.push_back((version.to_owned(), sequence));
        });
        // The gateway may have applied the same version already, under an earlier sequence.
        self.gateways.update(&self.name, |_| ());
    }
}

impl Drop for GatewayWatch {
    fn drop(&mut self) {
        self.gateways.update(&self.name, |status| {
            status.open_watches = status.open_watches.saturating_sub(1);
            status.remote_watches = status.remote_watches.saturating_sub(self.is_remote.into());
            status.disconnected_at = (status.open_watches == 0).then(Instant::now);
            if status.open_watches == 0 {
                status.drained_connections.clear();
            }
        });
    }
}
