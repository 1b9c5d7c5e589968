//! Patches of the filters and settings of a listener. With each change, Envoy drains all of its
//! connections.

use std::time::Duration;

use agent_envoy_api::envoy::config::listener::v3::listener::ConnectionBalanceConfig;
use agent_envoy_api::envoy::config::listener::v3::listener::connection_balance_config::{
    BalanceType, ExactBalance,
};
use agent_envoy_api::envoy::config::listener::v3::listener_filter::ConfigType;
use agent_envoy_api::envoy::config::listener::v3::{Listener, ListenerFilter};
use agent_policy::Keepalive;
use agent_policy::envoy_filter::{Operation, Patch, Position};

use super::{chain, json};
use crate::common::messages::duration;

pub(super) fn apply_settings(listener: &mut Listener, patches: &[&Patch]) {
    for Patch { operation, .. } in patches {
        let Operation::MergeListener(settings, _) = operation else {
            continue;
        };

        listener.per_connection_buffer_limit_bytes = settings
            .buffer_limit_bytes
            .or(listener.per_connection_buffer_limit_bytes);
        listener.listener_filters_timeout = settings
            .filters_timeout
            .map(duration)
            .or(listener.listener_filters_timeout);
        listener.continue_on_listener_filters_timeout |= settings.continues_after_timeout;

        if let Some(Keepalive {
            time,
            interval,
            probes,
        }) = settings.keepalive
        {
            let seconds = |time: Option<Duration>| u32::try_from(time?.as_secs()).ok();
            let keepalive = listener.tcp_keepalive.get_or_insert_default();
            keepalive.keepalive_time = seconds(time).or(keepalive.keepalive_time);
            keepalive.keepalive_interval = seconds(interval).or(keepalive.keepalive_interval);
            keepalive.keepalive_probes = probes.or(keepalive.keepalive_probes);
        }

        if settings.has_exact_balance {
            let balance_type = Some(BalanceType::ExactBalance(ExactBalance {}));
            listener.connection_balance_config = Some(ConnectionBalanceConfig { balance_type });
        }
    }
}

pub(super) fn insert_listener_filters(
    Listener {
        listener_filters: filters,
        ..
    }: &mut Listener,
    patches: &[&Patch],
) {
    for Patch { operation, .. } in patches {
        let (position, filter) = match operation {
            Operation::InsertListenerFilter(position, filter) => (position, filter),
            Operation::MergeListener(_, Some(filter)) => (&Position::First, filter),
            _ => continue,
        };

        let has_type = |other: &ListenerFilter| match &other.config_type {
            Some(ConfigType::TypedConfig(config)) => json::type_of(config) == filter.type_url,
            _ => false,
        };
        let names: Vec<_> = filters.iter().map(|other| other.name.as_str()).collect();

        // The header of the PROXY protocol precedes what other filters read.
        let position = if filter.type_url.ends_with(".ProxyProtocol") && *position == Position::Last
        {
            &Position::First
        } else {
            position
        };

        if let Some(index) = chain::index(position, &names)
            && !filters.iter().any(has_type)
        {
            let config_type = Some(ConfigType::TypedConfig(json::pack(
                &filter.type_url,
                &filter.config,
            )));

            filters.insert(
                index,
                ListenerFilter {
                    name: filter.name.clone(),
                    config_type,
                    ..ListenerFilter::default()
                },
            );
        }
    }
}
