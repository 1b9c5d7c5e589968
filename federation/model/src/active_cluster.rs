//! Manual failover: one cluster receives all traffic of a service, until an operator promotes
//! another cluster.

mod term;

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use crate::endpoint_list::stable_hash;
use crate::export::Export;
use crate::ids::{ClusterId, ServiceId};

/// Maximum number of claims in a registration or in the record of a cluster.
pub const MAX_CLAIMS: usize = 4_096;

/// The claim that a cluster is the active cluster of a service. The servers and each agent keep the
/// latest claim, so that it outlives the exports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActiveCluster {
    /// Zero before the first promotion. [`Self::rank`] orders the terms.
    pub term: u64,
    pub cluster: ClusterId,
}

impl ActiveCluster {
    /// The claim with the highest rank; among equal ranks, the claim of the oldest export. `None`
    /// if no export fails over manually.
    pub fn among<'a>(exports: impl IntoIterator<Item = &'a Export>) -> Option<&'a Self> {
        let claims = exports
            .into_iter()
            .filter_map(|export| Some((export.active.as_ref()?, export)));
        claims
            .min_by_key(|(claim, export)| {
                (Reverse(claim.rank()), export.first_seen, &export.cluster)
            })
            .map(|(claim, _)| claim)
    }

    /// The claim of a service that begins to fail over manually. The oldest export stays active,
    /// also if it is annotated last.
    pub fn initial<'a>(exports: impl IntoIterator<Item = &'a Export>) -> Option<Self> {
        let oldest = exports
            .into_iter()
            .min_by_key(|export| (export.first_seen, &export.cluster))?;
        Some(Self {
            term: 0,
            cluster: oldest.cluster.clone(),
        })
    }

    /// Whether the claim decides for the cluster of `export`. The annotation of one export must not
    /// move the clients of another exporter.
    pub fn binds(&self, export: &Export) -> bool {
        export.active.is_some() || self.is_promotion()
    }
}

/// A claim as an agent knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub active: ActiveCluster,
    /// Whether the servers have stored it.
    pub is_confirmed: bool,
}

impl Claim {
    pub fn unconfirmed(active: ActiveCluster) -> Self {
        Self {
            active,
            is_confirmed: false,
        }
    }

    /// The highest value wins. The order is total, so that all agents choose the same claim.
    pub fn precedence(&self) -> impl Ord + '_ {
        (
            self.active.rank(),
            self.is_confirmed,
            Reverse(&self.active.cluster),
        )
    }
}

/// Identifies a service for the clusters that know its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServiceHash(pub u64);

impl ServiceHash {
    pub fn of(service: &ServiceId) -> Self {
        Self(stable_hash(&[
            service.namespace.as_str(),
            service.name.as_str(),
        ]))
    }
}
