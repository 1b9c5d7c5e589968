//! What lies between a proxy and the endpoints of a cluster, and the limits of HTTP connections
//! that follow from it.

use std::time::Duration;

use agent_data_plane::proxy_timing::GATEWAY_CONNECTION_DURATION;
use agent_data_plane::{HTTP_ALPN, Via, proxy_timing};
use agent_ir::{Endpoint, PortEndpoints};
use federation_model::AppProtocol;

/// Time until an idle HTTP/1.1 connection is closed. It is shorter than the 5 s after which many
/// servers close theirs: a request that is sent at that moment would fail, and Envoy could not
/// retry it.
const GATEWAY_IDLE_TIMEOUT: Duration = Duration::from_secs(4);
/// The same where a new connection is cheap. Gunicorn closes idle connections after 2 s.
const IDLE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Time after which an HTTP connection to an endpoint of an outdated list gets no more requests.
/// The gateway selects a ready pod for the next one. It is shorter than the usual `preStop` delay
/// of 5 s or more.
const OUTDATED_CONNECTION_DURATION: Duration = Duration::from_secs(2);

/// What lies between a proxy and the endpoints of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Path {
    /// Nothing.
    Direct,
    /// East-west gateways, for some or all endpoints.
    Gateways {
        selection: Selection,
        is_distant: bool,
        pool: Pool,
    },
}

/// Where the endpoint of a connection is selected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Selection {
    Proxy,
    /// The proxy may not learn that an endpoint has become unready.
    ProxyWithOutdatedList,
    /// At least one gateway selects the endpoint itself.
    Gateway,
}

/// Whether idle HTTP/1.1 connections outlive the connections of the application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pool {
    /// No: a new connection is cheap, or the cluster also serves TCP proxies.
    Unannounced,
    /// The proxy asks gateways for that, but not all endpoints promise it.
    Announced,
    /// All endpoints promise it.
    Kept,
}

impl Path {
    /// The path to the endpoints of a port of an imported service. The cluster offers `alpn`.
    pub(crate) fn of_import(port: &PortEndpoints, has_gateway_target: bool, alpn: &[&str]) -> Self {
        if port.endpoints().all(|endpoint| endpoint.via == Via::Plain) {
            return Self::Direct;
        }

        let is_outdated = |endpoint: &Endpoint| {
            endpoint
                .remote
                .as_ref()
                .is_some_and(|remote| remote.is_outdated)
        };

        let selection = match has_gateway_target {
            true => Selection::Gateway,
            false if port.endpoints().any(is_outdated) => Selection::ProxyWithOutdatedList,
            false => Selection::Proxy,
        };

        let is_distant = proxy_timing::is_distant(port.connect_timeout);
        let is_http = port.app == AppProtocol::Http || alpn.contains(&HTTP_ALPN);

        let keeps = |endpoint: &Endpoint| {
            endpoint
                .remote
                .as_ref()
                .is_some_and(|it| it.class.keeps_connections())
        };

        let pool = match is_distant && is_http {
            true if port.endpoints().all(keeps) => Pool::Kept,
            true => Pool::Announced,
            false => Pool::Unannounced,
        };

        Self::Gateways {
            selection,
            is_distant,
            pool,
        }
    }

    pub(crate) fn has_gateway_target(self) -> bool {
        matches!(
            self,
            Self::Gateways {
                selection: Selection::Gateway,
                ..
            }
        )
    }

    pub(super) fn is_distant(self) -> bool {
        matches!(
            self,
            Self::Gateways {
                is_distant: true,
                ..
            }
        )
    }

    pub(super) fn announces_pool(self) -> bool {
        matches!(
            self,
            Self::Gateways {
                pool: Pool::Announced | Pool::Kept,
                ..
            }
        )
    }

    pub(super) fn http1_idle_timeout(self) -> Duration {
        match self {
            Self::Direct => IDLE_TIMEOUT,
            Self::Gateways {
                pool: Pool::Kept, ..
            } => GATEWAY_CONNECTION_DURATION,
            Self::Gateways { .. } => GATEWAY_IDLE_TIMEOUT,
        }
    }

    pub(super) fn max_connection_duration(self) -> Option<Duration> {
        match self {
            Self::Direct => None,
            Self::Gateways {
                selection: Selection::ProxyWithOutdatedList,
                ..
            } => Some(OUTDATED_CONNECTION_DURATION),
            Self::Gateways { .. } => Some(GATEWAY_CONNECTION_DURATION),
        }
    }
}
