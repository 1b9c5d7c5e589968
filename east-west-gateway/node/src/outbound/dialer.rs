//! Connects to one of the targets of a route.

use std::io;
use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

use agent_ambient::Route;
use agent_data_plane::{ServicePortId, Target, Via};
use agent_inject::ambient::rules::TO_PEER;
use east_west_gateway_data_path::dial::race::{DialOutcome, race};
use east_west_gateway_data_path::dial::{
    DialError, FirstData, MtlsTarget, handshake_with_workload,
};
use east_west_gateway_data_path::health::{HealthKey, TargetAddress};
use east_west_gateway_data_path::preamble;
use east_west_gateway_route::ClientKey;
use east_west_gateway_route::health::{Failure, TargetHealth};
use east_west_gateway_route::pick::{self, Choice};
use federation_trust::verify::VerifiedPeer;
use tokio::time::timeout;
use tokio_util::either::Either;

use crate::connection::PodProxy;
use crate::session::{self, Opened, SessionPlan};
use crate::stream::{Server, TlsServer, Transport, socket};

/// Timeout of each step of an attempt. The next target is tried long before.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of addresses for one connection.
const MAX_ATTEMPTS: usize = 8;

type Connected = (Server, Option<VerifiedPeer>);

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
        let Via::Mtls {
            sni,
            trust_domain,
            expect,
        } = &target.via
        else {
            let server = self.open(target, address, FirstData::Unknown).await?;
            return Ok((Either::Left(server), None));
        };

        let mtls = MtlsTarget {
            address,
            sni,
            trust_domain,
            expect,
        };
        let plan = self.session_plan(target, mtls);
        let handshake = |protocols| Box::pin(self.handshake(target, mtls, protocols));
        let (mut opened, peer) = session::connect(self.proxy, mtls, plan, handshake).await?;

        // A denied connection ends without a reply. It must not fail over, so the relay passes the
        // error on.
        match timeout(STEP_TIMEOUT, self.read_reply(&mut opened)).await {
            Err(_elapsed) => return Err(DialError::TimedOut(STEP_TIMEOUT)),
            Ok(Ok(false)) => {
                return Err(DialError::Connect(io::ErrorKind::ConnectionRefused.into()));
            }
            Ok(_) => {}
        }

        let server = match opened {
            Opened::Single(stream) => Either::Left(stream),
            Opened::Unconfirmed(stream) | Opened::Confirmed(stream) => Either::Right(stream),
        };
        Ok((Either::Right(server), Some(peer)))
    }

    fn is_local(&self, target: &Target) -> bool {
        self.proxy.pod.access.borrow().federation.trust.cluster == target.cluster
    }

    /// `None` if each connection needs its own handshake.
    fn session_plan(&self, target: &Target, mtls: MtlsTarget<'_>) -> Option<SessionPlan> {
        if !self.is_local(target) {
            return SessionPlan::remote(self.route, &target.cluster, mtls, self.is_http);
        }

        match &self.proxy.node.tunnels {
            None => Some(SessionPlan::local(self.route, mtls, self.is_http)),
            Some(tunnels) if tunnels.is_distant() => None,
            Some(_) => Some(SessionPlan::in_tunnel(self.route, mtls, self.is_http)),
        }
    }

    /// A TCP connection, or a tunnel if this is a virtual machine and the target is local.
    async fn open(
        &self,
        target: &Target,
        address: SocketAddr,
        first: FirstData,
    ) -> Result<Transport, DialError> {
        if let Some(tunnels) = &self.proxy.node.tunnels
            && self.is_local(target)
        {
            return Box::pin(tunnels.open(self.proxy, address, target.via != Via::Plain)).await;
        }

        let connecting = self.proxy.connect(address, TO_PEER, first, STEP_TIMEOUT);
        Ok(Either::Left(socket(connecting.await?)))
    }

    /// Offers the further ALPN `protocols`. With another cluster, it repeats a slow handshake.
    async fn handshake(
        &self,
        target: &Target,
        mtls: MtlsTarget<'_>,
        protocols: &'static [&'static str],
    ) -> Result<(TlsServer, VerifiedPeer), DialError> {
        let key = self.key.map(ClientKey::to_alpn);
        let further = Vec::from_iter(key.as_deref().into_iter().chain(protocols.iter().copied()));
        let attempt = || {
            handshake_with_workload(
                || self.open(target, mtls.address, FirstData::Ours),
                mtls,
                self.proxy.credentials(),
                STEP_TIMEOUT,
                self.is_http,
                &further,
            )
        };

        let (server, peer) = if self.is_local(target) {
            attempt().await?
        } else {
            let delay = self.route.port.connect_timeout / 2;
            self.proxy.hedger.run(delay, attempt).await?
        };
        Ok((Box::new(server), peer))
    }

    /// Whether the application has accepted. An Envoy does not tell.
    async fn read_reply(&self, opened: &mut Opened) -> io::Result<bool> {
        match opened {
            Opened::Single(stream) if preamble::is_negotiated(stream.get_ref().1) => {
                preamble::send_key(stream, self.key).await?;
                preamble::read_reply(stream).await
            }
            Opened::Unconfirmed(stream) => preamble::read_reply(stream).await,
            Opened::Single(_) | Opened::Confirmed(_) => Ok(true),
        }
    }
}
