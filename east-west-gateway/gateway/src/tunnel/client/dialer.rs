//! Adds sessions to a pool. Each handshake has its own task, so it also completes if its connection
//! has gone to another target.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::ExpectedPeer;
use east_west_gateway_data_path::dial::{self, DialError, MtlsTarget};
use east_west_gateway_route::decide::TUNNEL_ALPN;
use east_west_gateway_route::session::placement::MAX_SPREAD;
use federation_model::TrustDomain;
use federation_model::release::UPGRADE_FIRST;
use rand::seq::IndexedRandom;
use tokio::sync::{OwnedSemaphorePermit, SetOnce};
use tokio::time::Instant;

use super::pool::{Pool, PoolState};
use super::session::Session;

/// After a failed handshake, the pool adds no spares for this time.
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum number of handshakes for spares at a time.
const MAX_RUNNING: usize = 64;
/// Maximum number of handshakes that the connections of a burst share on a short link.
const MAX_URGENT: usize = 8;
/// A pool of this size adds no spares.
const MAX_SESSIONS: usize = 384;

/// Set when a handshake has ended.
pub(super) type DialResult = Arc<SetOnce<Result<(), Arc<DialError>>>>;

/// The handshakes of a pool.
#[derive(Debug, Default)]
pub(super) struct Dials {
    /// The target of the latest connection. Any service of the other cluster can name a session.
    target: Option<Arc<OwnedTarget>>,
    running: usize,
    /// The handshakes for which connections wait.
    urgent: Vec<(Instant, DialResult)>,
    failed_at: Option<Instant>,
}

#[derive(Debug)]
struct OwnedTarget {
    sni: String,
    trust_domain: TrustDomain,
    expect: ExpectedPeer,
}

impl Dials {
    pub(super) fn set_target(
        &mut self,
        MtlsTarget {
            sni,
            trust_domain,
            expect,
            ..
        }: MtlsTarget<'_>,
    ) {
        if self.target.as_ref().is_none_or(|it| {
            (&*it.sni, &it.trust_domain, &it.expect) != (sni, trust_domain, expect)
        }) {
            let sni = sni.to_owned();
            let trust_domain = trust_domain.clone();
            let expect = expect.clone();
            self.target = Some(Arc::new(OwnedTarget {
                sni,
                trust_domain,
                expect,
            }));
        }
    }

    /// Whether a further handshake would probably yield no session.
    pub(super) fn is_paused(&self) -> bool {
        self.failed_at.is_some_and(|at| at.elapsed() < PAUSE)
    }

    pub(super) fn running(&self) -> usize {
        self.running
    }
}

impl Pool {
    /// Connections that arrive together share handshakes. An older one may have begun during an
    /// outage, and fail after its end.
    pub(super) fn dial_urgently(self: &Arc<Self>, target: MtlsTarget<'_>) -> DialResult {
        let timing = self.path.timing();
        let dials = &mut self.lock().dials;
        let max_age = timing.attempt_delay();

        let max_urgent = if timing.needs_own_sessions() && !dials.is_paused() {
            MAX_SPREAD
        } else {
            MAX_URGENT
        };

        dials
            .urgent
            .retain(|(began_at, result)| !result.initialized() && began_at.elapsed() < max_age);

        if dials.urgent.len() >= max_urgent
            && let Some((_, result)) = dials.urgent.choose(&mut rand::rng())
        {
            return Arc::clone(result);
        }

        dials.set_target(target);
        let result = self.spawn_dial(dials, None);
        dials.urgent.push((Instant::now(), Arc::clone(&result)));
        result
    }

    /// Starts handshakes until `count` are running, as far as the limits allow.
    pub(super) fn dial_spares(self: &Arc<Self>, state: &mut PoolState, count: usize) {
        let dials = &mut state.dials;
        if dials.is_paused() {
            return;
        }

        for _ in dials.running
            ..count
                .min(MAX_RUNNING)
                .min(MAX_SESSIONS.saturating_sub(state.sessions.len()))
        {
            let Ok(permit) = Arc::clone(&self.context.spares).try_acquire_owned() else {
                return;
            };
            self.spawn_dial(dials, Some(permit));
        }
    }

    fn spawn_dial(
        self: &Arc<Self>,
        dials: &mut Dials,
        permit: Option<OwnedSemaphorePermit>,
    ) -> DialResult {
        let result = DialResult::default();
        let Some(target) = dials.target.clone() else {
            return result;
        };

        let pool = Arc::clone(self);
        let published = Arc::clone(&result);
        dials.running += 1;

        self.context.tasks.spawn("session handshake", async move {
            let dialed = pool.dial(&target, permit).await;
            let mut state = pool.lock();
            state.dials.running -= 1;

            match &dialed {
                Ok(session) => state.sessions.push(Arc::clone(session)),
                Err(_) => state.dials.failed_at = Some(Instant::now()),
            }

            let _set_only_here = published.set(dialed.map(drop).map_err(Arc::new));
            pool.changed.notify_waiters();
        });

        result
    }

    async fn dial(
        self: &Arc<Self>,
        OwnedTarget {
            sni,
            trust_domain,
            expect,
        }: &OwnedTarget,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<Arc<Session>, DialError> {
        let target = MtlsTarget {
            address: self.address,
            sni,
            trust_domain,
            expect,
        };

        let identity = self.context.identity.get();

        let (stream, server) = dial::connect_gateway(
            &self.path,
            target,
            self.context.credentials(),
            self.step_timeout(),
        )
        .await?;
        if stream.get_ref().1.alpn_protocol() != Some(TUNNEL_ALPN.as_bytes()) {
            let cause = format!("the other gateway supports no sessions; {UPGRADE_FIRST}");
            return Err(DialError::Handshake(io::Error::other(cause)));
        }

        Session::start(self, (stream, server), identity, permit)
            .await
            .map_err(DialError::Connect)
    }
}
