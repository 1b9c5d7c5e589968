//! Datagrams from other clusters.

use std::net::SocketAddr;

use east_west_gateway_data_path::tunnel::MovableStream;
use east_west_gateway_route::health::TargetHealth;
use east_west_gateway_route::{ClientKey, RefusalReason, authorize_datagrams};
use federation_trust::verify::VerifiedPeer;

use super::link::Link;
use crate::access_log::LoggedConnection;
use crate::admission::Admitted;
use crate::listen::ingress::{order, refusal};
use crate::metrics::Direction;
use crate::permits::Permit;
use crate::proxy_state::ProxyState;
use crate::tracker::{ConnectionKind, DatagramSession, TrackedConnection};
use crate::tunnel::request::ConnectRequest;

/// A session with an endpoint.
#[derive(Debug)]
pub(crate) struct Opened {
    endpoint: Link,
    tracked: TrackedConnection,
    _admitted: Admitted,
    _permit: Permit,
}

impl Opened {
    /// Opens a session with an endpoint, if the caller may call the service. Each client keeps its
    /// endpoint as long as that exists, also in later sessions.
    pub(crate) fn new(
        proxy: &ProxyState,
        request: &ConnectRequest,
        caller: &VerifiedPeer,
        client: SocketAddr,
        log: LoggedConnection,
    ) -> Result<Self, RefusalReason> {
        let permit = proxy.udp_permits.try_acquire(caller.id.trust_domain());
        let _permit = permit.ok_or(RefusalReason::TooManyConnections)?;
        let now = proxy.current().ok_or(RefusalReason::NotReady)?;
        let route = authorize_datagrams(&now.config, &request.target, &caller.id)?;
        let _admitted = proxy
            .admission
            .admit(&request.target, Some(route.cluster))?;

        let key = if route.service.sticky {
            ClientKey::of(client.ip())
        } else {
            ClientKey::of_port(client)
        };

        // There is no handshake, so an endpoint that refused datagrams gets none until a retry is
        // due.
        let is_usable = |endpoint: &SocketAddr| {
            proxy.health.status(None, *endpoint) <= TargetHealth::RetryDue
                && proxy.health.may_dial(None, *endpoint)
        };

        let endpoint = order(route.service, &request.subset, Some(key))?
            .into_iter()
            .find(is_usable);
        let endpoint = endpoint.ok_or(RefusalReason::NoEndpoint)?;

        let session = DatagramSession {
            client: None,
            direction: Direction::Ingress,
            port: request.target.clone(),
            peer: Some(caller.clone()),
            to: endpoint,
        };

        let mut tracked = proxy
            .tracker
            .register(ConnectionKind::Datagrams(Box::new(session)))
            .map_err(refusal)?;
        log.update(|line| line.upstream = Some(endpoint));
        tracked.log = log;

        let endpoint = Link::endpoint(endpoint).map_err(|_no_route| RefusalReason::Unreachable)?;

        Ok(Self {
            endpoint,
            tracked,
            _admitted,
            _permit,
        })
    }

    /// Forwards datagrams until the session ends.
    pub(crate) async fn relay(self, proxy: &ProxyState, client: MovableStream) {
        let Self {
            endpoint,
            tracked,
            _admitted,
            _permit,
        } = self;

        super::relay(
            proxy,
            Direction::Ingress,
            [Link::gateway(client), endpoint],
            tracked,
        )
        .await;
    }
}
