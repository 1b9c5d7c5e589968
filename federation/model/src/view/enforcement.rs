//! The page `/enforcement` of an agent replica: how far its gateways and proxies have followed the
//! promotions and revocations that it knows.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::active_cluster::ActiveCluster;
use crate::ids::ServiceId;
use crate::revocation::Revoked;
use crate::trust_domain::TrustDomain;

/// The present configuration of a replica, and the gateways and proxies that are connected to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enforcement {
    /// Counts the configurations since the start of the replica. Zero before the first one.
    pub sequence: u64,
    /// The imported services that fail over manually.
    pub active_clusters: BTreeMap<ServiceId, ActiveCluster>,
    /// Those of them whose clients without a proxy reach the local pods without a gateway.
    pub direct_services: BTreeSet<ServiceId>,
    /// Those of them whose local pods a NetworkPolicy selects. Such clients reached these pods
    /// without a gateway until the service began to fail over manually.
    pub isolated_services: BTreeSet<ServiceId>,
    pub bundles: BTreeMap<TrustDomain, EnforcedBundle>,
    pub proxies: Vec<ProxyProgress>,
}

/// A trust bundle without its CA certificates.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnforcedBundle {
    /// See [`Bundle::sequence`](crate::Bundle::sequence).
    pub sequence: u64,
    pub revoked: BTreeSet<Revoked>,
}

/// An east-west gateway, an Envoy or a node proxy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyProgress {
    pub name: String,
    /// The last [`Enforcement::sequence`] that it has accepted.
    pub applied_sequence: u64,
    /// The last one against which its open connections were checked. `None` for an Envoy that does
    /// not report them, and for a gateway or node proxy of another release.
    pub checked_sequence: Option<u64>,
    /// The services with an open connection from it to a cluster that is no longer active.
    pub outdated_services: BTreeSet<ServiceId>,
    /// Whether it can still have connections that a revocation ends.
    pub is_closing: bool,
}
