//! Istio's `EnvoyConfigObjectMatch`.

use std::num::NonZeroU16;

use agent_policy::envoy_filter::{ISTIO_VERSION, PatchContext};
use regex::bytes::RegexBuilder;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::ApplyTo;
use super::routes::RouteConfiguration;
use crate::checks::short;
use crate::istio::values::Port;

/// Longest `proxyVersion` that Istio evaluates, in bytes.
const MAX_PATTERN: usize = 1_024;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Match {
    pub(super) context: PatchContext,
    listener: Listener,
    proxy: Proxy,
    pub(super) route_configuration: RouteConfiguration,
    /// Istio ignores it when a patch adds a cluster.
    cluster: IgnoredAny,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Proxy {
    proxy_version: Option<VersionMatch>,
}

/// Whether a regular expression matches a part of [`ISTIO_VERSION`].
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
struct VersionMatch(bool);

impl TryFrom<String> for VersionMatch {
    type Error = &'static str;

    fn try_from(pattern: String) -> Result<Self, Self::Error> {
        if pattern.len() > MAX_PATTERN {
            return Ok(Self(false));
        }

        let regex = RegexBuilder::new(&pattern)
            .unicode(false)
            .size_limit(64 * 1024)
            .build();
        let regex = regex.map_err(|_| "is not a regular expression, or is too large")?;
        Ok(Self(regex.is_match(ISTIO_VERSION.as_bytes())))
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Listener {
    port_number: Option<Port>,
    filter_chain: FilterChain,
    listener_filter: Option<FilterName>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct FilterChain {
    sni: Option<String>,
    destination_port: Option<Port>,
    filter: Filter,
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

/// The current name of one of Envoy's filters, or the name of an inserted one.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct FilterName(String);

impl TryFrom<String> for FilterName {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        Ok(Self(match name.strip_prefix("envoy.") {
            Some(old @ ("http_connection_manager" | "tcp_proxy")) => {
                format!("envoy.filters.network.{old}")
            }
            Some(old @ ("router" | "cors" | "fault")) => format!("envoy.filters.http.{old}"),
            _ if name.starts_with("istio") => {
                return Err(format!(
                    "{:?} is not supported, because it depends on how Istio configures Envoy: name a filter of Envoy",
                    short(&name)
                ));
            }
            _ => name,
        }))
    }
}

impl Match {
    pub(super) fn includes_this_version(&self) -> bool {
        self.proxy
            .proxy_version
            .is_none_or(|VersionMatch(matches)| matches)
    }

    /// The filter that it names in a list.
    pub(super) fn anchor(&self, list: ApplyTo) -> Option<String> {
        let name = match list {
            ApplyTo::Listener | ApplyTo::ListenerFilter => &self.listener.listener_filter,
            ApplyTo::NetworkFilter => &self.listener.filter_chain.filter.name,
            ApplyTo::HttpFilter => &self.listener.filter_chain.filter.sub_filter.name,
            ApplyTo::RouteConfiguration
            | ApplyTo::VirtualHost
            | ApplyTo::HttpRoute
            | ApplyTo::Cluster => &None,
        };

        name.as_ref()
            .map(|FilterName(name)| name.clone())
            .filter(|name| !name.is_empty())
    }

    /// The ports of a sidecar's own listeners stand for all ports.
    pub(super) fn port(&self) -> Option<NonZeroU16> {
        let Port(port) = self
            .listener
            .filter_chain
            .destination_port
            .or(self.listener.port_number)?;

        if self.context == PatchContext::Gateway || ![15_001, 15_006].contains(&port.get()) {
            Some(port)
        } else {
            None
        }
    }

    pub(super) fn sni(&self) -> Option<String> {
        self.listener
            .filter_chain
            .sni
            .clone()
            .filter(|name| !name.is_empty())
    }
}
