//! Virtual hosts for services with routing rules. Envoy gets each one as a resource of its own
//! (VHDS), so that a changed rule costs only this service.

mod action;
mod filters;
mod headers;
mod matching;
mod path;

use agent_envoy_api::envoy::config::core::v3::HeaderValueOption;
use agent_envoy_api::envoy::config::route::v3 as rds;
use agent_policy::{Action, Destination, HashKey, HeaderChanges, HttpMatch, PortRoute};

use crate::common::messages::inline;

pub(crate) use filters::{filters, filters_by_route, fraction};
pub(crate) use matching::text;

/// The destination of requests, as its rules see it: a service port, or the port of a Gateway.
pub(crate) struct RouteContext<'a> {
    /// The cluster with all endpoints of the service; `None` for a Gateway.
    pub(crate) cluster: Option<&'a str>,
    /// The port number.
    pub(crate) port: u16,
    /// Whether clients use TLS.
    pub(crate) tls: bool,
    /// Requests with the same key go to the same endpoint.
    pub(crate) hash: Option<&'a HashKey>,
    /// The clusters of destinations; `None` for those that do not exist.
    pub(crate) resolve: &'a dyn Fn(&Destination) -> Option<String>,
}

/// A rule as routes of Envoy: the first match wins.
pub(crate) fn routes(route: &PortRoute, context: &RouteContext<'_>) -> Vec<rds::Route> {
    let matching = &route.matching;
    let converted = rds::Route {
        name: route.source.to_string(),
        r#match: Some(matching::route_match(matching)),
        ..rds::Route::default()
    };

    let with_headers = |headers| {
        let (response_headers_to_add, response_headers_to_remove) = changes(headers);
        rds::Route {
            response_headers_to_add,
            response_headers_to_remove,
            ..converted.clone()
        }
    };

    match route.action.as_ref() {
        Action::Forward(forward) => action::forward(forward, matching, context, converted),
        Action::Redirect(redirect) => vec![rds::Route {
            action: Some(rds::route::Action::Redirect(action::redirect(
                redirect, matching, context,
            ))),
            ..with_headers(&redirect.headers)
        }],
        Action::Respond {
            status,
            body,
            headers,
        } => vec![respond(*status, body, with_headers(headers))],
    }
}

/// The last route, for requests that no rule matches. Without it, Envoy would ask for a virtual
/// host with the request's host, and wait.
pub(crate) fn not_found() -> rds::Route {
    respond_to_all(404)
}

/// Answers all requests without a service.
pub(crate) fn respond_to_all(status: u16) -> rds::Route {
    let all = matching::route_match(&HttpMatch::default());
    respond(
        status,
        "",
        rds::Route {
            r#match: Some(all),
            ..rds::Route::default()
        },
    )
}

/// Answers without a service.
fn respond(status: u16, body: &str, route: rds::Route) -> rds::Route {
    let body = if body.is_empty() {
        None
    } else {
        Some(inline(body.to_owned()))
    };

    let response = rds::DirectResponseAction {
        status: status.into(),
        body,
    };

    rds::Route {
        action: Some(rds::route::Action::DirectResponse(response)),
        ..route
    }
}

/// Headers that are set or added, and the names of removed ones.
fn changes(changes: &HeaderChanges) -> (Vec<HeaderValueOption>, Vec<String>) {
    (headers::options(changes), changes.remove.clone())
}
