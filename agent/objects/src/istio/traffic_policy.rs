//! Istio's `TrafficPolicy`.

use std::collections::BTreeMap;

use agent_policy::{OutlierDetection, ProxyProtocolVersion, RetryBudget, Share, TrafficPolicy};
use serde::Deserialize;

use super::client_tls::Tls;
use super::connection_pool::ConnectionPool;
use super::load_balancer::LoadBalancer;
use super::values::{Count, Number, Percent, PercentValue, PortSelector, PositiveTime, Time};
use crate::list::List;

/// How clients use all ports of a service, and single ones.
#[derive(Default, Deserialize)]
#[serde(from = "Fields")]
pub(super) struct Policies {
    pub(super) policy: TrafficPolicy,
    pub(super) ports: BTreeMap<u16, TrafficPolicy>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Fields {
    load_balancer: LoadBalancer,
    connection_pool: Option<ConnectionPool>,
    outlier_detection: Option<OutlierDetectionSpec>,
    tls: Option<Tls>,
    port_level_settings: Ports,
    proxy_protocol: Option<ProxyProtocol>,
    retry_budget: Option<RetryBudgetSpec>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ProxyProtocol {
    version: ProxyProtocolVersion,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct RetryBudgetSpec {
    percent: Option<PercentValue>,
    min_retry_concurrency: Option<Number<0, { u32::MAX }>>,
    budget_interval: Option<Time>,
}

impl From<RetryBudgetSpec> for RetryBudget {
    fn from(fields: RetryBudgetSpec) -> Self {
        Self {
            share: Share {
                millionths: fields.percent.map_or(200_000, |PercentValue(share)| share),
            },
            min_retries: fields
                .min_retry_concurrency
                .and_then(Number::non_zero)
                .unwrap_or(3),
            interval: fields
                .budget_interval
                .map(|Time(time)| time)
                .filter(|time| time.as_millis() > 0),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct PortFields {
    port: PortSelector,
    #[serde(default)]
    load_balancer: LoadBalancer,
    connection_pool: Option<ConnectionPool>,
    outlier_detection: Option<OutlierDetectionSpec>,
    tls: Option<Tls>,
}

#[derive(Default, Deserialize)]
#[serde(try_from = "List<PortFields, 1_000>")]
struct Ports(BTreeMap<u16, TrafficPolicy>);

impl TryFrom<List<PortFields, 1_000>> for Ports {
    type Error = String;

    fn try_from(List(entries): List<PortFields, 1_000>) -> Result<Self, String> {
        let mut ports = BTreeMap::new();
        for fields in entries {
            let number = fields.port.number.0.get();

            let policy = policy(
                fields.load_balancer,
                fields.connection_pool,
                fields.outlier_detection,
                fields.tls,
            );
            if ports.insert(number, policy).is_some() {
                return Err(format!("has port {number} twice"));
            }
        }

        Ok(Self(ports))
    }
}

impl From<Fields> for Policies {
    fn from(fields: Fields) -> Self {
        let policy = TrafficPolicy {
            tcp_timeouts: fields
                .connection_pool
                .as_ref()
                .map(ConnectionPool::tcp_timeouts)
                .unwrap_or_default(),
            retry_budget: fields.retry_budget.map(Into::into),
            proxy_protocol: fields.proxy_protocol.map(|protocol| protocol.version),
            ..policy(
                fields.load_balancer,
                fields.connection_pool,
                fields.outlier_detection,
                fields.tls,
            )
        };

        Self {
            policy,
            ports: fields.port_level_settings.0,
        }
    }
}

fn policy(
    LoadBalancer(balancer): LoadBalancer,
    pool: Option<ConnectionPool>,
    outliers: Option<OutlierDetectionSpec>,
    tls: Option<Tls>,
) -> TrafficPolicy {
    TrafficPolicy {
        limits: pool.map(Into::into),
        outliers: outliers.map(Into::into),
        tls: tls.map(|Tls(mode)| mode),
        ..balancer
    }
}

/// When a failing endpoint gets no requests.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct OutlierDetectionSpec {
    /// Deprecated. It counts only gateway errors.
    consecutive_errors: Option<Count>,
    split_external_local_origin_errors: bool,
    consecutive_local_origin_failures: Option<Count>,
    consecutive_gateway_errors: Option<Count>,
    #[serde(rename = "consecutive5xxErrors")]
    consecutive_server_errors: Option<Count>,
    interval: Option<PositiveTime>,
    base_ejection_time: Option<PositiveTime>,
    max_ejection_percent: Option<Percent>,
    min_health_percent: Option<Percent>,
}

impl From<OutlierDetectionSpec> for OutlierDetection {
    fn from(fields: OutlierDetectionSpec) -> Self {
        let count = |count: Option<Count>| count.map(|count| count.0);
        Self {
            server_errors: count(fields.consecutive_server_errors),
            gateway_errors: count(fields.consecutive_gateway_errors),
            deprecated_errors: fields.consecutive_errors.and_then(Count::non_zero),
            local_errors: fields.split_external_local_origin_errors.then(|| {
                fields
                    .consecutive_local_origin_failures
                    .and_then(Count::non_zero)
                    .unwrap_or(5)
            }),
            interval: fields.interval.map(|PositiveTime(time)| time),
            ejection_time: fields.base_ejection_time.map(|PositiveTime(time)| time),
            max_ejected_percent: fields.max_ejection_percent.and_then(Percent::non_zero),
            min_healthy_percent: fields.min_health_percent.map(|percent| percent.0),
        }
    }
}
