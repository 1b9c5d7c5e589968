//! Settings of a DestinationRule for a cluster.

use std::time::Duration;

use agent_envoy_api::envoy::config::cluster::v3::circuit_breakers::thresholds::RetryBudget;
use agent_envoy_api::envoy::config::cluster::v3::{Cluster, OutlierDetection};
use agent_envoy_api::envoy::config::core::v3::TcpKeepalive;
use agent_envoy_api::envoy::r#type::v3::Percent;
use agent_ir::Backend;
use agent_policy::{ConnectionLimits, HttpVersion, Keepalive, ProxyProtocolVersion};
use federation_model::AppProtocol;

use super::balancing;
use super::cluster::{Path, circuit_breakers, default_outlier_detection, protocol};
use crate::common::messages::duration;
use crate::common::tls;

/// Changes a cluster as the policy of its backend says.
pub(super) fn apply(backend: &Backend, path: Path, cluster: &mut Cluster) {
    let policy = &backend.policy;
    balancing::apply(backend, cluster);
    if let Some(limits) = &policy.limits {
        apply_limits(limits, backend.port.app, path, cluster);
    }

    for thresholds in cluster
        .circuit_breakers
        .iter_mut()
        .flat_map(|breakers| &mut breakers.thresholds)
    {
        thresholds.retry_budget = policy.retry_budget.map(|budget| RetryBudget {
            budget_percent: Some(balancing::percent(budget.share)),
            min_retry_concurrency: Some(budget.min_retries),
            budget_interval: budget.interval.map(duration),
        });
    }

    if let Some(outliers) = &policy.outliers {
        cluster.outlier_detection = Some(outlier_detection(outliers, backend, path));
        if let (Some(percent), Some(common)) =
            (outliers.min_healthy_percent, &mut cluster.common_lb_config)
        {
            common.healthy_panic_threshold = Some(Percent {
                value: percent.into(),
            });
        }
    } else if !path.has_gateways() {
        // Readiness probes cover local endpoints, but not the path to remote ones.
        cluster.outlier_detection = None;
    }
}

pub(crate) fn apply_limits(
    limits: &ConnectionLimits,
    app: AppProtocol,
    path: Path,
    cluster: &mut Cluster,
) {
    /// The limit of Linux.
    const MAX_SECONDS: u64 = 32_767;

    let app = if limits.http_version == Some(HttpVersion::OfClient) {
        AppProtocol::Undeclared
    } else {
        app
    };

    cluster.circuit_breakers = Some(circuit_breakers(limits));
    cluster.connect_timeout = limits
        .connect_timeout
        .map(duration)
        .or(cluster.connect_timeout);
    cluster.typed_extension_protocol_options = protocol(app, path, limits);

    if let Some(Keepalive {
        time,
        interval,
        probes,
    }) = limits.keepalive
    {
        let [keepalive_time, keepalive_interval] =
            [time, interval].map(|time| time?.as_secs().clamp(1, MAX_SECONDS).try_into().ok());
        cluster
            .upstream_connection_options
            .get_or_insert_default()
            .tcp_keepalive = Some(TcpKeepalive {
            keepalive_time,
            keepalive_interval,
            keepalive_probes: probes,
        });

        if path.has_gateways() {
            // `TCP_USER_TIMEOUT` would override the number of probes, and close the connection
            // after one lost probe.
            cluster.upstream_bind_config = None;
        }
    }
}

/// Begins each connection with a PROXY header. It precedes TLS, which east-west gateways would not
/// accept.
pub(super) fn send_proxy_header(version: ProxyProtocolVersion, path: Path, cluster: &mut Cluster) {
    let is_direct = !path.has_gateways();
    let matches = cluster.transport_socket_matches.iter_mut();
    let sockets = matches
        .filter(|it| is_direct || it.name == tls::PLAIN)
        .map(|it| &mut it.transport_socket);

    for socket in sockets.chain(is_direct.then_some(&mut cluster.transport_socket)) {
        *socket = socket
            .take()
            .map(|inner| tls::after_proxy_header(version, inner));
    }
}

/// Adds responses with errors to what ejects an endpoint. They say nothing about a gateway that is
/// a target, because they come from one workload behind it.
fn outlier_detection(
    outliers: &agent_policy::OutlierDetection,
    backend: &Backend,
    path: Path,
) -> OutlierDetection {
    let default = default_outlier_detection();
    let keeps_ejection_limit = backend.behavior.keeps_ejection_limit && !backend.spans_clusters;

    let deprecated_errors = if backend.behavior.ignores_consecutive_errors {
        None
    } else {
        outliers.deprecated_errors
    };
    let gateway_errors = outliers.gateway_errors.or(deprecated_errors);
    let errors =
        |count: Option<u32>| count.filter(|count| *count > 0 && !path.has_gateway_target());
    let enforcing = |count: Option<u32>| Some(if errors(count).is_some() { 100 } else { 0 });

    // In a separate count, each request that gets a connection resets the count, so timeouts would
    // eject no endpoint. Without a threshold for errors, a failover needs that separate count.
    let counts_errors =
        errors(outliers.server_errors).is_some() || errors(gateway_errors).is_some();
    let combines_local_errors =
        counts_errors || (backend.behavior.combines_local_errors && !backend.spans_clusters);

    OutlierDetection {
        consecutive_5xx: errors(outliers.server_errors),
        enforcing_consecutive_5xx: enforcing(outliers.server_errors),
        consecutive_gateway_failure: errors(gateway_errors),
        enforcing_consecutive_gateway_failure: enforcing(gateway_errors),
        interval: outliers.interval.map(duration).or(default.interval),
        base_ejection_time: outliers
            .ejection_time
            .map(duration)
            .or(default.base_ejection_time),
        // Envoy's own maximum of 300 s would otherwise be less than what the user wants.
        max_ejection_time: outliers
            .ejection_time
            .map(|time| duration(time.max(Duration::from_secs(300))))
            .or(default.max_ejection_time),
        max_ejection_percent: outliers
            .max_ejected_percent
            .or(default.max_ejection_percent),
        consecutive_local_origin_failure: outliers
            .local_errors
            .or(default.consecutive_local_origin_failure),
        split_external_local_origin_errors: !combines_local_errors
            || outliers.local_errors.is_some(),
        always_eject_one_host: Some(!keeps_ejection_limit),
        ..default
    }
}
