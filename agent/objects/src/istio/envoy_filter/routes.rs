//! Patches of route configurations, virtual hosts and routes.

use agent_policy::envoy_filter::{
    AppendAction, HeaderPatch, PatchContext, RouteFields, RouteMatch,
};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::ApplyTo;
use super::value::{filter, parse};
use crate::checks::short;
use crate::istio::values::{Line, Port};

/// The fields of Envoy's `RateLimit` that the agent can encode.
const RATE_LIMIT_FIELDS: &str = "actions request_headers header_name descriptor_key skip_if_absent remote_address \
    generic_key descriptor_value header_value_match expect_match headers name invert_match present_match exact_match \
    prefix_match safe_regex_match string_match exact prefix suffix contains safe_regex regex ignore_case";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct RouteConfiguration {
    port_number: Option<Port>,
    vhost: VirtualHost,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct VirtualHost {
    name: String,
    route: VirtualHostRoute,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct VirtualHostRoute {
    name: String,
    action: String,
}

impl RouteConfiguration {
    pub(super) fn routes(&self, context: PatchContext) -> Result<RouteMatch, &'static str> {
        let VirtualHost { name, route } = &self.vhost;
        let (host, port) = match name
            .rsplit_once([':', '|'])
            .map(|(host, port)| (host, port.parse()))
        {
            Some((host, Ok(port))) => (host, Some(port)),
            _ if name.is_empty() => ("", self.port_number.map(|Port(port)| port)),
            _ => return Err("the name of a virtual host is HOST:PORT or inbound|http|PORT"),
        };

        let named = |name: &str| (!name.is_empty()).then(|| name.to_owned());

        match (context, host, route.name.as_str(), route.action.as_str()) {
            (PatchContext::Gateway, _, rule, "" | "ANY") => Ok(RouteMatch {
                host: named(host),
                port,
                rule: named(rule),
            }),
            (
                PatchContext::SidecarInbound,
                "" | "inbound|http",
                "" | "default",
                "" | "ANY" | "ROUTE",
            ) => Ok(RouteMatch {
                port,
                ..RouteMatch::default()
            }),
            (PatchContext::Any | PatchContext::SidecarOutbound, "", "", "" | "ANY")
                if port.is_none() =>
            {
                Ok(RouteMatch::default())
            }
            _ => Err(
                "is not supported: match ports, hosts and routes in the context GATEWAY or SIDECAR_INBOUND, with any action",
            ),
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Fields {
    #[serde(alias = "rateLimits")]
    rate_limits: Vec<Value>,
    #[serde(alias = "typedPerFilterConfig")]
    typed_per_filter_config: Map<String, Value>,
    #[serde(alias = "requestHeadersToAdd")]
    request_headers_to_add: Vec<HeaderOption>,
    #[serde(alias = "requestHeadersToRemove")]
    request_headers_to_remove: Vec<Line>,
    #[serde(alias = "responseHeadersToAdd")]
    response_headers_to_add: Vec<HeaderOption>,
    #[serde(alias = "responseHeadersToRemove")]
    response_headers_to_remove: Vec<Line>,
    route: RouteAction,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct HeaderOption {
    header: Header,
    /// Deprecated.
    append: Option<bool>,
    #[serde(default, alias = "appendAction")]
    append_action: AppendAction,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    key: Line,
    value: Line,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct RouteAction {
    #[serde(alias = "rateLimits")]
    rate_limits: Vec<Value>,
}

pub(super) fn fields(
    value: Value,
    apply_to: ApplyTo,
    context: PatchContext,
) -> Result<RouteFields, String> {
    let fields: Fields = parse(value)?;

    // The outbound routes of sidecars are shared, so their route configuration gets what is for all
    // of them.
    let is_for_configuration = apply_to == ApplyTo::RouteConfiguration
        || matches!(context, PatchContext::Any | PatchContext::SidecarOutbound);
    let mut rate_limits = [fields.rate_limits, fields.route.rate_limits].concat();
    if is_for_configuration && !rate_limits.is_empty() {
        let message = "rate_limits is not supported here: patch hosts or routes in the context GATEWAY or SIDECAR_INBOUND";
        return Err(message.to_owned());
    }

    rate_limits.iter_mut().try_for_each(check_rate_limit)?;

    let filters = fields
        .typed_per_filter_config
        .into_iter()
        .map(|(name, config)| match name.as_str() {
            "envoy.filters.http.rbac" | "envoy.filters.http.jwt_authn" => Err(format!(
                "a configuration of {name} is not supported: use an AuthorizationPolicy"
            )),
            _ => filter(json!({"name": name, "typed_config": config})),
        });

    Ok(RouteFields {
        is_for_host: apply_to == ApplyTo::VirtualHost,
        is_for_configuration,
        request: headers(
            fields.request_headers_to_add,
            fields.request_headers_to_remove,
        )?,
        response: headers(
            fields.response_headers_to_add,
            fields.response_headers_to_remove,
        )?,
        rate_limits,
        filters: filters.collect::<Result<_, _>>()?,
    })
}

fn headers(add: Vec<HeaderOption>, remove: Vec<Line>) -> Result<HeaderPatch, String> {
    let name = |Line(name): Line| {
        if name.is_empty() || name.starts_with(':') || name.eq_ignore_ascii_case("host") {
            return Err(format!("Envoy cannot change the header {:?}", short(&name)));
        }
        Ok(name)
    };

    let added = |HeaderOption {
                     header,
                     append,
                     append_action,
                 }: HeaderOption| {
        let action = if append == Some(false) {
            AppendAction::OverwriteIfExistsOrAdd
        } else {
            append_action
        };
        name(header.key).map(|name| (name, header.value.0, action))
    };

    Ok(HeaderPatch {
        add: add.into_iter().map(added).collect::<Result<_, _>>()?,
        remove: remove.into_iter().map(name).collect::<Result<_, _>>()?,
    })
}

/// Also removes the obsolete choice of a regex engine.
fn check_rate_limit(value: &mut Value) -> Result<(), String> {
    let spelling = |name: &str| name.replace('_', "").to_ascii_lowercase();

    match value {
        Value::Array(items) => items.iter_mut().try_for_each(check_rate_limit),
        Value::Object(fields) => {
            fields.retain(|name, _| spelling(name) != "googlere2");
            let is_known = |name: &str| {
                RATE_LIMIT_FIELDS
                    .split(' ')
                    .any(|it| spelling(it) == spelling(name))
            };

            match fields.keys().find(|name| !is_known(name)) {
                Some(name) => Err(format!(
                    "{:?} is not supported in rate_limits: use a RateLimitPolicy",
                    short(name)
                )),
                None => fields.values_mut().try_for_each(check_rate_limit),
            }
        }
        _ => Ok(()),
    }
}
