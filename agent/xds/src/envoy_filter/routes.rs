//! Patches of route configurations, virtual hosts and routes.

use std::num::NonZeroU16;

use agent_envoy_api::envoy::config::core::v3::{HeaderValue, HeaderValueOption};
use agent_envoy_api::envoy::config::route::v3::RouteConfiguration;
use agent_envoy_api::envoy::config::route::v3::route::Action;
use agent_ir::IngressGateway;
use agent_policy::envoy_filter::{
    AppendAction, HeaderPatch, Operation, Patch, PatchContext, RouteFields, RouteMatch,
};

use super::json;
use crate::http::mutation::HeaderAppendAction;
use crate::resource::{Resource, Resources};

/// The route configurations of a gateway, or else the outbound one of a sidecar, with the patches
/// that match them.
pub(crate) fn patch_routes(
    gateway: Option<&IngressGateway>,
    routes: &Resources,
    patches: &[&Patch],
) -> Resources {
    let own = if gateway.is_some() {
        PatchContext::Gateway
    } else {
        PatchContext::SidecarOutbound
    };

    let patched = routes.iter().map(|(name, original)| {
        // The names are those of the filter chains, such as `ingress_443/example.com`.
        let target = name.split(['_', '/']).find_map(|part| part.parse().ok());
        let has_port = |port: NonZeroU16| {
            let of_pod = gateway.and_then(|gateway| gateway.listeners.target_ports.get(&port));
            [Some(port), of_pod.copied()].contains(&target)
        };
        let mut changed = None;

        for patch in patches
            .iter()
            .filter(|patch| [PatchContext::Any, own].contains(&patch.context))
        {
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

        (
            name.clone(),
            changed
                .as_ref()
                .map_or_else(|| original.clone(), Resource::new),
        )
    });

    Resources::shared(patched.collect())
}

pub(super) fn merge(routes: &mut RouteConfiguration, matching: &RouteMatch, fields: &RouteFields) {
    // Envoy rejects the empty message, so a malformed one is reported like other errors.
    let limits: Vec<_> = fields
        .rate_limits
        .iter()
        .map(|it| json::decode(it).unwrap_or_default())
        .collect();

    let filters: Vec<_> = fields
        .filters
        .iter()
        .map(|it| (it.name.clone(), json::pack(&it.type_url, &it.config)))
        .collect();

    let request = &fields.request;
    let response = &fields.response;

    if fields.is_for_configuration {
        add_headers(
            request,
            &mut routes.request_headers_to_add,
            &mut routes.request_headers_to_remove,
        );

        add_headers(
            response,
            &mut routes.response_headers_to_add,
            &mut routes.response_headers_to_remove,
        );

        routes.typed_per_filter_config.extend(filters);
        return;
    }

    let rule = matching
        .rule
        .as_ref()
        .map(|name| format!(", rule {name}"))
        .unwrap_or_default();

    let hosts = routes.virtual_hosts.iter_mut();
    for host in hosts.filter(|host| matching.host.as_ref().is_none_or(|name| host.name == *name)) {
        if fields.is_for_host {
            add_headers(
                request,
                &mut host.request_headers_to_add,
                &mut host.request_headers_to_remove,
            );

            add_headers(
                response,
                &mut host.response_headers_to_add,
                &mut host.response_headers_to_remove,
            );

            host.rate_limits.extend_from_slice(&limits);
            host.typed_per_filter_config.extend(filters.clone());
            continue;
        }

        for route in host
            .routes
            .iter_mut()
            .filter(|route| route.name.ends_with(&rule))
        {
            add_headers(
                request,
                &mut route.request_headers_to_add,
                &mut route.request_headers_to_remove,
            );

            add_headers(
                response,
                &mut route.response_headers_to_add,
                &mut route.response_headers_to_remove,
            );

            route.typed_per_filter_config.extend(filters.clone());
            if let Some(Action::Route(action)) = &mut route.action {
                action.rate_limits.extend_from_slice(&limits);
            }
        }
    }
}

fn add_headers(
    patch: &HeaderPatch,
    to_add: &mut Vec<HeaderValueOption>,
    to_remove: &mut Vec<String>,
) {
    to_remove.extend_from_slice(&patch.remove);

    to_add.extend(patch.add.iter().cloned().map(|(key, value, action)| {
        let action = match action {
            AppendAction::AppendIfExistsOrAdd => HeaderAppendAction::AppendIfExistsOrAdd,
            AppendAction::AddIfAbsent => HeaderAppendAction::AddIfAbsent,
            AppendAction::OverwriteIfExistsOrAdd => HeaderAppendAction::OverwriteIfExistsOrAdd,
            AppendAction::OverwriteIfExists => HeaderAppendAction::OverwriteIfExists,
        };

        HeaderValueOption {
            header: Some(HeaderValue { key, value }),
            append_action: action.into(),
        }
    }));
}
