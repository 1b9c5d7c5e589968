//! Logs: of requests that a policy wants to be logged, of connections without mTLS, and of those
//! that stay open.

use accesslog::access_log_filter::FilterSpecifier;
use agent_envoy_api::envoy::config::accesslog::v3 as accesslog;
use agent_envoy_api::envoy::config::core::v3::ApiVersion;
use agent_envoy_api::envoy::data::accesslog::v3::AccessLogType;
use agent_envoy_api::envoy::extensions::access_loggers::grpc::v3::{
    CommonGrpcAccessLogConfig, TcpGrpcAccessLogConfig,
};
use agent_envoy_api::envoy::extensions::access_loggers::stats::v3 as stats;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpConnectionManager, http_connection_manager::HcmAccessLogOptions,
};
use agent_envoy_api::envoy::extensions::filters::network::tcp_proxy::v3::{
    TcpProxy, tcp_proxy::TcpAccessLogOptions,
};
use agent_envoy_api::envoy::r#type::matcher::v3::{ValueMatcher, value_matcher};
use agent_envoy_api::envoy::r#type::v3::Scope;

use super::jwt::metadata;
use crate::common::access_log::at;
use crate::common::access_log::both;
use crate::common::access_log::expression;
use crate::common::access_log::json;
use crate::common::access_log::logger;
use crate::common::access_log::not_at;
use crate::common::access_log::only;
use crate::common::access_log::stdout;
use crate::common::messages::agent;
use crate::common::messages::duration;
use crate::open_connections::report;

const PERIODIC: [AccessLogType; 2] = [
    AccessLogType::TcpPeriodic,
    AccessLogType::DownstreamPeriodic,
];

/// The fields, with Envoy's variables.
const FIELDS: [(&str, &str); 10] = [
    ("log", "audit"),
    ("time", "%START_TIME%"),
    ("client_address", "%DOWNSTREAM_REMOTE_ADDRESS%"),
    ("port", "%DOWNSTREAM_LOCAL_PORT%"),
    ("method", "%REQ(:METHOD)%"),
    ("host", "%REQ(:AUTHORITY)%"),
    ("path", "%REQ(:PATH)%"),
    ("status", "%RESPONSE_CODE%"),
    ("reason", "%RESPONSE_CODE_DETAILS%"),
    ("milliseconds", "%DURATION%"),
];

/// Tells the agent about connections without mTLS. Clients that are not part of the mesh would be
/// denied if the pod required it.
pub(crate) fn plain_text_log() -> accesslog::AccessLog {
    let config = TcpGrpcAccessLogConfig {
        common_config: Some(CommonGrpcAccessLogConfig {
            log_name: "plain_text".to_owned(),
            grpc_service: Some(agent()),
            transport_api_version: ApiVersion::V3.into(),
        }),
    };
    logger("plain_text", expression("!connection.mtls"), &config)
}

/// Adds the audit log and the report of open requests. `client` is the format of the identity in
/// the report.
pub(crate) fn with_logs(manager: HttpConnectionManager, client: &str) -> HttpConnectionManager {
    HttpConnectionManager {
        access_log: vec![audit_log(super::PEER), open_connection_log(true, client)],
        access_log_options: Some(HcmAccessLogOptions {
            access_log_flush_interval: Some(duration(report::INTERVAL)),
        }),
        ..manager
    }
}

/// The same for connections.
pub(super) fn with_tcp_logs(proxy: TcpProxy, client: &str) -> TcpProxy {
    TcpProxy {
        access_log: vec![audit_log(super::PEER), open_connection_log(false, client)],
        access_log_options: Some(TcpAccessLogOptions {
            access_log_flush_interval: Some(duration(report::INTERVAL)),
            flush_access_log_on_connected: false,
        }),
        ..proxy
    }
}

/// Writes one line of JSON for each request or connection that an earlier filter has marked.
pub(crate) fn audit_log(client: &str) -> accesslog::AccessLog {
    let marked = ValueMatcher {
        match_pattern: Some(value_matcher::MatchPattern::BoolMatch(true)),
    };
    let marked = accesslog::MetadataFilter {
        matcher: Some(metadata("envoy.common", ["access_log_hint"], marked)),
        match_if_key_not_found: Some(false),
    };

    let filter = both(
        not_at(&PERIODIC),
        only(FilterSpecifier::MetadataFilter(marked)),
    );

    logger(
        "audit",
        filter,
        &stdout(json(FIELDS.into_iter().chain([("client", client)]))),
    )
}

/// Counts the connections and requests of a filter chain periodically while they are open, by their
/// client.
fn open_connection_log(is_http: bool, client: &str) -> accesslog::AccessLog {
    let [scope, name, tag] = report::NAME.map(str::to_owned);
    let tags = vec![stats::config::Tag {
        name: tag,
        value_format: report::format(is_http, client),
    }];

    let config = stats::Config {
        stats_scope: Some(Scope {
            max_counters: Some(report::MAX_SERIES),
            enable_eviction: true,
            prefix: scope.clone(),
            sharing_name: scope,
            ..Scope::default()
        }),
        counters: vec![stats::config::Counter {
            stat: Some(stats::config::Stat { name, tags }),
            value_fixed: Some(1),
            ..stats::config::Counter::default()
        }],
        ..stats::Config::default()
    };

    logger("open_connections", at(&PERIODIC), &config)
}
