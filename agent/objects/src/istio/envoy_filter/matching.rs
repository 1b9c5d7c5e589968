//! Istio's `EnvoyConfigObjectMatch`.

use std::num::NonZeroU16;

use agent_policy::envoy_filter::PatchContext;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::ApplyTo;
use super::routes::RouteConfiguration;
use crate::checks::short;
use crate::istio::values::{Port, is_default};

const INTERNAL: &str = "is not supported, because it depends on how Istio configures Envoy";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Match {
    pub(super) context: PatchContext,
    listener: Listener,
    proxy: Internal,
    pub(super) route_configuration: RouteConfiguration,
    /// Istio ignores it when a patch adds a cluster.
    cluster: IgnoredAny,
    waypoint: Internal,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Listener {
    port_number: Option<Port>,
    filter_chain: FilterChain,
    listener_filter: Option<FilterName>,
    name: Internal,
    port_name: Internal,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct FilterChain {
    sni: Option<String>,
    destination_port: Option<Port>,
    filter: Filter,
    name: Internal,
    transport_protocol: Internal,
    application_protocols: Internal,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Filter {
    name: Option<FilterName>,
    sub_filter: SubFilter,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct SubFilter {
    name: Option<FilterName>,
}

/// A field that must not be set.
#[derive(Default, Deserialize)]
#[serde(try_from = "Value")]
pub(super) struct Internal;

impl TryFrom<Value> for Internal {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        if is_default(&value) {
            Ok(Self)
        } else {
            Err(format!("{INTERNAL}: match by context, portNumber or sni"))
        }
    }
}

/// The current name of one of Envoy's filters, or the name of an inserted one.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct FilterName(String);

impl TryFrom<String> for FilterName {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        Ok(Self(match name.strip_prefix("envoy.") {
            Some(old @ ("http_connection_manager" | "tcp_proxy")) => format!("envoy.filters.network.{old}"),
            Some(old @ ("router" | "cors" | "fault")) => format!("envoy.filters.http.{old}"),
            _ if name.starts_with("istio") => {
                return Err(format!("{:?} {INTERNAL}: name a filter of Envoy", short(&name)));
            }
            _ => name,
        }))
    }
}

impl Match {
    /// The filter that it names in a list.
    pub(super) fn anchor(&self, list: ApplyTo) -> Option<String> {
        let name = match list {
            ApplyTo::Listener | ApplyTo::ListenerFilter => &self.listener.listener_filter,
            ApplyTo::NetworkFilter => &self.listener.filter_chain.filter.name,
            ApplyTo::HttpFilter => &self.listener.filter_chain.filter.sub_filter.name,
            ApplyTo::VirtualHost | ApplyTo::HttpRoute | ApplyTo::Cluster => &None,
        };
        name.as_ref().map(|FilterName(name)| name.clone()).filter(|name| !name.is_empty())
    }

    /// The ports of a sidecar's own listeners stand for all ports.
    pub(super) fn port(&self) -> Option<NonZeroU16> {
        let Port(port) = self.listener.filter_chain.destination_port.or(self.listener.port_number)?;
        (self.context == PatchContext::Gateway || ![15_001, 15_006].contains(&port.get())).then_some(port)
    }

    pub(super) fn sni(&self) -> Option<String> {
        self.listener.filter_chain.sni.clone().filter(|name| !name.is_empty())
    }
}
