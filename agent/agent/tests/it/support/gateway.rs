//! The part of an east-west gateway in the watch of its configuration.

use agent_api::gateway::{self as wire, WatchRequest};
use agent_api::gateway_config::patch;
use agent_data_plane::GatewayConfig;
use federation_kit::build_info;

/// The request of the gateway with this name. It announces no optional capability.
pub fn watch_request(gateway: &str) -> WatchRequest {
    WatchRequest {
        gateway: gateway.to_owned(),
        version: build_info::version().to_owned(),
        ..WatchRequest::default()
    }
}

/// The configuration after `message`, which can be a patch of `last`.
pub fn next_config(last: Option<&GatewayConfig>, message: wire::GatewayConfig) -> GatewayConfig {
    if message.base_version.is_empty() {
        message.try_into().unwrap()
    } else {
        patch::apply(last.unwrap(), message).unwrap()
    }
}
