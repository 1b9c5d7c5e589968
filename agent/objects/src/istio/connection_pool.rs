//! Istio's `ConnectionPoolSettings`.

use agent_policy::{ConnectionLimits, Http2Pings, HttpVersion, Keepalive, TcpTimeouts};
use serde::Deserialize;

use super::values::{Count, Number, PositiveTime, Time};

/// Limits for connections and requests.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ConnectionPool {
    tcp: Tcp,
    http: Http,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Tcp {
    max_connections: Option<Count>,
    connect_timeout: Option<PositiveTime>,
    tcp_keepalive: Option<TcpKeepalive>,
    max_connection_duration: Option<PositiveTime>,
    idle_timeout: Option<Time>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Http {
    http1_max_pending_requests: Option<Count>,
    http2_max_requests: Option<Count>,
    max_requests_per_connection: Option<Count>,
    max_retries: Option<Count>,
    idle_timeout: Option<Time>,
    h2_upgrade_policy: UpgradePolicy,
    use_client_protocol: bool,
    max_concurrent_streams: Option<Count>,
    http2_keep_alive: Http2KeepAlive,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Http2KeepAlive {
    interval: Option<PositiveTime>,
    timeout: Option<PositiveTime>,
}

/// Whether HTTP/1.1 connections become HTTP/2 connections.
#[derive(Default, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum UpgradePolicy {
    #[default]
    Default,
    DoNotUpgrade,
    Upgrade,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TcpKeepalive {
    /// The limit is that of Linux.
    probes: Option<Number<0, 127>>,
    time: Option<PositiveTime>,
    interval: Option<PositiveTime>,
}

impl ConnectionPool {
    pub(super) fn tcp_timeouts(&self) -> TcpTimeouts {
        TcpTimeouts {
            while_active: None,
            idle: self
                .tcp
                .idle_timeout
                .map(|Time(time)| time)
                .filter(|time| time.as_millis() > 0),
            max_duration: self
                .tcp
                .max_connection_duration
                .map(|PositiveTime(time)| time),
        }
    }
}

impl From<ConnectionPool> for ConnectionLimits {
    fn from(ConnectionPool { tcp, http }: ConnectionPool) -> Self {
        let limit = |count: Option<Count>| count.and_then(Count::non_zero);

        let time = |time: Option<PositiveTime>| time.map(|PositiveTime(time)| time);
        Self {
            connections: limit(tcp.max_connections),
            pending_requests: limit(http.http1_max_pending_requests),
            requests: limit(http.http2_max_requests),
            retries: limit(http.max_retries),
            requests_per_connection: limit(http.max_requests_per_connection),
            idle_timeout: http
                .idle_timeout
                .or(tcp.idle_timeout)
                .map(|Time(time)| time),
            connect_timeout: time(tcp.connect_timeout),
            max_duration: time(tcp.max_connection_duration),
            concurrent_streams: limit(http.max_concurrent_streams),
            keepalive: tcp.tcp_keepalive.map(|it| Keepalive {
                time: time(it.time),
                interval: time(it.interval),
                probes: it.probes.and_then(Number::non_zero),
            }),
            pings: time(http.http2_keep_alive.interval)
                .zip(time(http.http2_keep_alive.timeout))
                .map(|(interval, timeout)| Http2Pings { interval, timeout }),
            http_version: match http.h2_upgrade_policy {
                _ if http.use_client_protocol => Some(HttpVersion::OfClient),
                UpgradePolicy::Upgrade => Some(HttpVersion::Http2),
                UpgradePolicy::Default | UpgradePolicy::DoNotUpgrade => None,
            },
        }
    }
}
