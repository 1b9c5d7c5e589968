//! Settings of a DestinationRule for a cluster.

use std::time::Duration;

use agent_envoy_api::envoy::config::cluster::v3::{Cluster, OutlierDetection, cluster as cds};
use agent_envoy_api::envoy::config::core::v3::TcpKeepalive;
use agent_envoy_api::envoy::r#type::v3::Percent;
use agent_policy::{Balancing, ConnectionLimits, HttpVersion, Keepalive, TrafficPolicy};
use cds::{LbConfig, LbPolicy, LeastRequestLbConfig, RoundRobinLbConfig, SlowStartConfig};
use federation_model::AppProtocol;

use super::cluster::{Path, circuit_breakers, default_outlier_detection, protocol};
use crate::common::messages::duration;

/// Changes a cluster as the policy says.
pub(super) fn apply(policy: &TrafficPolicy, app: AppProtocol, path: Path, cluster: &mut Cluster) {
    if let Some(balancing) = &policy.balancing {
        cluster.lb_policy = match balancing {
            Balancing::RoundRobin | Balancing::Passthrough => LbPolicy::RoundRobin,
            Balancing::LeastRequest => LbPolicy::LeastRequest,
            Balancing::Random => LbPolicy::Random,
            Balancing::Hash(_) => LbPolicy::Maglev,
        }
        .into();
    }
    cluster.lb_config = policy.warm_up.and_then(|time| slow_start(time, cluster.lb_policy()));
    if let Some(limits) = &policy.limits {
        apply_limits(limits, app, path, cluster);
    }
    if let Some(outliers) = &policy.outliers {
        cluster.outlier_detection = Some(outlier_detection(outliers, path));
        if let (Some(percent), Some(common)) = (outliers.min_healthy_percent, &mut cluster.common_lb_config) {
            common.healthy_panic_threshold = Some(Percent { value: percent.into() });
        }
    } else if path == Path::Direct {
        // Readiness probes cover local endpoints, but not the path to remote ones.
        cluster.outlier_detection = None;
    }
}

pub(crate) fn apply_limits(limits: &ConnectionLimits, app: AppProtocol, path: Path, cluster: &mut Cluster) {
    /// The limit of Linux.
    const MAX_SECONDS: u64 = 32_767;
    let app = if limits.http_version == Some(HttpVersion::OfClient) { AppProtocol::Undeclared } else { app };
    cluster.circuit_breakers = Some(circuit_breakers(limits));
    cluster.connect_timeout = limits.connect_timeout.map(duration).or(cluster.connect_timeout);
    cluster.typed_extension_protocol_options = protocol(app, path, limits);
    if let Some(Keepalive { time, interval, probes }) = limits.keepalive {
        let [keepalive_time, keepalive_interval] =
            [time, interval].map(|time| time?.as_secs().clamp(1, MAX_SECONDS).try_into().ok());
        cluster.upstream_connection_options.get_or_insert_default().tcp_keepalive =
            Some(TcpKeepalive { keepalive_time, keepalive_interval, keepalive_probes: probes });
        if path != Path::Direct {
            // `TCP_USER_TIMEOUT` would override the number of probes, and close the connection after one lost probe.
            cluster.upstream_bind_config = None;
        }
    }
}

/// New endpoints get more and more requests.
fn slow_start(time: Duration, balancing: LbPolicy) -> Option<LbConfig> {
    let slow_start_config = Some(SlowStartConfig { slow_start_window: Some(duration(time)) });
    match balancing {
        LbPolicy::RoundRobin => Some(LbConfig::RoundRobinLbConfig(RoundRobinLbConfig { slow_start_config })),
        LbPolicy::LeastRequest => {
            Some(LbConfig::LeastRequestLbConfig(LeastRequestLbConfig { slow_start_config }))
        }
        _ => None,
    }
}

/// Adds responses with errors to what ejects an endpoint. They say nothing about a gateway that is a target, because they come from
/// one workload behind it.
fn outlier_detection(outliers: &agent_policy::OutlierDetection, path: Path) -> OutlierDetection {
    let default = default_outlier_detection();
    let errors = |count: Option<u32>| count.filter(|count| *count > 0 && !path.has_gateway_target());
    let enforcing = |count: Option<u32>| Some(if errors(count).is_some() { 100 } else { 0 });
    OutlierDetection {
        consecutive_5xx: errors(outliers.server_errors),
        enforcing_consecutive_5xx: enforcing(outliers.server_errors),
        consecutive_gateway_failure: errors(outliers.gateway_errors),
        enforcing_consecutive_gateway_failure: enforcing(outliers.gateway_errors),
        interval: outliers.interval.map(duration).or(default.interval),
        base_ejection_time: outliers.ejection_time.map(duration).or(default.base_ejection_time),
        // Envoy's own maximum of 300 s would otherwise be less than what the user wants.
        max_ejection_time: outliers
            .ejection_time
            .map(|time| duration(time.max(Duration::from_secs(300))))
            .or(default.max_ejection_time),
        max_ejection_percent: outliers.max_ejected_percent.or(default.max_ejection_percent),
        consecutive_local_origin_failure: outliers.local_errors.or(default.consecutive_local_origin_failure),
        always_eject_one_host: Some(true),
        ..default
    }
}
