//! What lies between a proxy and the endpoints of a cluster, and the limits of HTTP connections
//! that follow from it.

use std::time::Duration;

use agent_data_plane::proxy_timing::GATEWAY_CONNECTION_DURATION;
use agent_data_plane::{HTTP_ALPN, Via, proxy_timing};
use agent_ir::{Backend, Endpoint, PortEndpoints};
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

/// Time after which an HTTP connection between local sidecars gets no more requests. It limits how
/// long a connection outlasts a network policy that the agent cannot see.
const SIDECAR_CONNECTION_DURATION: Duration = Duration::from_secs(300);

/// What lies between a proxy and the endpoints of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Path {
    /// Nothing.
    Direct,
    /// Only their sidecars, which keep idle HTTP/1.1 connections.
    Sidecars,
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
    /// No: a new connection is cheap and the pods have no sidecars, or the cluster also serves TCP
    /// proxies.
    Unannounced,
    /// The proxy asks gateways for that, but not all endpoints promise it.
    Announced,
    /// All endpoints promise it.
    Kept,
}

impl Path {
    /// The path to the endpoints of a backend whose cluster offers `alpn`.
    pub(crate) fn new(backend: &Backend, alpn: &[&str]) -> Self {
        let port = &backend.port;
        if backend.spans_clusters {
            return Self::of_import(backend, alpn);
        }

        // HTTP/2 connections have no idle timeout anyway.
        let may_send_http1 = matches!(port.app, AppProtocol::Http | AppProtocol::Undeclared);
        if may_send_http1 && backend.may_keep_connections && has_only_sidecars(port) {
            Self::Sidecars
        } else {
            Self::Direct
        }
    }

    fn of_import(backend: &Backend, alpn: &[&str]) -> Self {
        let port = &backend.port;
        if port.endpoints().all(|endpoint| endpoint.via == Via::Plain) {
            return Self::Direct;
        }

        let selection = match backend.has_gateway_target {
            true => Selection::Gateway,
            false if port.endpoints().any(Endpoint::is_outdated) => {
                Selection::ProxyWithOutdatedList
            }
            false => Selection::Proxy,
        };

        let is_distant = proxy_timing::is_distant(port.connect_timeout);
        let is_http = port.app == AppProtocol::Http || alpn.contains(&HTTP_ALPN);

        let pool = if !is_http || !(is_distant || has_only_sidecars(port)) {
            Pool::Unannounced
        } else if backend.may_keep_connections && port.endpoints().all(keeps_connections) {
            Pool::Kept
        } else {
            Pool::Announced
        };

        Self::Gateways {
            selection,
            is_distant,
            pool,
        }
    }

    pub(crate) fn has_gateways(self) -> bool {
        matches!(self, Self::Gateways { .. })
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
            Self::Sidecars => SIDECAR_CONNECTION_DURATION,
            Self::Gateways {
                pool: Pool::Kept, ..
            } => GATEWAY_CONNECTION_DURATION,
            Self::Gateways { .. } => GATEWAY_IDLE_TIMEOUT,
        }
    }

    pub(super) fn max_connection_duration(self) -> Option<Duration> {
        match self {
            Self::Direct => None,
            Self::Sidecars => Some(SIDECAR_CONNECTION_DURATION),
            Self::Gateways {
                selection: Selection::ProxyWithOutdatedList,
                ..
            } => Some(OUTDATED_CONNECTION_DURATION),
            Self::Gateways { .. } => Some(GATEWAY_CONNECTION_DURATION),
        }
    }
}

fn has_only_sidecars(port: &PortEndpoints) -> bool {
    port.endpoints().next().is_some() && port.endpoints().all(Endpoint::has_sidecar)
}

/// Whether the endpoint's sidecar or east-west gateway keeps an idle connection open.
fn keeps_connections(endpoint: &Endpoint) -> bool {
    match &endpoint.remote {
        Some(remote) => remote.class.keeps_connections(),
        None => endpoint.has_sidecar(),
    }
}
