//! Constructors of small messages that many resources contain.

use std::net::SocketAddr;
use std::time::Duration;

use agent_envoy_api::envoy::config::core::v3 as core;
use agent_envoy_api::envoy::config::route::v3::HeaderMatcher;
use agent_envoy_api::envoy::config::route::v3::header_matcher::HeaderMatchSpecifier;
use agent_envoy_api::envoy::r#type::matcher::v3::string_matcher::MatchPattern;
use agent_envoy_api::envoy::r#type::matcher::v3::{RegexMatcher, StringMatcher};
use agent_policy::Glob;
use prost::{Message, Name};
use prost_types::value::Kind;
use prost_types::{Any, Struct, Value};

use crate::bootstrap::AGENT_CLUSTER;

pub(crate) fn any<M: Message + Name>(message: &M) -> Any {
    Any {
        type_url: M::type_url(),
        value: message.encode_to_vec(),
    }
}

pub(crate) fn extension<M: Message + Name>(name: &str, message: &M) -> core::TypedExtensionConfig {
    core::TypedExtensionConfig {
        name: name.to_owned(),
        typed_config: Some(any(message)),
    }
}

/// The gRPC services of the agent.
pub(crate) fn agent() -> core::GrpcService {
    let cluster_name = AGENT_CLUSTER.to_owned();
    let agent = core::grpc_service::EnvoyGrpc {
        cluster_name,
        ..Default::default()
    };

    let target_specifier = Some(core::grpc_service::TargetSpecifier::EnvoyGrpc(agent));
    core::GrpcService {
        target_specifier,
        ..core::GrpcService::default()
    }
}

pub(crate) fn address(address: SocketAddr) -> core::Address {
    host_address(address.ip().to_string(), address.port())
}

/// `host` is an IP address or a DNS name.
pub(crate) fn host_address(host: String, port: u16) -> core::Address {
    let address = core::SocketAddress {
        address: host,
        port_specifier: Some(core::socket_address::PortSpecifier::PortValue(port.into())),
        ..core::SocketAddress::default()
    };
    core::Address {
        address: Some(core::address::Address::SocketAddress(address)),
    }
}

/// Makes Envoy fetch the resource on the same ADS stream.
pub(crate) fn ads() -> core::ConfigSource {
    core::ConfigSource {
        resource_api_version: core::ApiVersion::V3.into(),
        config_source_specifier: Some(core::config_source::ConfigSourceSpecifier::Ads(
            core::AggregatedConfigSource {},
        )),
        ..core::ConfigSource::default()
    }
}

/// Detects a dead peer within 5 minutes. The probes also keep idle and half-closed connections in
/// connection tracking, which forgets the latter after 60 s, and in load balancers: the keepalive
/// of an application ends at its sidecar.
pub(crate) const KEEPALIVE: core::TcpKeepalive = core::TcpKeepalive {
    keepalive_time: Some(30),
    keepalive_interval: Some(30),
    keepalive_probes: Some(9),
};

pub(crate) fn inline(text: String) -> core::DataSource {
    core::DataSource {
        specifier: Some(core::data_source::Specifier::InlineString(text)),
    }
}

pub(crate) fn file(path: &str) -> core::DataSource {
    core::DataSource {
        specifier: Some(core::data_source::Specifier::Filename(path.to_owned())),
    }
}

pub(crate) fn exact(text: String) -> StringMatcher {
    StringMatcher {
        match_pattern: Some(MatchPattern::Exact(text)),
        ..StringMatcher::default()
    }
}

pub(crate) fn prefix(text: String) -> StringMatcher {
    StringMatcher {
        match_pattern: Some(MatchPattern::Prefix(text)),
        ..StringMatcher::default()
    }
}

pub(crate) fn suffix(text: String) -> StringMatcher {
    StringMatcher {
        match_pattern: Some(MatchPattern::Suffix(text)),
        ..StringMatcher::default()
    }
}

pub(crate) fn contains(text: String) -> StringMatcher {
    StringMatcher {
        match_pattern: Some(MatchPattern::Contains(text)),
        ..StringMatcher::default()
    }
}

pub(crate) fn glob(value: &Glob) -> StringMatcher {
    match value {
        Glob::Any => regex(".+".to_owned()),
        Glob::Exact(text) => exact(text.clone()),
        Glob::Prefix(text) => prefix(text.clone()),
        Glob::Suffix(text) => suffix(text.clone()),
    }
}

/// Matches the whole text.
pub(crate) fn regex(regex: String) -> StringMatcher {
    let pattern = MatchPattern::SafeRegex(RegexMatcher { regex });
    StringMatcher {
        match_pattern: Some(pattern),
        ..StringMatcher::default()
    }
}

pub(crate) fn duration(duration: Duration) -> prost_types::Duration {
    let nanos = i32::try_from(duration.subsec_nanos()).unwrap_or(0);
    prost_types::Duration {
        seconds: i64::try_from(duration.as_secs()).unwrap_or(i64::MAX),
        nanos,
    }
}

/// A struct with one field.
pub(crate) fn struct_of(key: &str, value: &str) -> Struct {
    let value = Value {
        kind: Some(Kind::StringValue(value.to_owned())),
    };
    Struct {
        fields: [(key.to_owned(), value)].into(),
    }
}

pub(crate) fn header(name: &str, matcher: HeaderMatchSpecifier) -> HeaderMatcher {
    HeaderMatcher {
        name: name.to_owned(),
        header_match_specifier: Some(matcher),
        ..HeaderMatcher::default()
    }
}
