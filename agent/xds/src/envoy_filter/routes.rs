//! Patches of virtual hosts and routes.

use std::num::NonZeroU16;

use agent_envoy_api::envoy::config::route::v3::RouteConfiguration;
use agent_envoy_api::envoy::config::route::v3::route::Action;
use agent_ir::IngressGateway;
use agent_policy::envoy_filter::{Operation, Patch, PatchContext, RouteFields, RouteMatch};

use super::json;
use crate::resource::{Resource, Resources};

/// The route configurations of a gateway with the patches that match them.
pub(crate) fn patch_gateway(gateway: &IngressGateway, routes: &Resources, patches: &[&Patch]) -> Resources {
    let patched = routes.iter().map(|(name, original)| {
        // The names are those of the filter chains, such as `ingress_443/example.com`.
        let target = name.split(['_', '/']).find_map(|part| part.parse().ok());
        let has_port = |port: NonZeroU16| {
            [Some(port), gateway.listeners.target_ports.get(&port).copied()].contains(&target)
        };
        let mut changed = None;
        for patch in patches.iter().filter(|patch| patch.context == PatchContext::Gateway) {
            if let Operation::MergeRoutes(matching, fields) = &patch.operation
                && matching.port.is_none_or(has_port)
            {
                merge(
                    changed.get_or_insert_with(|| original.body.to_msg().unwrap_or_default()),
                    matching,
                    fields,
                );
            }
        }
        (name.clone(), changed.as_ref().map_or_else(|| original.clone(), Resource::new))
    });
    Resources::shared(patched.collect())
}

pub(super) fn merge(routes: &mut RouteConfiguration, matching: &RouteMatch, fields: &RouteFields) {
    // Envoy rejects the empty message, so a malformed one is reported like other errors.
    let limits: Vec<_> = fields.rate_limits.iter().map(|it| json::decode(it).unwrap_or_default()).collect();
    let filters: Vec<_> =
        fields.filters.iter().map(|it| (it.name.clone(), json::pack(&it.type_url, &it.config))).collect();
    let rule = matching.rule.as_ref().map(|name| format!(", rule {name}")).unwrap_or_default();
    let hosts = routes.virtual_hosts.iter_mut();
    for host in hosts.filter(|host| matching.host.as_ref().is_none_or(|name| host.name == *name)) {
        if fields.is_for_host {
            host.rate_limits.extend_from_slice(&limits);
            host.typed_per_filter_config.extend(filters.clone());
            continue;
        }
        for route in host.routes.iter_mut().filter(|route| route.name.ends_with(&rule)) {
            route.typed_per_filter_config.extend(filters.clone());
            if let Some(Action::Route(action)) = &mut route.action {
                action.rate_limits.extend_from_slice(&limits);
            }
        }
    }
}
