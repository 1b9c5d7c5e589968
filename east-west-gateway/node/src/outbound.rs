//! Connections of an ambient pod. The proxy sends data only after an endpoint has accepted, so it
//! can try several.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_ambient::Route;
use agent_data_plane::{ServicePortId, Target, Via};
use agent_inject::ambient::rules::TO_PEER;
use east_west_gateway_data_path::detect::detect_http;
use east_west_gateway_data_path::dial::race::{DialOutcome, race};
use east_west_gateway_data_path::dial::{
    DialError, FirstData, MtlsTarget, handshake_with_workload,
};
use east_west_gateway_data_path::health::{HealthKey, TargetAddress};
use east_west_gateway_data_path::preamble;
use east_west_gateway_data_path::prefixed::PrefixedIo;
use east_west_gateway_route::health::{Failure, TargetHealth};
use east_west_gateway_route::pick::{self, Choice};
use east_west_gateway_route::{ClientKey, RefusalReason};
use federation_kit::exit::chain;
use federation_model::AppProtocol;
use federation_trust::verify::VerifiedPeer;
use tokio::time::timeout;
use tokio_util::either::Either;

use crate::connection::{Accepted, Connection, NO_TIMEOUT, PodProxy};
use crate::refusals::{self, Subject};
use crate::session;
use crate::stream::{Mtls, Server, TlsServer, plain, socket};

/// Timeout of each step of an attempt. The next target is tried long before.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of addresses for one connection.
const MAX_ATTEMPTS: usize = 8;

type Connected = (Server, Option<VerifiedPeer>);

pub(crate) async fn serve(proxy: Arc<PodProxy>, accepted: Accepted) {
    let Accepted {
        mut stream,
        source,
        destination,
        permit: _permit,
    } = accepted;

    let mut connection = Connection::new(&proxy, source, destination);
    let mut buffered = Vec::new();

    let route = proxy
        .node
        .config
        .borrow()
        .route(&proxy.pod.name, destination);

    let connected = match route {
        None => {
            let server = proxy
                .connect(destination, TO_PEER, FirstData::Unknown, NO_TIMEOUT)
                .await;
            server
                .inspect_err(|error| {
                    refusals::suspect(&proxy, destination, Subject::Outside, error)
                })
                .map(|server| (plain(server), None))
                .map_err(Some)
        }
        Some(route) => {
            connection.service.clone_from(&route.service);
            connection.is_to_active_export = route.is_active;
            let needs_detection = proxy.node.config.borrow().needs_detection(&route);
            let is_http = if needs_detection {
                detect_http(&mut stream, &mut buffered).await
            } else {
                Ok(false)
            };

            let Ok(is_http) = is_http else { return };
            let chosen = match &route.http {
                Some(http) if is_http || route.port.app != AppProtocol::Undeclared => http,
                _ => &route,
            };
            let dialer = Dialer {
                proxy: &proxy,
                route: chosen,
                is_http,
                key: chosen.port.sticky.then(|| ClientKey::of(source.ip())),
            };

            // Boxed, so that an open connection does not keep the memory of its attempts.
            let connected = Box::pin(dialer.connect(destination.port())).await;
            if let Err(Some(error)) = &connected {
                refusals::suspect(
                    &proxy,
                    destination,
                    Subject::Route(Arc::clone(&route)),
                    error,
                );
            }
            connected
        }
    };

    match connected {
        Ok((mut server, peer)) => {
            connection.peer = peer;
            connection
                .relay(
                    &mut Either::Left(PrefixedIo::new(buffered, stream)),
                    &mut server,
                    0,
                )
                .await;
        }
        Err(Some(error)) => connection.fail(RefusalReason::Unreachable, &chain(&error).to_string()),
        Err(None) => connection.fail(
            RefusalReason::NoEndpoint,
            "the service has no ready endpoint",
        ),
    }
}

pub(crate) struct Dialer<'a> {
    pub(crate) proxy: &'a PodProxy,
    pub(crate) route: &'a Route,
    pub(crate) is_http: bool,
    pub(crate) key: Option<ClientKey>,
}

/// One of the addresses of a target.
fn at(target: &Target, address: SocketAddr) -> TargetAddress<'_> {
    TargetAddress {
        address,
        ..target.into()
    }
}

impl Dialer<'_> {
    /// Fails with the error of the first attempt, if there is a target.
    pub(crate) async fn connect(&self, port: u16) -> Result<Connected, Option<DialError>> {
        let health = &self.proxy.health;
        let route = self.route;
        let port = route
            .service
            .clone()
            .zip(port.try_into().ok())
            .map(|((service, _), port)| ServicePortId { service, port });

        let mut tried = Vec::new();
        let first_error = OnceLock::new();

        // An east-west gateway tries other endpoints itself, so each address gets one attempt for
        // each cluster behind it.
        let next = || {
            let best = |target: &Target| {
                let untried = route
                    .addresses(target)
                    .iter()
                    .filter(|address| !tried.contains(&(&target.cluster, **address)));
                untried
                    .map(|address| (health.status(port.as_ref(), at(target, *address)), *address))
                    .min_by_key(|(health, _)| *health > TargetHealth::RetryDue)
            };

            let status = |target: &Target| {
                best(target).map_or(TargetHealth::Unresponsive, |(health, _)| health)
            };

            let choice = Choice::new(rand::random(), self.key);
            let mut order = pick::targets(&route.port, choice, 1, status);
            if let Some(key) = self.key {
                let affinity = &self.proxy.affinity;
                affinity.prefer_target((port.as_ref(), key), &route.port, status, &mut order);
            }

            let target = order.pop()?;
            let (_, address) = best(target)?;
            tried.push((&target.cluster, address));

            if tried.len() <= MAX_ATTEMPTS && health.may_dial(port.as_ref(), at(target, address)) {
                Some(((target, address), route.port.connect_timeout / 2))
            } else {
                None
            }
        };

        let record = |(target, address), outcome| {
            let failure = match outcome {
                DialOutcome::Connected => {
                    return health.record_success(port.as_ref(), at(target, address));
                }
                DialOutcome::Slow => Failure::Slow,
                DialOutcome::Failed(error) => {
                    drop(first_error.set(error));
                    // No probes bring a target back, so it always stays the last resort.
                    Failure::Refused
                }
            };

            health.record_failure(HealthKey::new(port.as_ref(), at(target, address)), failure);
        };

        let connected = race(next, |(target, address)| self.dial(target, address), record).await;
        connected
            .map(|(_, connected)| connected)
            .ok_or_else(|| first_error.into_inner())
    }

    async fn dial(&self, target: &Target, address: SocketAddr) -> Result<Connected, DialError> {
        let is_local = self.proxy.pod.access.borrow().federation.trust.cluster == target.cluster;
        let connect = |first| async move {
            match &self.proxy.node.tunnels {
                Some(tunnels) if is_local => {
                    Box::pin(tunnels.open(self.proxy, address, target.via != Via::Plain)).await
                }
                _ => self
                    .proxy
                    .connect(address, TO_PEER, first, STEP_TIMEOUT)
                    .await
                    .map(socket)
                    .map(Either::Left),
            }
        };

        let Via::Mtls {
            sni,
            trust_domain,
            expect,
        } = &target.via
        else {
            return Ok((Either::Left(connect(FirstData::Unknown).await?), None));
        };

        let target = MtlsTarget {
            address,
            sni,
            trust_domain,
            expect,
        };

        let handshake = |session: Option<&'static str>| {
            Box::pin(async move {
                let key = self.key.map(ClientKey::to_alpn);
                let further = Vec::from_iter(key.as_deref().into_iter().chain(session));
                let credentials = self.proxy.credentials();
                let connect = || connect(FirstData::Ours);

                let (server, peer) = handshake_with_workload(
                    connect,
                    target,
                    credentials,
                    STEP_TIMEOUT,
                    self.is_http,
                    &further,
                )
                .await?;

                Ok((Box::new(server), peer))
            })
        };

        let single = |(server, peer)| (Either::Left(server), peer);

        let (mut server, peer) = if !is_local {
            // The east-west gateway of another cluster chooses an endpoint for each handshake.
            single(
                self.proxy
                    .hedger
                    .run(self.route.port.connect_timeout / 2, || handshake(None))
                    .await?,
            )
        } else if self
            .proxy
            .node
            .tunnels
            .as_ref()
            .is_some_and(|tunnels| tunnels.is_distant())
        {
            single(handshake(None).await?)
        } else {
            session::connect(self.proxy, target, self.is_http, handshake).await?
        };

        // A denied connection ends without a reply. It must not fail over, so the relay passes the
        // error on.
        match timeout(STEP_TIMEOUT, self.read_reply(&mut server)).await {
            Err(_elapsed) => Err(DialError::TimedOut(STEP_TIMEOUT)),
            Ok(Ok(false)) => Err(DialError::Connect(io::ErrorKind::ConnectionRefused.into())),
            Ok(_) => Ok((Either::Right(server), Some(peer))),
        }
    }

    /// Whether the application has accepted. An Envoy does not tell.
    async fn read_reply(&self, server: &mut Mtls<TlsServer>) -> io::Result<bool> {
        if let Either::Left(single) = server {
            if !preamble::is_negotiated(single.get_ref().1) {
                return Ok(true);
            }
            preamble::send_key(single, self.key).await?;
        }
        preamble::read_reply(server).await
    }
}
