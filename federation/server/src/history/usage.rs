//! Which imports the clients of each cluster use, and which clusters serve them. Only these imports
//! can be unavailable, or be hit by an incident.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::traffic::TrafficReport;
use federation_model::{ClusterId, ServiceId, State, UnixMillis};
use serde::{Deserialize, Serialize};

use super::{DAY_MILLIS, HOUR_MILLIS};

/// Maximum number of imports of all clusters.
const MAX_IMPORTS: usize = 8_000;
/// A service without an export is a problem for this long after its last traffic or DNS query.
const WITHDRAWN_MILLIS: u64 = 30_000;
/// `isthmus check --connectivity` names its Services and namespaces so, and deletes them right after
/// their use.
const PROBE_PREFIX: &str = "isthmus-probe-";

/// A service in one client cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ClientImport {
    pub(crate) service: ServiceId,
    pub(crate) client: ClusterId,
}

/// The imports that were used within the last day.
#[derive(Debug, Default)]
pub(crate) struct Usage(BTreeMap<ClientImport, ImportUse>);

#[derive(Debug, Default)]
pub(crate) struct ImportUse {
    pub(super) last_used: UnixMillis,
    /// When each cluster last responded.
    pub(super) served_at: BTreeMap<ClusterId, UnixMillis>,
    /// A report can arrive before the export that it is about.
    was_exported: bool,
}

impl Usage {
    pub(super) fn restore(&mut self, import: ClientImport, last_used: UnixMillis) {
        let known = self.0.entry(import).or_default();
        known.last_used = known.last_used.max(last_used);
        known.was_exported = true;
    }

    pub(super) fn add(&mut self, client: &ClusterId, report: &TrafficReport, now: UnixMillis) {
        for ((service, server), stats) in &report.imports {
            if is_probe(service) {
                continue;
            }

            let import = ClientImport {
                service: service.clone(),
                client: client.clone(),
            };

            let is_counted = if self.0.contains_key(&import) {
                stats.has_calls() || stats.unresolved > 0
            } else {
                stats.has_calls() && self.0.len() < MAX_IMPORTS
            };
            if !is_counted {
                continue;
            }

            let known = self.0.entry(import).or_default();
            known.last_used = now;
            if let Some(server) = server
                && (stats.calls() > stats.failed_calls() || stats.bytes_received > 0)
            {
                known.served_at.insert(server.clone(), now);
            }
        }
    }

    /// The services that the clients of each cluster still use, although they are no longer exported
    /// to it.
    pub(crate) fn find_withdrawn(
        &mut self,
        state: &State,
        now: UnixMillis,
    ) -> BTreeMap<ClusterId, BTreeSet<ServiceId>> {
        let mut withdrawn: BTreeMap<ClusterId, BTreeSet<ServiceId>> = BTreeMap::new();
        for (ClientImport { service, client }, known) in &mut self.0 {
            if now.since(known.last_used) >= WITHDRAWN_MILLIS {
                continue;
            }

            if state.exports_of(service).any(|it| it.visible_to(client)) {
                known.was_exported = true;
            } else if known.was_exported {
                let services = withdrawn.entry(client.clone()).or_default();
                services.insert(service.clone());
            }
        }
        withdrawn
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ClientImport, &ImportUse)> {
        self.0.iter()
    }

    pub(super) fn contains(&self, import: &ClientImport) -> bool {
        self.0.contains_key(import)
    }

    /// Forgets unused imports, and sooner if new ones have no room.
    pub(super) fn expire(&mut self, now: UnixMillis) {
        let lifetime = if self.0.len() < MAX_IMPORTS {
            DAY_MILLIS
        } else {
            HOUR_MILLIS
        };

        self.0.retain(|_, known| {
            known.served_at.retain(|_, at| now.since(*at) < HOUR_MILLIS);
            now.since(known.last_used) < lifetime
        });
    }
}

fn is_probe(service: &ServiceId) -> bool {
    let names = [service.namespace.as_str(), service.name.as_str()];
    names.iter().any(|name| name.starts_with(PROBE_PREFIX))
}
