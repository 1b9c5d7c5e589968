//! The sessions with one address.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use east_west_gateway_data_path::dial::{Credentials, DialError, MtlsTarget};
use east_west_gateway_data_path::link::PeerPath;
use east_west_gateway_data_path::tunnel::{Lease, WindowBudget};
use east_west_gateway_route::session::placement::{self, Candidate, GatewayId};
use federation_kit::tasks::Tasks;
use federation_trust::{SharedBundles, SharedIdentity};
use prometheus_client::metrics::counter::Counter;
use serde::Serialize;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, timeout};

use super::dialer::Dials;
use super::session::Session;

/// An empty session of this age is replaced. After a lost PING, TCP would skip the slow start of
/// its next connection. The new session can also reach a gateway that is new behind the address.
const MAX_EMPTY_AGE: Duration = Duration::from_secs(30);

/// A pool of this size does not look for another gateway.
const MAX_SEARCHING_SESSIONS: usize = 16;

/// What all pools of a gateway share.
#[derive(Debug)]
pub struct PoolContext {
    /// Identity of the gateway.
    pub identity: SharedIdentity,
    /// Bundles that peers are verified against.
    pub bundles: SharedBundles,
    /// Timeout of each handshake, without the distance.
    pub dial_timeout: Duration,
    /// The memory for large windows.
    pub windows: WindowBudget,
    /// Limits the sessions that only add speed.
    pub spares: Arc<Semaphore>,
    /// Counts the sessions that were given up.
    pub dead_sessions: Counter,
    /// Sessions and their handshakes.
    pub tasks: Tasks,
}

impl PoolContext {
    pub(super) fn credentials(&self) -> Credentials<'_> {
        Credentials {
            identity: &self.identity,
            bundles: &self.bundles,
        }
    }
}

/// The sessions with the gateways behind one address.
#[derive(Debug)]
pub struct Pool {
    /// The path to the address.
    pub path: Arc<PeerPath>,
    pub(super) address: SocketAddr,
    pub(super) context: Arc<PoolContext>,
    /// Signals that a handshake has ended, or that a session has stalled or recovered.
    pub(super) changed: Notify,
    state: Mutex<PoolState>,
}

#[derive(Debug, Default)]
pub(super) struct PoolState {
    /// The oldest first.
    pub(super) sessions: Vec<Arc<Session>>,
    pub(super) dials: Dials,
    turn: usize,
    refreshed_at: Option<Instant>,
}

/// A pool on the status page.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct PoolStatus {
    open: usize,
    /// Sessions that one busy connection has to itself.
    reserved: usize,
    stalled: usize,
    /// The gateways at which the sessions end.
    gateways: usize,
}

impl PoolState {
    pub(super) fn unreserved(&self) -> impl Iterator<Item = &Arc<Session>> {
        self.sessions
            .iter()
            .filter(|session| !session.load.is_reserved())
    }

    fn candidates(&self) -> (Vec<&Arc<Session>>, Vec<Candidate>) {
        let now = Instant::now();
        self.unreserved()
            .map(|session| (session, session.candidate(now)))
            .unzip()
    }

    fn gateways(&self) -> usize {
        self.sessions
            .iter()
            .map(|session| session.gateway)
            .collect::<BTreeSet<_>>()
            .len()
    }

    fn remove(&mut self, session: &Arc<Session>) {
        self.sessions.retain(|other| !Arc::ptr_eq(other, session));
    }
}

impl Pool {
    /// A pool without sessions.
    pub fn new(address: SocketAddr, path: PeerPath, context: Arc<PoolContext>) -> Self {
        Self {
            path: Arc::new(path),
            address,
            context,
            changed: Notify::new(),
            state: Mutex::default(),
        }
    }

    /// Counts the sessions.
    pub fn status(&self) -> PoolStatus {
        let state = self.lock();
        let sessions = &state.sessions;
        PoolStatus {
            open: sessions.len(),
            reserved: sessions
                .iter()
                .filter(|session| session.load.is_reserved())
                .count(),
            stalled: sessions
                .iter()
                .filter(|session| session.is_stalled())
                .count(),
            gateways: state.gateways(),
        }
    }

    /// Uses the current sessions for no more connections.
    pub fn clear(&self) {
        self.lock().sessions.clear();
    }

    /// Waits for a session that takes a new connection.
    pub(super) async fn checkout(
        self: &Arc<Self>,
        target: MtlsTarget<'_>,
    ) -> Result<(Arc<Session>, Lease), DialError> {
        if self.is_crowded() {
            let _slow = timeout(
                self.path.timing().connect_time(),
                self.dial_urgently(target).wait(),
            )
            .await;
        }

        // The second handshake is for a certificate that was renewed during the first.
        for _ in 0..2 {
            if let Some(leased) = self.try_checkout(target) {
                return Ok(leased);
            }

            let dial = self.dial_urgently(target);

            // A connection first waits for its own handshake, so that a burst does not go to the
            // fastest gateway alone.
            let _slow = timeout(self.path.timing().connect_time(), dial.wait()).await;

            loop {
                let changed = self.changed.notified();

                let result = dial.get();
                match (self.try_checkout(target), result) {
                    (Some(leased), _) => return Ok(leased),
                    (None, None) => changed.await,
                    (None, Some(Ok(()))) => break,
                    (None, Some(Err(error))) => {
                        return Err(DialError::Shared(Arc::clone(error)));
                    }
                }
            }
        }

        // The gateway has closed both sessions at once, as it does if it rejects our certificate.
        Err(DialError::Connect(
            std::io::ErrorKind::ConnectionAborted.into(),
        ))
    }

    /// A session that ends at another gateway than `tried`, if the pool has one. Otherwise, the
    /// pool looks for such a gateway, for later connections.
    pub(super) fn checkout_other_gateway(
        self: &Arc<Self>,
        target: MtlsTarget<'_>,
        tried: &Session,
    ) -> Option<(Arc<Session>, Lease)> {
        let mut state = self.lock();
        let Some(session) = self.place(&mut state, target, Some(tried.gateway)) else {
            if state.sessions.len() < MAX_SEARCHING_SESSIONS {
                self.dial_spares(&mut state, 1);
            }
            return None;
        };

        let lease = session.load.lease();
        Some((session, lease))
    }

    fn is_crowded(&self) -> bool {
        let state = self.lock();
        self.path.timing().needs_own_sessions()
            && !state.dials.is_paused()
            && placement::is_crowded(&state.candidates().1)
    }

    fn try_checkout(&self, target: MtlsTarget<'_>) -> Option<(Arc<Session>, Lease)> {
        let mut state = self.lock();
        let session = self.place(&mut state, target, None)?;
        let lease = session.load.lease();
        Some((session, lease))
    }

    fn place(
        &self,
        state: &mut PoolState,
        target: MtlsTarget<'_>,
        avoided: Option<GatewayId>,
    ) -> Option<Arc<Session>> {
        // A second attempt takes no turn. Otherwise, each connection would begin at the same gateway.
        if avoided.is_none() {
            state.turn = state.turn.wrapping_add(1);
        }

        loop {
            let (sessions, mut candidates) = state.candidates();
            for candidate in &mut candidates {
                candidate.is_stalled |= Some(candidate.gateway) == avoided;
            }

            let index = placement::place(
                &candidates,
                self.path.timing().needs_own_sessions(),
                state.turn,
            )?;

            let session = Arc::clone(sessions.get(index)?);
            if session.is_current(self.context.credentials())
                && target
                    .expect
                    .accepts(target.trust_domain, &session.server.id)
            {
                return Some(session);
            }

            state.remove(&session);
        }
    }

    /// Prepares sessions for the next connections.
    pub(super) fn add_spares(self: &Arc<Self>, target: MtlsTarget<'_>) {
        let mut state = self.lock();
        state.dials.set_target(target);
        let missing = placement::missing(
            &state.candidates().1,
            self.path.timing().needs_own_sessions(),
        );
        self.dial_spares(&mut state, missing);
    }

    /// The open connections of the session continue.
    pub(super) fn remove(&self, session: &Arc<Session>) {
        self.lock().remove(session);
    }

    /// Ends an empty session that is spent or old. An idle pool stays warm for some minutes, so
    /// that a rare connection needs no handshake.
    pub(super) fn retire_if_due(self: &Arc<Self>, session: &Arc<Session>) {
        let is_young = |session: &Arc<Session>| session.began_at.elapsed() < MAX_EMPTY_AGE;
        let mut state = self.lock();
        if session.load.connections() > 0 || (is_young(session) && !session.load.is_reserved()) {
            return;
        }

        if session.load.is_reserved() || state.unreserved().any(is_young) || !self.path.is_used() {
            state.remove(session);
        } else if state
            .refreshed_at
            .is_none_or(|at| at.elapsed() >= MAX_EMPTY_AGE)
        {
            state.refreshed_at = Some(Instant::now());
            // A load balancer can select one gateway several times.
            let count = (state.gateways() * 2).saturating_sub(1);
            self.dial_spares(&mut state, count);
        }
    }

    pub(super) fn record_dead_session(&self) {
        self.context.dead_sessions.inc();
        tracing::warn!(address = %self.address, "session with a gateway is dead, its connections are reset");
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, PoolState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
