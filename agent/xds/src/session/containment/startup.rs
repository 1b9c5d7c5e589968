//! Keeps a new Envoy from becoming ready without its routes.
//!
//! Envoy stops waiting for routes when it rejects them, and after 15 s. So a new Envoy also gets a
//! listener without a socket, which waits without a timeout for a filter that the agent never
//! sends. Removing that listener lets Envoy finish its start.

use std::net::Ipv4Addr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use agent_envoy_api::envoy::config::core::v3::{ConfigSource, ExtensionConfigSource};
use agent_envoy_api::envoy::config::listener::v3::{Filter, Listener, filter::ConfigType};
use agent_envoy_api::envoy::extensions::filters::network::rbac::v3::Rbac;
use agent_envoy_api::envoy::service::discovery::v3::DeltaDiscoveryRequest;
use prost::Name;

use crate::common::listener::{chain, refuse};
use crate::common::messages::{address, ads, duration};
use crate::resource::{Resource, ResourceSet, ResourceType, Snapshot};

/// The name of the listener and of its filter.
const NAME: &str = "isthmus_startup";

static LISTENER: LazyLock<ResourceSet> = LazyLock::new(|| {
    let source = ExtensionConfigSource {
        config_source: Some(ConfigSource {
            initial_fetch_timeout: Some(duration(Duration::ZERO)),
            ..ads()
        }),
        type_urls: vec![Rbac::type_url()],
    };

    let awaited = Filter {
        name: NAME.to_owned(),
        config_type: Some(ConfigType::ConfigDiscovery(source)),
    };

    let listener = Listener {
        name: NAME.to_owned(),
        address: Some(address((Ipv4Addr::new(0, 0, 0, 2), 1).into())),
        bind_to_port: Some(false),
        filter_chains: vec![chain(NAME, vec![awaited, refuse()])],
        ..Listener::default()
    };
    [(NAME.to_owned(), Resource::new(&listener))].into()
});

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Startup {
    /// Envoy has not requested listeners on this stream yet.
    Unknown,
    Waiting,
    Done,
}

impl Startup {
    /// Removes the subscription to the filter from a request. Returns whether Envoy begins to wait.
    pub(super) fn observe(
        &mut self,
        request: &mut DeltaDiscoveryRequest,
        wanted: &Snapshot,
    ) -> bool {
        request.resource_names_subscribe.retain(|name| name != NAME);
        if *self != Self::Unknown
            || ResourceType::from_type_url(&request.type_url) != Some(ResourceType::Listener)
        {
            return false;
        }

        let held = &request.initial_resource_versions;
        let is_starting = held.is_empty() || held.contains_key(NAME);

        let needs_routes = wanted
            .resources(ResourceType::Route)
            .iter()
            .next()
            .is_some();

        *self = if is_starting && needs_routes {
            Self::Waiting
        } else {
            Self::Done
        };
        *self == Self::Waiting
    }

    pub(super) fn add_listener(self, snapshot: &mut Arc<Snapshot>) {
        if self == Self::Waiting {
            Arc::make_mut(snapshot).add(ResourceType::Listener, LISTENER.clone());
        }
    }
}
