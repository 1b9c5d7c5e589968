//! The replicated state machine. Only `apply` changes it.

mod apply;
mod assigned_domains;
mod audit_record;
mod audit_values;
mod bundles;
pub mod changes;
mod claims;
mod clock;
mod cluster_grants;
mod decisions;
mod declarations;
mod declared_credentials;
mod declared_drift;
mod drains;
mod exports;
mod gateway_drains;
mod hidden_drains;
mod host_grants;
mod incarnations;
pub mod invariants;
mod leases;
mod merge;
mod owners;
mod query;
mod rebuild;
mod registration;
mod removed_clusters;
mod trust;
mod vips;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use apply::{Applied, Outcome};
pub use changes::{Change, ChangeLog, ChangeLogTail, Position};
pub use declared_credentials::{GONE_MILLIS, GONE_WITHOUT_WITNESS_MILLIS};
pub use rebuild::Remains;
pub use removed_clusters::MAX_REMOVED_CLUSTERS;
pub use trust::RemovedCluster;

use crate::active_cluster::ActiveCluster;
use crate::audit::Audit;
use crate::bundle::Bundle;
use crate::cluster::Cluster;
use crate::declaration::DeclaredState;
use crate::drain::{Drain, DrainScope};
use crate::export::Export;
use crate::failover_inputs::FailoverInputs;
use crate::history::History;
use crate::ids::{ClusterId, Incarnation, Revision, ServerId, ServiceId, UnixMillis};
use crate::intermediate::Intermediate;
use crate::operator_state::Decisions;
use crate::owner::Owner;
use crate::relationship::Relationship;
use crate::revocation::Revoked;
use crate::rotation::Rotation;
use crate::session::Session;
use crate::shared_map::SharedMap;
use crate::token::{JoinToken, TokenHash};
use crate::trust_domain::TrustDomain;
use crate::view::Exporters;
use crate::vip::{Vip, VipRanges};

/// The catalog, as each server holds it in memory. Clones share exports and VIPs, which are most of
/// the data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    revision: Revision,
    /// The latest time of all log entries. Zero in a state from before this field existed.
    #[serde(default)]
    now: UnixMillis,
    /// What `now` is ahead of the time in log entries.
    #[serde(default, skip_serializing_if = "is_zero")]
    clock_offset_ms: i64,
    #[serde(default)]
    incarnation: Incarnation,
    /// The commands that all servers know; zero before set 2.
    #[serde(default)]
    command_set: u32,
    vip_ranges: VipRanges,
    next_vip: u32,
    /// The indexes of the assigned VIPs from `next_vip` on. They were provisional.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    adopted_vips: BTreeSet<u32>,
    clusters: BTreeMap<ClusterId, Cluster>,
    /// The owners of clusters, from the join on. A cluster is in `clusters` only after its agent
    /// has registered it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    owners: BTreeMap<ClusterId, Owner>,
    /// Publish sessions of clusters.
    #[serde(default)]
    sessions: BTreeMap<ClusterId, Session>,
    /// Bundles as published by their owners. `rotations` and `revoked` are added when they are
    /// read.
    bundles: BTreeMap<TrustDomain, Bundle>,
    /// The trust domain that an operator last assigned to each cluster.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    assigned_domains: BTreeMap<ClusterId, TrustDomain>,
    /// Federated trust domains outside of the clusterset. Their bundles are in `bundles`.
    #[serde(default)]
    relationships: BTreeMap<TrustDomain, Relationship>,
    #[serde(default)]
    rotations: BTreeMap<TrustDomain, Rotation>,
    #[serde(default)]
    revoked: BTreeMap<TrustDomain, BTreeSet<Revoked>>,
    #[serde(default)]
    #[serde(rename = "departed")]
    removed_clusters: BTreeMap<ClusterId, RemovedCluster>,
    /// Drains of clusters with less than normal traffic.
    #[serde(default)]
    drains: BTreeMap<ClusterId, Drain>,
    /// Drains of services and zones with less than normal traffic.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    partial_drains: BTreeMap<ClusterId, BTreeMap<DrainScope, Drain>>,
    /// Counts the accepted `StartDrain` commands.
    #[serde(default, skip_serializing_if = "is_zero")]
    drain_sequence: u64,
    /// Drains of gateways with less than normal traffic.
    #[serde(default)]
    gateway_drains: BTreeMap<ClusterId, BTreeMap<SocketAddr, Drain>>,
    /// Failover inputs as reported by agents. Other clusters do not see them.
    #[serde(default)]
    #[serde(rename = "outlooks")]
    failover_inputs: BTreeMap<ClusterId, Arc<FailoverInputs>>,
    vips: SharedMap<ServiceId, Vip>,
    /// The latest claim of each service that fails over manually. It lasts as long as the VIP.
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    claims: SharedMap<ServiceId, ActiveCluster>,
    /// Services with a VIP that no cluster exports, and since when.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    unused_vips: BTreeMap<ServiceId, UnixMillis>,
    /// VIPs that were taken back, longest ago first.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    free_vips: VecDeque<Vip>,
    #[serde(with = "exports_as_list")]
    exports: SharedMap<ServiceId, Exporters>,
    #[serde(with = "tokens_as_list")]
    tokens: BTreeMap<TokenHash, JoinToken>,
    #[serde(default)]
    audit: Audit,
    #[serde(default, skip_serializing_if = "History::is_default")]
    history: History,
    /// When operators last changed each member, revocation, drain and grant.
    #[serde(default, skip_serializing_if = "Decisions::is_empty")]
    decisions: Arc<Decisions>,
    /// Whether the installation began after release 0.3. Servers of release 0.5 choose their
    /// defaults by it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "drains_are_last_resort")]
    has_new_defaults: bool,
    /// Whether the installation began after release 0.4. Only servers of release 0.5 read it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    guards_promotions: bool,
    /// The intermediate CA that each server last had.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    intermediates: BTreeMap<ServerId, Intermediate>,
    #[serde(default, skip_serializing_if = "DeclaredState::is_empty")]
    declared: Arc<DeclaredState>,
}

impl State {
    /// The set of commands that all servers are known to support.
    pub fn command_set(&self) -> u32 {
        self.command_set
    }

    /// The intermediate CA that each server last had, also if the server was removed.
    pub fn intermediates(&self) -> &BTreeMap<ServerId, Intermediate> {
        &self.intermediates
    }
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

/// Serializes values as a list, because keys that are not strings are not possible in every format.
mod exports_as_list {
    use std::sync::Arc;

    use super::{BTreeMap, Export, Exporters, ServiceId, SharedMap};
    use serde::{Deserialize, Deserializer, Serializer};

    type Exports = SharedMap<ServiceId, Exporters>;

    pub(super) fn serialize<S: Serializer>(exports: &Exports, s: S) -> Result<S::Ok, S::Error> {
        s.collect_seq(
            exports
                .values()
                .flat_map(BTreeMap::values)
                .map(AsRef::<Export>::as_ref),
        )
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<Exports, D::Error> {
        let mut exports = Exports::new();
        for export in Vec::<Export>::deserialize(d)? {
            let exporters = exports.get_or_insert_with(&export.service, BTreeMap::new);
            exporters.insert(export.cluster.clone(), Arc::new(export));
        }
        Ok(exports)
    }
}

mod tokens_as_list {
    use super::{BTreeMap, JoinToken, TokenHash};
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(
        tokens: &BTreeMap<TokenHash, JoinToken>,
        s: S,
    ) -> Result<S::Ok, S::Error> {
        s.collect_seq(tokens.values())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        d: D,
    ) -> Result<BTreeMap<TokenHash, JoinToken>, D::Error> {
        let list = Vec::<JoinToken>::deserialize(d)?;
        Ok(list.into_iter().map(|t| (t.hash, t)).collect())
    }
}

#[cfg(test)]
mod tests;
