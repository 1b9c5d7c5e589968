//! Manual failover: one cluster receives all traffic of a service, until an operator promotes
//! another cluster.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use crate::export::Export;
use crate::ids::ClusterId;

/// The active cluster of a service, as one exporter knows it. Standbys repeat the latest claim that
/// they have seen, so that it outlives the export of the active cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActiveCluster {
    /// Each promotion has a higher term.
    pub term: u64,
    pub cluster: ClusterId,
}

impl ActiveCluster {
    /// The claim with the highest term; among equal terms, the claim of the oldest export. `None`
    /// if the service fails over automatically.
    pub fn among<'a>(exports: impl IntoIterator<Item = &'a Export>) -> Option<&'a Self> {
        let claims = exports
            .into_iter()
            .filter_map(|export| Some((export.active.as_ref()?, export)));
        claims
            .min_by_key(|(claim, export)| (Reverse(claim.term), export.first_seen, &export.cluster))
            .map(|(claim, _)| claim)
    }
}
