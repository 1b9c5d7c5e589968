//! Constructors of access loggers and their filters.

use accesslog::access_log_filter::FilterSpecifier;
use agent_envoy_api::envoy::config::accesslog::v3::{
    self as accesslog, AccessLog, AccessLogFilter,
};
use agent_envoy_api::envoy::config::core::v3::SubstitutionFormatString;
use agent_envoy_api::envoy::config::core::v3::substitution_format_string::Format;
use agent_envoy_api::envoy::data::accesslog::v3::AccessLogType;
use agent_envoy_api::envoy::extensions::access_loggers::filters::cel::v3::ExpressionFilter;
use agent_envoy_api::envoy::extensions::access_loggers::stream::v3::{
    StdoutAccessLog, stdout_access_log,
};
use prost::{Message, Name};
use prost_types::value::Kind;
use prost_types::{Struct, Value};

use super::messages::any;

pub(crate) fn logger<M: Message + Name>(
    name: &str,
    filter: AccessLogFilter,
    config: &M,
) -> AccessLog {
    AccessLog {
        name: name.to_owned(),
        filter: Some(filter),
        config_type: Some(accesslog::access_log::ConfigType::TypedConfig(any(config))),
    }
}

pub(crate) fn stdout(format: Format) -> StdoutAccessLog {
    let format = SubstitutionFormatString {
        format: Some(format),
        omit_empty_values: false,
    };
    StdoutAccessLog {
        access_log_format: Some(stdout_access_log::AccessLogFormat::LogFormat(format)),
    }
}

/// One line of JSON with these fields, whose values have Envoy's command operators.
pub(crate) fn json<'a>(fields: impl IntoIterator<Item = (&'a str, &'a str)>) -> Format {
    let field = |(name, value): (&str, &str)| {
        (
            name.to_owned(),
            Value {
                kind: Some(Kind::StringValue(value.to_owned())),
            },
        )
    };

    Format::JsonFormat(Struct {
        fields: fields.into_iter().map(field).collect(),
    })
}

pub(crate) fn only(filter: FilterSpecifier) -> AccessLogFilter {
    AccessLogFilter {
        filter_specifier: Some(filter),
    }
}

pub(crate) fn both(one: AccessLogFilter, other: AccessLogFilter) -> AccessLogFilter {
    only(FilterSpecifier::AndFilter(accesslog::AndFilter {
        filters: vec![one, other],
    }))
}

/// Entries that are written at these moments of a request or connection.
pub(crate) fn at(types: &[AccessLogType]) -> AccessLogFilter {
    by_type(types, false)
}

pub(crate) fn not_at(types: &[AccessLogType]) -> AccessLogFilter {
    by_type(types, true)
}

fn by_type(types: &[AccessLogType], exclude: bool) -> AccessLogFilter {
    let types = types.iter().map(|one| (*one).into()).collect();
    only(FilterSpecifier::LogTypeFilter(accesslog::LogTypeFilter {
        types,
        exclude,
    }))
}

/// Entries for which a CEL expression is true.
pub(crate) fn expression(expression: &str) -> AccessLogFilter {
    let expression = ExpressionFilter {
        expression: expression.to_owned(),
    };

    only(FilterSpecifier::ExtensionFilter(
        accesslog::ExtensionFilter {
            name: "envoy.access_loggers.extension_filters.cel".to_owned(),
            config_type: Some(accesslog::extension_filter::ConfigType::TypedConfig(any(
                &expression,
            ))),
        },
    ))
}
