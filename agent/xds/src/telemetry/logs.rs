//! Access logs, on standard output or for an OpenTelemetry collector.

use agent_envoy_api::envoy::config::accesslog::v3::AccessLog;
use agent_envoy_api::envoy::config::core::v3::substitution_format_string::Format;
use agent_envoy_api::envoy::data::accesslog::v3::AccessLogType;
use agent_envoy_api::envoy::extensions::access_loggers::open_telemetry::v3::OpenTelemetryAccessLogConfig;
use agent_envoy_api::opentelemetry::proto::common::v1::{AnyValue, KeyValue, KeyValueList};
use agent_policy::ClusterDomain;
use agent_policy::telemetry::{Collector, LogFormat, Signals};

use super::{Settings, collector};
use crate::common::access_log::{at, both, expression, json, logger, stdout};
use crate::common::messages::inline;
use crate::security::PEER;

/// The fields of Istio's default format, in its order, and whether a line of text has them in
/// quotes. Existing parsers expect both.
const FIELDS: [(&str, &str, bool); 20] = [
    ("response_code", "%RESPONSE_CODE%", false),
    ("response_flags", "%RESPONSE_FLAGS%", false),
    ("response_code_details", "%RESPONSE_CODE_DETAILS%", false),
    (
        "connection_termination_details",
        "%CONNECTION_TERMINATION_DETAILS%",
        false,
    ),
    (
        "upstream_transport_failure_reason",
        "%UPSTREAM_TRANSPORT_FAILURE_REASON%",
        true,
    ),
    ("bytes_received", "%BYTES_RECEIVED%", false),
    ("bytes_sent", "%BYTES_SENT%", false),
    ("duration", "%DURATION%", false),
    (
        "upstream_service_time",
        "%RESP(X-ENVOY-UPSTREAM-SERVICE-TIME)%",
        false,
    ),
    ("x_forwarded_for", "%REQ(X-FORWARDED-FOR)%", true),
    ("user_agent", "%REQ(USER-AGENT)%", true),
    ("request_id", "%REQ(X-REQUEST-ID)%", true),
    ("authority", "%REQ(:AUTHORITY)%", true),
    ("upstream_host", "%UPSTREAM_HOST%", true),
    ("upstream_cluster", "%UPSTREAM_CLUSTER%", false),
    ("upstream_local_address", "%UPSTREAM_LOCAL_ADDRESS%", false),
    (
        "downstream_local_address",
        "%DOWNSTREAM_LOCAL_ADDRESS%",
        false,
    ),
    (
        "downstream_remote_address",
        "%DOWNSTREAM_REMOTE_ADDRESS%",
        false,
    ),
    ("requested_server_name", "%REQUESTED_SERVER_NAME%", false),
    ("route_name", "%ROUTE_NAME%", false),
];
/// What precedes them in a line of text.
const LINE_START: &str = "[%START_TIME%] \"%REQ(:METHOD)% %REQ(:PATH)% %PROTOCOL%\"";
/// The same as fields, and those that only structured logs have.
const MORE_FIELDS: [(&str, &str); 7] = [
    ("start_time", "%START_TIME%"),
    ("method", "%REQ(:METHOD)%"),
    ("path", "%REQ(:PATH)%"),
    ("protocol", "%PROTOCOL%"),
    ("downstream_principal", PEER),
    ("upstream_principal", "%UPSTREAM_PEER_URI_SAN%"),
    ("trace_id", "%TRACE_ID%"),
];

/// The loggers for requests or connections. They write an entry at its `end`. `client` is the
/// format of the downstream identity.
pub(super) fn loggers(
    signals: &Signals,
    settings: &Settings,
    client: &str,
    end: AccessLogType,
    cluster_domain: &ClusterDomain,
) -> impl Iterator<Item = AccessLog> {
    signals.logs.iter().map(move |log| {
        let filter = log
            .filter
            .as_deref()
            .map(expression)
            .into_iter()
            .fold(at(&[end]), both);

        match (&log.collector, &log.format) {
            (Some(collector), format) => logger(
                "otlp",
                filter,
                &otlp(collector, format, settings, client, cluster_domain),
            ),
            (None, format) => {
                let text = line(format).map(|line| Format::TextFormatSource(inline(line + "\n")));
                logger(
                    "stdout",
                    filter,
                    &stdout(text.unwrap_or_else(|| json(fields(format, client)))),
                )
            }
        }
    })
}

/// `None` for a structured format.
fn line(format: &LogFormat) -> Option<String> {
    let LogFormat::Text(custom) = format else {
        return None;
    };

    let add = |line, (_, value, is_quoted): &(_, &str, bool)| {
        if *is_quoted {
            format!("{line} \"{value}\"")
        } else {
            format!("{line} {value}")
        }
    };

    Some(custom.as_ref().map_or_else(
        || FIELDS.iter().fold(LINE_START.to_owned(), add),
        |line| line.trim_end().to_owned(),
    ))
}

fn fields<'a>(format: &'a LogFormat, client: &'a str) -> Vec<(&'a str, &'a str)> {
    match format {
        LogFormat::Text(_) => Vec::new(),
        LogFormat::Fields(custom) if custom.is_empty() => {
            let more =
                MORE_FIELDS.map(|(name, value)| (name, if value == PEER { client } else { value }));
            FIELDS
                .into_iter()
                .map(|(name, value, _)| (name, value))
                .chain(more)
                .collect()
        }
        LogFormat::Fields(custom) => custom
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect(),
    }
}

fn otlp(
    to: &Collector,
    format: &LogFormat,
    settings: &Settings,
    client: &str,
    cluster_domain: &ClusterDomain,
) -> OpenTelemetryAccessLogConfig {
    let text = |value: &str| AnyValue {
        string_value: Some(value.to_owned()),
    };

    let list = |pairs: Vec<(&str, &str)>| KeyValueList {
        values: pairs
            .into_iter()
            .map(|(key, value)| KeyValue {
                key: key.to_owned(),
                value: Some(text(value)),
            })
            .collect(),
    };

    let service = settings.service_name();
    let (grpc_service, http_service) = collector::services(to, "/v1/logs", cluster_domain);

    OpenTelemetryAccessLogConfig {
        body: line(format).as_deref().map(text),
        attributes: Some(list(fields(format, client))),
        resource_attributes: Some(list(
            settings
                .tags()
                .chain([("service.name", service.as_str())])
                .collect(),
        )),
        log_name: "access_log".to_owned(),
        grpc_service,
        http_service,
    }
}
