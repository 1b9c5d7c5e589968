//! How many requests a workload accepts.

use std::num::NonZeroU32;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Glob, Selection, Selective};
use crate::Text;

/// Limits for the requests to some workloads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimitPolicy {
    /// What it applies to.
    pub selection: Selection,
    /// All of them apply.
    pub limits: Vec<RequestLimit>,
}

/// A limit for the requests that match. Others get status 429.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestLimit {
    /// The number of requests in an interval.
    pub requests: NonZeroU32,
    pub interval: Duration,
    /// Whether each client identity has a limit of its own. Clients without mTLS count as one.
    pub is_per_client: bool,
    /// Which pods count together.
    pub scope: LimitScope,
    /// Whether requests are rejected while it is not known how many others there were.
    pub is_strict: bool,
    /// Methods, one of which must match. Empty: all.
    pub methods: Vec<Glob>,
    /// The same for paths, without the query.
    pub paths: Vec<Text>,
}

/// Which pods have a limit together.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LimitScope {
    /// Each pod has its own.
    #[default]
    Pod,
    /// Those of a cluster.
    Cluster,
    /// Those of all clusters that have the policy.
    ClusterSet,
}

impl Selective for RateLimitPolicy {
    // A request would count twice: at the gateway, and at the pod.
    const COVERS_GATEWAYS: bool = false;

    fn selection(&self) -> &Selection {
        &self.selection
    }
}
