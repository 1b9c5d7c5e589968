//! Logs: of requests that a policy wants to be logged, of connections without mTLS, and of those that stay open.

use accesslog::access_log_filter::FilterSpecifier;
use agent_envoy_api::envoy::config::accesslog::v3 as accesslog;
use agent_envoy_api::envoy::config::core::v3::{
    ApiVersion, SubstitutionFormatString, substitution_format_string::Format,
};
use agent_envoy_api::envoy::data::accesslog::v3::AccessLogType;
use agent_envoy_api::envoy::extensions::access_loggers::filters::cel::v3::ExpressionFilter;
use agent_envoy_api::envoy::extensions::access_loggers::grpc::v3::{
    CommonGrpcAccessLogConfig, TcpGrpcAccessLogConfig,
};
use agent_envoy_api::envoy::extensions::access_loggers::stats::v3 as stats;
use agent_envoy_api::envoy::extensions::access_loggers::stream::v3::{StdoutAccessLog, stdout_access_log};
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpConnectionManager, http_connection_manager::HcmAccessLogOptions,
};
use agent_envoy_api::envoy::extensions::filters::network::tcp_proxy::v3::{
    TcpProxy, tcp_proxy::TcpAccessLogOptions,
};
use agent_envoy_api::envoy::r#type::matcher::v3::{ValueMatcher, value_matcher};
use agent_envoy_api::envoy::r#type::v3::Scope;
use prost_types::{Struct, Value, value::Kind};

use super::jwt::metadata;
use crate::build::messages::{agent, any, duration};
use crate::open_connections::report;

/// The fields, with Envoy's variables.
const FIELDS: [(&str, &str); 11] = [
    ("log", "audit"),
    ("time", "%START_TIME%"),
    ("client", "%DOWNSTREAM_PEER_URI_SAN%"),
    ("client_address", "%DOWNSTREAM_REMOTE_ADDRESS%"),
    ("port", "%DOWNSTREAM_LOCAL_PORT%"),
    ("method", "%REQ(:METHOD)%"),
    ("host", "%REQ(:AUTHORITY)%"),
    ("path", "%REQ(:PATH)%"),
    ("status", "%RESPONSE_CODE%"),
    ("reason", "%RESPONSE_CODE_DETAILS%"),
    ("milliseconds", "%DURATION%"),
];

/// Tells the agent about connections without mTLS. Clients that are not part of the mesh would be denied if the pod required it.
pub(in crate::build) fn plain_text_log() -> accesslog::AccessLog {
    let config = TcpGrpcAccessLogConfig {
        common_config: Some(CommonGrpcAccessLogConfig {
            log_name: "plain_text".to_owned(),
            grpc_service: Some(agent()),
            transport_api_version: ApiVersion::V3.into(),
        }),
    };
    let expression = ExpressionFilter { expression: "!connection.mtls".to_owned() };
    let filter = accesslog::ExtensionFilter {
        name: "envoy.access_loggers.extension_filters.cel".to_owned(),
        config_type: Some(accesslog::extension_filter::ConfigType::TypedConfig(any(&expression))),
    };
    accesslog::AccessLog {
        name: "plain_text".to_owned(),
        filter: Some(only(FilterSpecifier::ExtensionFilter(filter))),
        config_type: Some(accesslog::access_log::ConfigType::TypedConfig(any(&config))),
    }
}

/// Adds the audit log and the report of open requests.
pub(in crate::build) fn with_logs(manager: HttpConnectionManager) -> HttpConnectionManager {
    HttpConnectionManager {
        access_log: vec![audit_log(), open_connection_log(true)],
        access_log_options: Some(HcmAccessLogOptions {
            access_log_flush_interval: Some(duration(report::INTERVAL)),
        }),
        ..manager
    }
}

/// The same for connections.
pub(super) fn with_tcp_logs(proxy: TcpProxy) -> TcpProxy {
    TcpProxy {
        access_log: vec![audit_log(), open_connection_log(false)],
        access_log_options: Some(TcpAccessLogOptions {
            access_log_flush_interval: Some(duration(report::INTERVAL)),
        }),
        ..proxy
    }
}

/// Writes one line of JSON for each request or connection that an earlier filter has marked.
fn audit_log() -> accesslog::AccessLog {
    let field = |(name, value): (&str, &str)| {
        (name.to_owned(), Value { kind: Some(Kind::StringValue(value.to_owned())) })
    };
    let format = Format::JsonFormat(Struct { fields: FIELDS.into_iter().map(field).collect() });
    let format = SubstitutionFormatString { format: Some(format) };
    let config =
        StdoutAccessLog { access_log_format: Some(stdout_access_log::AccessLogFormat::LogFormat(format)) };
    let marked = ValueMatcher { match_pattern: Some(value_matcher::MatchPattern::BoolMatch(true)) };
    let marked = accesslog::MetadataFilter {
        matcher: Some(metadata("envoy.common", ["access_log_hint"], marked)),
        match_if_key_not_found: Some(false),
    };
    accesslog::AccessLog {
        name: "audit".to_owned(),
        filter: Some(only(FilterSpecifier::AndFilter(accesslog::AndFilter {
            filters: vec![periodic(false), only(FilterSpecifier::MetadataFilter(marked))],
        }))),
        config_type: Some(accesslog::access_log::ConfigType::TypedConfig(any(&config))),
    }
}

/// Counts the connections and requests of a filter chain periodically while they are open, by their client.
fn open_connection_log(is_http: bool) -> accesslog::AccessLog {
    let [scope, name, tag] = report::NAME.map(str::to_owned);
    let tags = vec![stats::config::Tag { name: tag, value_format: report::format(is_http) }];
    let config = stats::Config {
        stats_scope: Some(Scope {
            max_counters: Some(report::MAX_SERIES),
            enable_eviction: true,
            prefix: scope.clone(),
            sharing_name: scope,
        }),
        counters: vec![stats::config::Counter {
            stat: Some(stats::config::Stat { name, tags }),
            value_fixed: Some(1),
        }],
    };
    accesslog::AccessLog {
        name: "open_connections".to_owned(),
        filter: Some(periodic(true)),
        config_type: Some(accesslog::access_log::ConfigType::TypedConfig(any(&config))),
    }
}

fn periodic(is_periodic: bool) -> accesslog::AccessLogFilter {
    let types = vec![AccessLogType::TcpPeriodic.into(), AccessLogType::DownstreamPeriodic.into()];
    only(FilterSpecifier::LogTypeFilter(accesslog::LogTypeFilter { types, exclude: !is_periodic }))
}

fn only(filter: FilterSpecifier) -> accesslog::AccessLogFilter {
    accesslog::AccessLogFilter { filter_specifier: Some(filter) }
}
