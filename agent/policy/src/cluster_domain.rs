//! The DNS domain of a cluster's Services.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::hostname::{Hostname, InvalidHostname};

/// The default of Kubernetes. Resources can use it in every cluster.
pub const DEFAULT_CLUSTER_DOMAIN: &str = "cluster.local";

/// What follows `.svc.` in the names of a cluster's Services. The default is `cluster.local`.
///
/// The decoder and the translation of a cluster must get the same domain.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterDomain {
    /// `None` for the default, so that the id of each backend can have a copy at no cost.
    custom: Option<Arc<Hostname>>,
}

impl ClusterDomain {
    pub fn as_str(&self) -> &str {
        self.custom
            .as_deref()
            .map_or(DEFAULT_CLUSTER_DOMAIN, Hostname::as_str)
    }
}

impl From<Hostname> for ClusterDomain {
    fn from(name: Hostname) -> Self {
        if name.as_str() == DEFAULT_CLUSTER_DOMAIN {
            return Self::default();
        }
        Self {
            custom: Some(Arc::new(name)),
        }
    }
}

impl FromStr for ClusterDomain {
    type Err = InvalidHostname;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Hostname::try_from(name.to_owned()).map(Self::from)
    }
}

impl fmt::Display for ClusterDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
