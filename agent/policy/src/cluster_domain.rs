//! The DNS domain of the cluster's Services.
//!
//! It is a constant of the process, because the decoder of each resource needs it, and `serde`
//! passes no context.

use std::sync::OnceLock;

use crate::Hostname;

/// The default of Kubernetes. Resources can use it in every cluster.
pub const DEFAULT_CLUSTER_DOMAIN: &str = "cluster.local";

static CONFIGURED: OnceLock<Hostname> = OnceLock::new();

/// Sets the domain. Call it before the first resource is decoded; later calls have no effect.
pub fn set_cluster_domain(domain: Hostname) {
    let _ = CONFIGURED.set(domain);
}

/// The domain, such as `cluster.local`.
pub fn cluster_domain() -> &'static str {
    CONFIGURED
        .get()
        .map_or(DEFAULT_CLUSTER_DOMAIN, Hostname::as_str)
}
