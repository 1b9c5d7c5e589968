//! The types of xDS resources.

use std::sync::LazyLock;

use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_envoy_api::envoy::config::core::v3::TypedExtensionConfig;
use agent_envoy_api::envoy::config::endpoint::v3::ClusterLoadAssignment;
use agent_envoy_api::envoy::config::listener::v3::Listener;
use agent_envoy_api::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use agent_envoy_api::envoy::extensions::transport_sockets::tls::v3::Secret;
use prost::Name;

/// The served resource types, in the order of sending: a resource is sent before those that refer
/// to it (xDS protocol, "eventual consistency considerations").
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceType {
    /// CDS.
    Cluster,
    /// EDS.
    Endpoint,
    /// LDS.
    Listener,
    /// ECDS: filters that can change without replacing their listener.
    Extension,
    /// RDS.
    Route,
    /// VHDS: the routes of one service.
    VirtualHost,
    /// SDS.
    Secret,
}

impl ResourceType {
    /// All types, in the order of sending.
    pub const ALL: [Self; 7] = [
        Self::Cluster,
        Self::Endpoint,
        Self::Listener,
        Self::Extension,
        Self::Route,
        Self::VirtualHost,
        Self::Secret,
    ];

    pub fn type_url(self) -> String {
        match self {
            Self::Cluster => Cluster::type_url(),
            Self::Endpoint => ClusterLoadAssignment::type_url(),
            Self::Listener => Listener::type_url(),
            Self::Extension => TypedExtensionConfig::type_url(),
            Self::Route => RouteConfiguration::type_url(),
            Self::VirtualHost => VirtualHost::type_url(),
            Self::Secret => Secret::type_url(),
        }
    }

    /// The type with this URL, if it is served.
    pub fn from_type_url(url: &str) -> Option<Self> {
        static URLS: LazyLock<[(ResourceType, String); 7]> =
            LazyLock::new(|| ResourceType::ALL.map(|kind| (kind, kind.type_url())));
        URLS.iter()
            .find(|(_, known)| known == url)
            .map(|(kind, _)| *kind)
    }

    /// The name for status, logs and metrics.
    pub fn short_name(self) -> &'static str {
        match self {
            Self::Cluster => "cds",
            Self::Endpoint => "eds",
            Self::Listener => "lds",
            Self::Extension => "ecds",
            Self::Route => "rds",
            Self::VirtualHost => "vhds",
            Self::Secret => "sds",
        }
    }

    /// Whether a state-of-the-world response must contain all subscribed resources, because Envoy
    /// deletes the missing ones. For these types, a first request without names subscribes to all
    /// resources.
    pub fn is_full_state(self) -> bool {
        matches!(self, Self::Cluster | Self::Listener)
    }
}
