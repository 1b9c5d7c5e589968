//! The mesh-wide settings of the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_data_plane::sidecars::OutboundTrafficPolicy;
use agent_inject::gateway::Exposure;
use agent_policy::telemetry::Providers;
use agent_policy::{
    Authorizer, ClusterDomain, PathNormalization, RootNamespaces, Semantics, TrustDomainAliases,
};
use federation_model::Namespace;

use crate::cluster::AmbientSettings;
use crate::ingress::global::GlobalHostSettings;

/// The mesh-wide settings of the agent.
#[derive(Debug, Clone, Default)]
pub struct MeshSettings {
    /// The DNS domain of the Services. The resources must be decoded with the same domain.
    pub cluster_domain: ClusterDomain,
    /// Which proxies follow routes and policies.
    pub proxies: Proxies,
    /// The root namespaces.
    pub root: RootNamespaces,
    /// The system namespace. `None` disables ingress gateways and waypoints.
    pub ingress_namespace: Option<Namespace>,
    /// The default for connections to unknown destinations.
    pub outbound: OutboundTrafficPolicy,
    /// The providers of `CUSTOM` policies.
    pub authorizers: Arc<BTreeMap<String, Authorizer>>,
    /// The providers of Telemetries.
    pub telemetry: Arc<Providers>,
    /// The settings of ingress gateways.
    pub ingress: Exposure,
    /// Which Gateways publish global hosts.
    pub global_hosts: GlobalHostSettings,
    /// Whether DestinationRules can name Secrets even without ingress gateways.
    pub read_secrets: bool,
    /// Selects lookup rules and defaults.
    pub semantics: Semantics,
    /// `None`: the default of the semantics.
    pub path_normalization: Option<PathNormalization>,
    /// Trust domains that AuthorizationPolicies treat as the local one.
    pub aliases: TrustDomainAliases,
    /// The namespaces beside the root namespaces that may have EnvoyFilters, or `*`.
    pub envoy_filter_namespaces: BTreeSet<String>,
    /// Whether a Service also has the endpoints that other clusters export under its name.
    pub cluster_local_failover: bool,
    /// `None` disables ambient mode.
    pub ambient: Option<AmbientSettings>,
    /// The namespace of the node proxies, if they run. Without ambient mode, they only filter UDP.
    pub node_namespace: Option<Namespace>,
    /// The service accounts of the east-west gateways.
    pub gateway_accounts: Vec<(Namespace, String)>,
}

/// The proxies that the agent configures, besides the east-west gateways.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Proxies {
    /// Only the east-west gateways enforce policies.
    None,
    /// Sidecars, node proxies, waypoints and ingress gateways.
    OfPods,
    /// Also standalone Envoys. The agent does not know which endpoints have one.
    #[default]
    All,
}

impl MeshSettings {
    /// Whether more than the east-west gateways follow the resources.
    pub fn has_proxies(&self) -> bool {
        self.proxies != Proxies::None
    }

    /// Whether the ServiceEntries of a namespace apply only to its own clients and routes.
    pub(crate) fn is_local_entry(&self, namespace: &str) -> bool {
        !self.semantics.routes().shares_service_entries && !self.root.contains(namespace)
    }

    /// Whether the agent reads the Secrets that resources name.
    pub fn may_read_secrets(&self) -> bool {
        self.read_secrets || (self.ingress_namespace.is_some() && self.ingress.enabled)
    }

    /// Whether it is a root namespace. The system namespace always is one.
    pub(crate) fn is_root(&self, namespace: &str) -> bool {
        self.root.contains(namespace)
            || self
                .ingress_namespace
                .as_ref()
                .is_some_and(|system| system.as_str() == namespace)
    }

    pub(crate) fn allows_envoy_filters(&self, namespace: &str) -> bool {
        self.root.contains(namespace)
            || [namespace, "*"]
                .iter()
                .any(|name| self.envoy_filter_namespaces.contains(*name))
    }
}

impl From<RootNamespaces> for MeshSettings {
    fn from(root: RootNamespaces) -> Self {
        Self {
            root,
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests;
