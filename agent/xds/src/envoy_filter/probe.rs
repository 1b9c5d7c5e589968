//! Listeners without a socket, with which Envoy validates patches.

use std::net::Ipv4Addr;

use agent_envoy_api::envoy::config::listener::v3::{FilterChain, Listener};
use agent_envoy_api::envoy::config::route::v3::RouteConfiguration;
use agent_envoy_api::envoy::extensions::filters::http::rbac::v3::Rbac;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::{
    http_connection_manager::RouteSpecifier, http_filter::ConfigType,
};
use agent_envoy_api::xds::r#type::matcher::v3::Matcher;
use agent_policy::envoy_filter::Patch;

use super::{chain, insert_listener_filters, matching};
use crate::common::listener;
use crate::common::listener::REFUSED;
use crate::common::listener::refuse;
use crate::common::matcher;
use crate::common::messages::address;
use crate::common::messages::any;
use crate::outbound::capture::default_host;
use crate::resource::{Resource, Resources};

/// The beginning of their names. It sorts before those of other listeners, so a truncated error has
/// it.
pub(crate) const PROBE: &str = "EnvoyFilter ";

/// A listener with what the last of `patches` changes, and its name. `None` if it changes nothing.
pub(crate) fn probe(
    name: &str,
    patches: &[&Patch],
    listeners: &Resources,
) -> Option<(String, Resource)> {
    let last = *patches.last()?;
    let mut probe = Listener {
        bind_to_port: Some(false),
        ..Listener::default()
    };

    for (mut listener, mut patches) in listeners
        .iter()
        .filter_map(|(_, listener)| matching(listener, patches))
    {
        patches
            .retain(|patch| patch.port.is_none() || last.port.is_none() || patch.port == last.port);

        let Some((_, earlier)) = patches
            .split_last()
            .filter(|(own, _)| std::ptr::eq(**own, last))
        else {
            continue;
        };

        insert_listener_filters(&mut listener, earlier);
        let before = listener.listener_filters.len();
        insert_listener_filters(&mut listener, &[last]);
        if listener.listener_filters.len() > before {
            probe.listener_filters = listener.listener_filters;
        }

        let mut chains = listener
            .filter_chains
            .iter()
            .chain(&listener.default_filter_chain)
            .map(detached);

        let changed = chains.find_map(|it| {
            Some(chain::patched(&it, &patches)).filter(|new| *new != chain::patched(&it, earlier))
        });
        probe.filter_chains.extend(changed.map(|chain| FilterChain {
            name: listener.name,
            ..chain
        }));
    }

    if probe.filter_chains.is_empty() && probe.listener_filters.is_empty() {
        return None;
    }

    probe
        .filter_chains
        .push(listener::chain(REFUSED, vec![refuse()]));
    probe.filter_chain_matcher = Some(Matcher {
        matcher_type: None,
        on_no_match: Some(matcher::chain(REFUSED).into()),
    });
    probe.name = format!("{PROBE}#{:03} {name}", patches.len());

    // With the hash in the name, an error for an earlier version does not count. Envoy also needs
    // distinct addresses.
    let hash = Resource::new(&probe).version;
    probe.name = format!("{} ({hash})", probe.name);

    probe.address = Some(address(
        (
            Ipv4Addr::from(u32::from_str_radix(hash.get(..8)?, 16).ok()?),
            1,
        )
            .into(),
    ));
    Some((probe.name.clone(), Resource::new(&probe)))
}

/// The proxy of a chain, without subscriptions to other resources.
fn detached(original: &FilterChain) -> FilterChain {
    let mut chain = listener::chain(
        &original.name,
        original.filters.last().cloned().into_iter().collect(),
    );

    chain::edit_manager(&mut chain, |manager| {
        let routes = RouteConfiguration {
            virtual_hosts: vec![default_host()],
            ..Default::default()
        };
        manager.route_specifier = Some(RouteSpecifier::RouteConfig(routes));

        for config in manager
            .http_filters
            .iter_mut()
            .flat_map(|filter| &mut filter.config_type)
        {
            if matches!(config, ConfigType::ConfigDiscovery(_)) {
                *config = ConfigType::TypedConfig(any(&Rbac::default()));
            }
        }
    });

    chain
}
