//! How the kernel detects a dead upstream connection, without taking lost packets for one.

use agent_envoy_api::envoy::config::cluster::v3::UpstreamConnectionOptions;
use agent_envoy_api::envoy::config::core::v3::{BindConfig, TcpKeepalive};
use federation_model::AppProtocol;

use super::{Path, bind_option};
use crate::common::messages::KEEPALIVE;

/// Silence after which a connection ends if its client can use another gateway.
const FAILOVER_SECONDS: u32 = 20;
/// Silence after which an HTTP/2 connection through a gateway ends.
const HTTP2_SECONDS: u32 = 10;
/// The same for a distant cluster. At a round trip of 400 ms, TCP sends a segment six times within
/// it.
const DISTANT_HTTP2_SECONDS: u32 = 30;

/// When a connection without acknowledgments ends.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Liveness {
    /// After minutes.
    Default,
    /// After this time, unless data is in flight.
    Idle { seconds: u32 },
    /// After this time. That includes a server that pauses reading, so it is only for HTTP/2, where
    /// flow control stops the sender before TCP does.
    Always { seconds: u32 },
}

impl Liveness {
    pub(super) fn new(app: AppProtocol, path: Path, can_fail_over: bool) -> Self {
        match app {
            AppProtocol::Http2 if path.is_distant() => Self::Always {
                seconds: DISTANT_HTTP2_SECONDS,
            },
            AppProtocol::Http2 if path.has_gateways() => Self::Always {
                seconds: HTTP2_SECONDS,
            },
            _ if can_fail_over => Self::Idle {
                seconds: FAILOVER_SECONDS,
            },
            _ => Self::Default,
        }
    }

    /// TCP does not retransmit a probe, so the second half of the time has one each second. All
    /// must precede the user timeout: after it, Linux closes the connection at the first unanswered
    /// probe.
    pub(crate) fn keepalive(self) -> UpstreamConnectionOptions {
        let keepalive = match self {
            Self::Default => KEEPALIVE,
            Self::Idle { seconds } | Self::Always { seconds } => TcpKeepalive {
                keepalive_time: Some(seconds / 2),
                keepalive_interval: Some(1),
                keepalive_probes: Some(seconds / 2),
            },
        };

        UpstreamConnectionOptions {
            tcp_keepalive: Some(keepalive),
        }
    }

    pub(super) fn user_timeout(self) -> Option<BindConfig> {
        /// `IPPROTO_TCP` and `TCP_USER_TIMEOUT` on Linux.
        const OPTION: (i64, i64) = (6, 18);

        let Self::Always { seconds } = self else {
            return None;
        };

        Some(bind_option(
            "TCP_USER_TIMEOUT",
            OPTION,
            i64::from(seconds) * 1_000,
        ))
    }
}
