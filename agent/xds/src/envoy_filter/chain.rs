//! Patches of one filter chain.

use agent_envoy_api::envoy::config::listener::v3::{Filter, FilterChain, filter::ConfigType};
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpConnectionManager, HttpFilter, http_connection_manager::RouteSpecifier, http_filter,
};
use agent_policy::envoy_filter::{Extension, Operation, Patch, Position, RouteMatch};

use super::{json, routes};
use crate::outbound::external;
use crate::security;
use crate::telemetry::edit;

/// The chain with the patches that match it.
pub(super) fn patched(chain: &FilterChain, patches: &[&Patch]) -> FilterChain {
    let mut chain = chain.clone();

    let mut merges = Vec::new();
    for patch in patches {
        match &patch.operation {
            _ if !matches(patch, &chain) => {}
            Operation::InsertListenerFilter(..)
            | Operation::MergeListener(..)
            | Operation::AddCluster(_)
            | Operation::OtherVersion => {}
            Operation::InsertNetworkFilter(position, filter) => {
                insert_network(&mut chain.filters, position, filter)
            }
            Operation::InsertHttpFilter(position, filter) => {
                edit_manager(&mut chain, |manager| {
                    insert_http(&mut manager.http_filters, position, filter)
                });
            }
            Operation::MergeRoutes(_, fields) => edit_manager(&mut chain, |manager| {
                if let Some(RouteSpecifier::RouteConfig(inline)) = &mut manager.route_specifier {
                    routes::merge(inline, &RouteMatch::default(), fields);
                }
            }),
            Operation::Merge(filter) => merges.push(filter),
        }
    }

    // Last, because the result is no longer a message that the agent can decode.
    if let Some(proxy) = proxy(&mut chain) {
        merges.retain(|fields| fields.type_url == proxy.type_url);
        json::merge_into(proxy, &merges);
    }

    chain
}

pub(super) fn edit_manager(
    chain: &mut FilterChain,
    change: impl FnOnce(&mut HttpConnectionManager),
) {
    if let Some(proxy) = proxy(chain) {
        edit(proxy, change);
    }
}

fn proxy(chain: &mut FilterChain) -> Option<&mut prost_types::Any> {
    let ConfigType::TypedConfig(config) = chain.filters.last_mut()?.config_type.as_mut()? else {
        return None;
    };
    Some(config)
}

/// The chains of a gateway have names such as `ingress_443/example.com#1a2b`.
fn matches(patch: &Patch, chain: &FilterChain) -> bool {
    chain.name != external::TLS
        && patch
            .sni
            .as_ref()
            .is_none_or(|sni| chain.name.split(['/', '#']).nth(1) == Some(sni))
        && patch
            .proxy
            .as_ref()
            .is_none_or(|name| chain.filters.iter().any(|filter| filter.name == *name))
}

/// `None` if the position refers to a missing filter.
pub(super) fn index(position: &Position, names: &[&str]) -> Option<usize> {
    match position {
        Position::First => Some(0),
        Position::Last => Some(names.len()),
        Position::Before(name) => names.iter().position(|other| other == name),
        Position::After(name) => names
            .iter()
            .rposition(|other| other == name)
            .map(|index| index + 1),
    }
}

fn insert_network(filters: &mut Vec<Filter>, position: &Position, new: &Extension) {
    let names: Vec<_> = filters.iter().map(|filter| filter.name.as_str()).collect();
    if let Some(index) = index(position, &names) {
        let config_type = Some(ConfigType::TypedConfig(json::pack(
            &new.type_url,
            &new.config,
        )));

        filters.insert(
            index.min(filters.len().saturating_sub(1)),
            Filter {
                name: new.name.clone(),
                config_type,
            },
        );
    }
}

fn insert_http(filters: &mut Vec<HttpFilter>, position: &Position, new: &Extension) {
    let names: Vec<_> = filters
        .iter()
        .map(|filter| security::envoy_name(&filter.name))
        .collect();
    let router = filters.len().saturating_sub(1);

    // In Istio, each connection manager has these, between authorization and the router.
    let always = ["cors", "fault", "grpc_stats"].map(|name| format!("envoy.filters.http.{name}"));
    let is_implied =
        matches!(position, Position::Before(name) | Position::After(name) if always.contains(name));

    if let Some(index) = index(position, &names).or_else(|| is_implied.then_some(router)) {
        let config_type = Some(http_filter::ConfigType::TypedConfig(json::pack(
            &new.type_url,
            &new.config,
        )));

        filters.insert(
            index.min(router),
            HttpFilter {
                name: new.name.clone(),
                config_type,
                ..HttpFilter::default()
            },
        );
    }
}
