//! How requests are forwarded and redirected.

use agent_envoy_api::envoy::config::core::v3::RuntimeFractionalPercent;
use agent_envoy_api::envoy::config::route::v3 as rds;
use agent_policy::{
    Forward, HttpMatch, PathRewrite, Redirect, RedirectPort, Retries, Share, WeightedDestination,
};
use rds::header_matcher::HeaderMatchSpecifier;
use rds::redirect_action::{PathRewriteSpecifier, RedirectResponseCode, SchemeRewriteSpecifier};
use rds::route_action::{ClusterSpecifier, HostRewriteSpecifier};
use rds::weighted_cluster::ClusterWeight;

use super::path::{Rewrite, rewrite};
use super::{RouteContext, changes, filters, respond};
use crate::common::messages::{duration, header};
use crate::http::route;
use crate::http::route::RESET_HEADER;

/// Forwards requests. `converted` has the other parts of the route.
pub(super) fn forward(
    forward: &Forward,
    matching: &HttpMatch,
    context: &RouteContext<'_>,
    converted: rds::Route,
) -> Vec<rds::Route> {
    let (to, missing) = destination(&forward.to, context);
    let missing = missing.map(|share| {
        let mut route = respond(forward.missing_status.unwrap_or(503), "", converted.clone());
        if let Some(matching) = route.r#match.as_mut()
            && share != Share::ALL
        {
            let share = RuntimeFractionalPercent {
                default_value: Some(filters::fraction(share)),
            };
            matching.runtime_fraction = Some(share);
        }

        route
    });

    let Some(to) = to else {
        return missing.into_iter().collect();
    };

    let mut action = rds::RouteAction {
        host_rewrite_specifier: forward
            .host
            .clone()
            .map(HostRewriteSpecifier::HostRewriteLiteral),
        request_mirror_policies: mirrors(forward, context),
        ..route::forward(to, context.hash)
    };

    match forward.path.as_ref().map(|path| rewrite(path, matching)) {
        None => {}
        Some(Rewrite::Prefix(prefix)) => action.prefix_rewrite = prefix,
        Some(Rewrite::Regex(regex)) => action.regex_rewrite = Some(regex),
    }

    if let Some(timeout) = forward.timeout {
        action.timeout = Some(duration(timeout));
    }

    if let Some(wanted) = &forward.retries {
        action.retry_policy = action.retry_policy.map(|default| retries(wanted, default));
    }

    let (request_headers_to_add, request_headers_to_remove) = changes(&forward.request);
    let (response_headers_to_add, response_headers_to_remove) = changes(&forward.response);
    let route = rds::Route {
        action: Some(rds::route::Action::Route(action)),
        typed_per_filter_config: filters::settings(&forward.fault, forward.cors.as_ref()),
        request_headers_to_add,
        request_headers_to_remove,
        response_headers_to_add,
        response_headers_to_remove,
        ..converted
    };

    missing.into_iter().chain([route]).collect()
}

/// Where requests go, and the share of those whose destination does not exist. Envoy would ask the
/// agent for a missing cluster.
fn destination(
    to: &[WeightedDestination],
    context: &RouteContext<'_>,
) -> (Option<ClusterSpecifier>, Option<Share>) {
    if let (true, Some(cluster)) = (to.is_empty(), context.cluster) {
        return (Some(ClusterSpecifier::Cluster(cluster.to_owned())), None);
    }

    let mut clusters = Vec::new();
    let mut missing = 0;
    let mut sum = 0;

    for to in to.iter().filter(|to| to.weight > 0) {
        sum += u64::from(to.weight);
        let Some(name) = to.to.as_ref().and_then(context.resolve) else {
            missing += u64::from(to.weight);
            continue;
        };

        let (request_headers_to_add, request_headers_to_remove) = changes(&to.request);
        let (response_headers_to_add, response_headers_to_remove) = changes(&to.response);
        clusters.push(ClusterWeight {
            name,
            weight: Some(to.weight),
            request_headers_to_add,
            request_headers_to_remove,
            response_headers_to_add,
            response_headers_to_remove,
            host_rewrite_literal: to.host.clone().unwrap_or_default(),
        });
    }

    if clusters.is_empty() {
        return (None, Some(Share::ALL));
    }

    let millionths = u32::try_from(missing * 1_000_000 / sum).unwrap_or(0);
    let clusters = ClusterSpecifier::WeightedClusters(rds::WeightedCluster { clusters });
    (
        Some(clusters),
        (missing > 0).then_some(Share { millionths }),
    )
}

fn mirrors(
    forward: &Forward,
    context: &RouteContext<'_>,
) -> Vec<rds::route_action::RequestMirrorPolicy> {
    let mirrors = forward.mirrors.iter().filter_map(|mirror| {
        let fraction = RuntimeFractionalPercent {
            default_value: Some(filters::fraction(mirror.share)),
        };
        Some(rds::route_action::RequestMirrorPolicy {
            cluster: (context.resolve)(&mirror.to)?,
            runtime_fraction: Some(fraction),
            disable_shadow_host_suffix_append: true,
        })
    });

    mirrors.collect()
}

fn retries(wanted: &Retries, mut default: rds::RetryPolicy) -> rds::RetryPolicy {
    let has = |condition: &str| wanted.on.iter().any(|it| it == condition);

    // The sidecar of an endpoint turns these failures into responses.
    let by_header = if has("connect-failure") || has("reset") {
        Some("retriable-headers".to_owned())
    } else {
        None
    };

    let reset = header(RESET_HEADER, HeaderMatchSpecifier::PresentMatch(true));
    if has("reset") {
        default.retriable_headers.push(reset);
    }

    let on = if wanted.on.is_empty() {
        default.retry_on
    } else {
        wanted.on.join(",")
    };

    let by_status = if wanted.on_status.is_empty() {
        None
    } else {
        Some("retriable-status-codes".to_owned())
    };

    rds::RetryPolicy {
        retry_on: std::iter::once(on)
            .chain(by_status)
            .chain(by_header)
            .collect::<Vec<_>>()
            .join(","),
        num_retries: Some(wanted.attempts),
        per_try_timeout: wanted.per_try_timeout.map(duration),
        retriable_status_codes: wanted.on_status.iter().copied().map(u32::from).collect(),
        retry_back_off: wanted.backoff.map(|first| rds::retry_policy::RetryBackOff {
            base_interval: Some(duration(first)),
            max_interval: None,
        }),
        ..default
    }
}

pub(super) fn redirect(
    redirect: &Redirect,
    matching: &HttpMatch,
    context: &RouteContext<'_>,
) -> rds::RedirectAction {
    let path = redirect
        .path
        .as_ref()
        .map(|path| match (path, rewrite(path, matching)) {
            // The new query replaces that of the request.
            (PathRewrite::Full(new), _) if new.contains('?') => {
                PathRewriteSpecifier::PathRedirect(new.clone())
            }
            (_, Rewrite::Prefix(prefix)) => PathRewriteSpecifier::PrefixRewrite(prefix),
            (_, Rewrite::Regex(regex)) => PathRewriteSpecifier::RegexRewrite(regex),
        });

    rds::RedirectAction {
        scheme_rewrite_specifier: redirect
            .scheme
            .clone()
            .map(SchemeRewriteSpecifier::SchemeRedirect),
        host_redirect: redirect.host.clone().unwrap_or_default(),
        port_redirect: redirect_port(redirect, context).into(),
        path_rewrite_specifier: path,
        response_code: match redirect.status {
            301 => RedirectResponseCode::MovedPermanently,
            303 => RedirectResponseCode::SeeOther,
            307 => RedirectResponseCode::TemporaryRedirect,
            308 => RedirectResponseCode::PermanentRedirect,
            _ => RedirectResponseCode::Found,
        }
        .into(),
    }
}

/// The port in the new address; 0 leaves out the one of a new host, and keeps that of the request's
/// host.
fn redirect_port(redirect: &Redirect, context: &RouteContext<'_>) -> u16 {
    let usual_of = |tls| if tls { 443 } else { 80 };
    let usual = usual_of(
        redirect
            .scheme
            .as_deref()
            .map_or(context.tls, |scheme| scheme == "https"),
    );

    // The request's host then has no port, or one that Envoy removes.
    let keeps_no_port = redirect.host.is_some() || context.port == usual_of(context.tls);

    let port = match redirect.port {
        RedirectPort::Keep if redirect.host.is_none() => return 0,
        RedirectPort::Keep | RedirectPort::OfListener => context.port,
        RedirectPort::OfScheme => usual,
        RedirectPort::Number(port) => port,
    };

    if port == usual && keeps_no_port {
        0
    } else {
        port
    }
}
