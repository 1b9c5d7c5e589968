//! Connects to an upstream.

use std::net::SocketAddr;
use std::sync::Arc;

use agent_data_plane::{ServicePortId, Target, Via};
use east_west_gateway_data_path::dial::race::{DialOutcome, race};
use east_west_gateway_data_path::dial::{self, DialError, FirstData, MtlsTarget};
use east_west_gateway_data_path::health::HealthKey;
use east_west_gateway_data_path::link::{PeerPath, PeerStream};
use east_west_gateway_data_path::tunnel::MovableStream;
use east_west_gateway_route::ClientKey;
use east_west_gateway_route::health::Failure;
use east_west_gateway_route::timing::MIN_ATTEMPT_DELAY;
use federation_kit::exit::chain;
use federation_trust::verify::VerifiedPeer;
use tokio::net::TcpStream;

use crate::probe::RemoteGateway;
use crate::proxy_state::ProxyState;
use crate::transport::Transport;
use crate::tunnel::request::ConnectRequest;
use crate::tunnel::{NotOpened, Opened};

/// A connected upstream.
#[derive(Debug)]
pub(super) enum Upstream {
    Local(TcpStream),
    Remote(Box<PeerStream>, VerifiedPeer),
    /// In a session with another gateway.
    Tunnelled(Result<MovableStream, NotOpened>, VerifiedPeer),
}

impl Upstream {
    /// `None` without mTLS.
    pub(super) fn peer(&self) -> Option<&VerifiedPeer> {
        match self {
            Self::Local(_) => None,
            Self::Remote(_, peer) | Self::Tunnelled(_, peer) => Some(peer),
        }
    }
}

/// Tries the targets in this order and records failures.
pub(crate) async fn connect_first<'a, U, F: Future<Output = Result<U, DialError>>>(
    proxy: &ProxyState,
    port: &ServicePortId,
    order: &mut impl Iterator<Item = &'a Target>,
    dial: impl Fn(&'a Target) -> F,
) -> Option<(&'a Target, U)> {
    let next = || {
        let target = order.find(|target| proxy.health.may_dial(Some(port), *target))?;
        let delay = match &target.via {
            Via::Plain => MIN_ATTEMPT_DELAY,
            Via::Mtls { .. } => {
                let path = path_to(proxy, target);
                if path.record_use()
                    && proxy
                        .current()
                        .is_some_and(|it| it.config.trust.cluster != target.cluster)
                {
                    proxy.links.review_paces();
                }
                path.timing().attempt_delay()
            }
        };
        Some((target, delay))
    };

    let record = |target: &'a Target, outcome| match outcome {
        // The caller knows whether that is a success.
        DialOutcome::Connected => {}
        DialOutcome::Slow => record_failure(proxy, target, Failure::Slow),
        DialOutcome::Failed(error) => {
            proxy.metrics.dial_failures.inc();
            if let Some(reason) = error.reached_limit() {
                proxy.metrics.reached_limits.record(reason);
            }

            match (&error, error.failure()) {
                // The gateway accepted the connection, so its other services can still work. The
                // sidecar may only be busy, so the target stays the last resort.
                (DialError::Handshake(_) | DialError::HandshakeTimedOut(_), _)
                    if target.via.reaches_workload() =>
                {
                    proxy
                        .health
                        .record_failure(HealthKey::new(Some(port), target), Failure::Refused);
                }
                (_, Some(failure)) => record_failure(proxy, target, failure),
                (_, None) => {}
            }

            proxy
                .traffic
                .recorder
                .attempt_failed(&port.service, &target.cluster);
            let error = chain(&error);
            tracing::debug!(address = %target.address, cluster = %target.cluster, %error, "target unreachable");
        }
    };

    race(next, dial, record).await
}

fn path_to(proxy: &ProxyState, target: &Target) -> Arc<PeerPath> {
    if proxy
        .current()
        .is_some_and(|applied| applied.config.trust.cluster == target.cluster)
    {
        return Arc::new(PeerPath::local());
    }
    proxy.peers.path(&peer_of(target))
}

pub(crate) fn peer_of(target: &Target) -> RemoteGateway {
    RemoteGateway {
        cluster: target.cluster.clone(),
        address: target.address,
    }
}

/// Records a failure of a target for all services.
pub(super) fn record_failure(proxy: &ProxyState, target: &Target, failure: Failure) {
    if proxy
        .health
        .record_failure(HealthKey::all_ports(target), failure)
    {
        tracing::info!(address = %target.address, cluster = %target.cluster, ?failure, "target ejected after failure");
        proxy.links.probe_now(peer_of(target));
    }
}

/// Connects to a target. A trial has no client.
pub(super) async fn dial_target(
    proxy: &ProxyState,
    target: &Target,
    client: Option<SocketAddr>,
    is_http: bool,
    key: Option<ClientKey>,
) -> Result<Upstream, DialError> {
    let Via::Mtls {
        sni,
        trust_domain,
        expect,
    } = &target.via
    else {
        return proxy
            .connect_locally(target.address, FirstData::Unknown)
            .await
            .map(Upstream::Local);
    };

    let mtls = MtlsTarget {
        address: target.address,
        sni,
        trust_domain,
        expect,
    };

    // A session ends at the other gateway, so a sidecar behind it would not see the identity of
    // this one.
    if !target.via.reaches_workload()
        && let Some(mut request) = ConnectRequest::of_sni(sni, Transport::Tcp, client)
    {
        request.workload = client.and_then(|client| proxy.client_workload(client));

        let pool = proxy.peers.pool(&peer_of(target));
        let Opened { stream, server } = pool.open(mtls, &request).await?;
        return Ok(Upstream::Tunnelled(stream, server));
    }

    let path = path_to(proxy, target);

    // A busy sidecar needs longer than a gateway. Other targets are tried in the meantime.
    let limit = path.timing().step_timeout(proxy.limits.dial() * 3);
    let (stream, server) =
        dial::connect_workload(&path, mtls, proxy.credentials(), limit, is_http, key).await?;
    Ok(Upstream::Remote(Box::new(stream), server))
}
