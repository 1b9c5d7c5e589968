//! Settings of HTTP connections, so that a proxy changes as little as possible of what clients and
//! services send.

mod composite;
pub(crate) mod linger;
pub(crate) mod mutation;
pub(crate) mod route;
pub(crate) mod rules;
pub(crate) mod settings;
mod upgrade;
pub(crate) mod virtual_host;

use std::time::Duration;

use agent_envoy_api::envoy::config::common::mutation_rules::v3::HeaderMutation;
use agent_envoy_api::envoy::config::core::v3::{
    ExtensionConfigSource, Http1ProtocolOptions, Http2ProtocolOptions, HttpProtocolOptions,
    http1_protocol_options,
};
use agent_envoy_api::envoy::extensions::filters::http::router::v3::Router;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3 as hcm;
use agent_envoy_api::envoy::extensions::http::header_formatters::preserve_case::v3::PreserveCaseFormatterConfig;
use hcm::HttpConnectionManager;
use hcm::http_connection_manager::{CodecType, RouteSpecifier, ServerHeaderTransformation};
use http1_protocol_options::HeaderKeyFormat;
use http1_protocol_options::header_key_format::HeaderFormat;
use prost::{Message, Name};

use crate::common::messages::{ads, any, duration, extension, prefix};

/// Maximum size of the headers of a request or response, as in Go's server. Envoy's default is 60
/// KiB.
pub(crate) const MAX_HEADERS_KB: u32 = 1_024;
/// Maximum number of them. Envoy's default is 100.
pub(crate) const MAX_HEADERS: u32 = 10_000;
/// Maximum size of one header in HTTP/2, which is the most that Envoy allows.
const MAX_FIELD_KB: u32 = 256;
/// How much Envoy buffers for an HTTP/2 stream whose receiver does not read, in bytes. The default
/// is 16 MiB.
const STREAM_WINDOW: u32 = 1024 * 1024;
/// The largest value of a setting in HTTP/2.
const UNLIMITED: u32 = i32::MAX.unsigned_abs();

/// HTTP/1 options for clients and for services: header names keep their case.
pub(crate) fn http1_options() -> Http1ProtocolOptions {
    let preserve_case = PreserveCaseFormatterConfig {
        forward_reason_phrase: true,
    };

    Http1ProtocolOptions {
        accept_http_10: true,
        // Envoy cannot forward a request without a host.
        default_host_for_http_10: "unknown".to_owned(),
        enable_trailers: true,
        allow_custom_methods: true,
        header_key_format: Some(HeaderKeyFormat {
            header_format: Some(HeaderFormat::StatefulFormatter(extension(
                "preserve_case",
                &preserve_case,
            ))),
        }),
        // Some clients offer an upgrade to TLS in plain requests, which Envoy would reject.
        ignore_http_11_upgrade: vec![prefix("TLS/".to_owned())],
        ..Http1ProtocolOptions::default()
    }
}

/// HTTP/2 options for clients and for services. They have no pings: gRPC servers close connections
/// that send them.
pub(crate) fn http2_options() -> Http2ProtocolOptions {
    Http2ProtocolOptions {
        initial_stream_window_size: Some(STREAM_WINDOW),
        // Streams that are not read hold their part of this window, and must not stall the others.
        initial_connection_window_size: Some(UNLIMITED),
        max_header_field_size_kb: Some(MAX_FIELD_KB),
        // By default, one invalid message ends all streams of its connection.
        override_stream_error_on_invalid_http_message: Some(true),
        ..Http2ProtocolOptions::default()
    }
}

/// A connection manager without routes. `mutations` apply before a route is selected, and `filters`
/// run before the router.
pub(crate) fn manager(
    name: &str,
    mutations: Vec<HeaderMutation>,
    filters: Vec<hcm::HttpFilter>,
) -> HttpConnectionManager {
    let router = http_filter("envoy.filters.http.router", &Router::default());
    HttpConnectionManager {
        stat_prefix: name.to_owned(),
        codec_type: CodecType::Auto.into(),
        early_header_mutation_extensions: vec![mutation::early(
            mutations.into_iter().chain(upgrade::rename()).collect(),
        )],
        http_filters: linger::filters(upgrade::restore())
            .into_iter()
            .chain(filters)
            .chain([router])
            .collect(),
        common_http_protocol_options: Some(HttpProtocolOptions {
            max_headers_count: Some(MAX_HEADERS),
            idle_timeout: Some(duration(Duration::ZERO)),
            ..HttpProtocolOptions::default()
        }),
        max_request_headers_kb: Some(MAX_HEADERS_KB),
        http_protocol_options: Some(http1_options()),
        http2_protocol_options: Some(Http2ProtocolOptions {
            max_concurrent_streams: Some(UNLIMITED),
            ..http2_options()
        }),
        // This timer would also discard the end of a response while its client does not read.
        // `linger` replaces it.
        delayed_close_timeout: Some(duration(Duration::ZERO)),
        // The service decides whether it wants the body. This also forwards other informational
        // responses.
        proxy_100_continue: true,
        server_header_transformation: ServerHeaderTransformation::PassThrough.into(),
        // Only the client and the service know how long a stream may be quiet.
        stream_idle_timeout: Some(duration(Duration::ZERO)),
        strip_trailing_host_dot: true,
        upgrade_configs: upgrade::allowed(),
        ..HttpConnectionManager::default()
    }
}

pub(crate) fn http_filter<M: Message + Name>(name: &str, config: &M) -> hcm::HttpFilter {
    hcm::HttpFilter {
        name: name.to_owned(),
        config_type: Some(hcm::http_filter::ConfigType::TypedConfig(any(config))),
        ..hcm::HttpFilter::default()
    }
}

/// A filter whose configuration Envoy requests by its name.
pub(crate) fn discovered(name: &str, type_urls: Vec<String>) -> hcm::HttpFilter {
    let source = ExtensionConfigSource {
        config_source: Some(ads()),
        type_urls,
    };

    hcm::HttpFilter {
        name: name.to_owned(),
        config_type: Some(hcm::http_filter::ConfigType::ConfigDiscovery(source)),
        ..hcm::HttpFilter::default()
    }
}

/// Routes that Envoy requests by their name.
pub(crate) fn rds(name: &str) -> RouteSpecifier {
    RouteSpecifier::Rds(hcm::Rds {
        config_source: Some(ads()),
        route_config_name: name.to_owned(),
    })
}
