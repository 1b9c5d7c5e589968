//! Applies the mesh-wide [`HttpSettings`] to the connection managers of a listener.

use agent_envoy_api::envoy::config::listener::v3::Listener;
use agent_envoy_api::envoy::config::listener::v3::filter::ConfigType;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::PathWithEscapedSlashesAction;
use agent_policy::{HttpSettings, PathNormalization};

use crate::security;
use crate::telemetry::edit;

/// The default settings change nothing.
pub(crate) fn apply(mut listener: Listener, settings: HttpSettings) -> Listener {
    if settings == HttpSettings::default() {
        return listener;
    }

    let chains = listener
        .filter_chains
        .iter_mut()
        .chain(&mut listener.default_filter_chain);

    for proxy in chains.filter_map(|chain| chain.filters.last_mut()) {
        let Some(ConfigType::TypedConfig(config)) = &mut proxy.config_type else {
            continue;
        };

        edit(config, |manager: &mut HttpConnectionManager| {
            if let Some(level) = settings.paths {
                normalize_paths(manager, level);
            }
            if settings.behavior.authorizer_precedes_tokens {
                security::ask_first(&mut manager.http_filters);
            }
        });
    }

    listener
}

fn normalize_paths(manager: &mut HttpConnectionManager, level: PathNormalization) {
    manager.normalize_path = Some(level >= PathNormalization::Base);
    manager.merge_slashes = level >= PathNormalization::MergeSlashes;
    if level == PathNormalization::DecodeAndMergeSlashes {
        manager
            .set_path_with_escaped_slashes_action(PathWithEscapedSlashesAction::UnescapeAndForward);
    }
}
