//! A merge into a listener.

use std::time::Duration;

use agent_policy::Keepalive;
use agent_policy::envoy_filter::{ListenerSettings, Operation, PatchContext, Position};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::value::{filter, parse};
use crate::istio::values::Time;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Fields {
    #[serde(alias = "listenerFilters")]
    listener_filters: Vec<Value>,
    #[serde(alias = "perConnectionBufferLimitBytes")]
    per_connection_buffer_limit_bytes: Option<u32>,
    #[serde(alias = "listenerFiltersTimeout")]
    listener_filters_timeout: Option<Time>,
    #[serde(alias = "continueOnListenerFiltersTimeout")]
    continue_on_listener_filters_timeout: bool,
    #[serde(alias = "socketOptions")]
    socket_options: Vec<SocketOption>,
    #[serde(alias = "connectionBalanceConfig")]
    connection_balance_config: Balance,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Balance {
    #[serde(alias = "exactBalance")]
    exact_balance: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct SocketOption {
    level: u32,
    name: u32,
    #[serde(alias = "intValue")]
    int_value: u32,
}

pub(super) fn read(value: Value, context: PatchContext) -> Result<Operation, String> {
    let fields: Fields = parse(value)?;
    let settings = ListenerSettings {
        buffer_limit_bytes: fields.per_connection_buffer_limit_bytes,
        filters_timeout: fields.listener_filters_timeout.map(|Time(time)| time),
        continues_after_timeout: fields.continue_on_listener_filters_timeout,
        keepalive: keepalive(&fields.socket_options)?,
        has_exact_balance: fields.connection_balance_config.exact_balance.is_some(),
    };
    if settings.filters_timeout.is_some() && context != PatchContext::Gateway {
        return Err(
            "listener_filters_timeout is not supported for sidecars: set the context GATEWAY"
                .to_owned(),
        );
    }

    let mut filters = fields
        .listener_filters
        .into_iter()
        .map(filter)
        .collect::<Result<Vec<_>, _>>()?;

    // Each listener that needs a TLS inspector has one.
    filters.retain(|filter| !filter.type_url.ends_with(".TlsInspector"));

    match filters.pop() {
        Some(_) if !filters.is_empty() => Err(
            "is not supported: a merge into a listener can only add one of listener_filters"
                .to_owned(),
        ),
        Some(filter) if settings == ListenerSettings::default() => {
            Ok(Operation::InsertListenerFilter(Position::First, filter))
        }
        filter => Ok(Operation::MergeListener(settings, filter)),
    }
}

/// The kernel rejects a wrong option only when Envoy opens the port, so no other options are
/// allowed. The numbers are those of Linux.
fn keepalive(options: &[SocketOption]) -> Result<Option<Keepalive>, String> {
    let mut keepalive = Keepalive {
        time: None,
        interval: None,
        probes: None,
    };

    for &SocketOption {
        level,
        name,
        int_value,
    } in options
    {
        let seconds = Some(Duration::from_secs(int_value.into()));

        match (level, name, int_value) {
            // `SO_KEEPALIVE`, which each listener has.
            (1, 9, 1..) => {}
            (6, 4, 1..=32_767) => keepalive.time = seconds,
            (6, 5, 1..=32_767) => keepalive.interval = seconds,
            (6, 6, 1..=127) => keepalive.probes = Some(int_value),
            _ => {
                return Err(
                    "is not supported: socket_options can only set TCP keepalive".to_owned(),
                );
            }
        }
    }

    Ok((!options.is_empty()).then_some(keepalive))
}
