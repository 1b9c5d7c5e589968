//! Limits connections whose TLS the gateway does not terminate. See `docs/internals/gateway.md`.
//!
//! The gateway cannot see whether the server has verified the client. A connection is evictable
//! until the server answers the handshake with data, or keeps the connection open beyond its own
//! handshake timeout.

mod purpose;

use std::fmt;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use east_west_gateway_route::RefusalReason;
use east_west_gateway_route::forwarded_handshake::{ForwardedHandshake, Phase};
use tokio::time::{Sleep, sleep};

pub(crate) use self::purpose::Purpose;
use crate::admission::Admitted;
use crate::permits::Permit;
use crate::proxy_state::ProxyState;
use crate::relay::Direction;
use crate::unverified::{Reservation, Slot, Step, is_evicted};

/// The handshake timeout of Envoys and node proxies, in seconds.
const SERVER_HANDSHAKE_SECONDS: u64 = 10;
/// The time for the close of a server to arrive over a link with loss, in seconds.
const CLOSE_SECONDS: u64 = 5;

/// Counts one forwarded connection. Both directions share it, in one task.
pub(crate) struct ForwardGuard(Mutex<State>);

struct State {
    /// Freed when the connection is established.
    pending: Option<Box<Pending>>,
    counted: Counted,
}

#[derive(Default)]
struct Counted {
    permit: Option<Permit>,
    admitted: Option<Admitted>,
}

struct Pending {
    proxy: Arc<ProxyState>,
    purpose: Purpose,
    client: SocketAddr,
    handshake: ForwardedHandshake,
    phase: Phase,
    has_server_closed: bool,
    slot: Option<Slot>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl ForwardGuard {
    /// Replaces `reservation` when the server has the ClientHello.
    pub(crate) fn new(
        proxy: &Arc<ProxyState>,
        purpose: Purpose,
        client: SocketAddr,
        reservation: &Reservation,
    ) -> Self {
        reservation.release();
        let mut pending = Box::new(Pending {
            proxy: Arc::clone(proxy),
            purpose,
            client,
            handshake: ForwardedHandshake::default(),
            phase: Phase::Started,
            has_server_closed: false,
            slot: None,
            timer: None,
        });

        // The other replica limits the handshake of a handover.
        if matches!(
            pending.purpose,
            Purpose::SessionHandover | Purpose::CallbackHandover
        ) {
            pending.await_confirmation();
        } else {
            pending.await_client();
        }
        Self(Mutex::new(State {
            pending: Some(pending),
            counted: Counted::default(),
        }))
    }

    /// Records a read, before its data is forwarded. Empty `data` is the end of the direction.
    /// After an error, which is counted, the connection must end.
    pub(crate) fn observe(&self, direction: Direction, data: &[u8]) -> Result<(), RefusalReason> {
        let State {
            pending: Some(pending),
            counted,
        } = &mut *self.lock()
        else {
            return Ok(());
        };

        pending
            .observe(counted, direction, data)
            .inspect_err(|reason| pending.count_refusal(*reason))
    }

    /// Ready when the connection must end. Call it after the reads of each poll, because they
    /// replace the slot and the timer.
    pub(crate) fn poll_refused(&self, cx: &mut Context<'_>) -> Poll<RefusalReason> {
        let mut state = self.lock();
        let State {
            pending: Some(pending),
            counted,
        } = &mut *state
        else {
            return Poll::Pending;
        };
        if let Err(reason) = ready!(pending.poll_established(counted, cx)) {
            pending.count_refusal(reason);
            return Poll::Ready(reason);
        }

        state.pending = None;
        Poll::Pending
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for ForwardGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ForwardGuard").finish_non_exhaustive()
    }
}

impl Pending {
    fn observe(
        &mut self,
        counted: &mut Counted,
        direction: Direction,
        data: &[u8],
    ) -> Result<(), RefusalReason> {
        self.has_server_closed |= direction == Direction::ToClient && data.is_empty();
        if self.has_server_closed && self.phase == Phase::Finished {
            // A rejection looks like a half-close without data. The client can go on: a server that
            // has rejected it sends a reset.
            counted.admitted = None;
            self.await_client();
        }
        if self.has_server_closed || self.phase == Phase::Answered {
            return Ok(());
        }

        let phase = match (&self.purpose, direction) {
            // A replica sends nothing for an invalid ticket.
            (Purpose::CallbackHandover, Direction::ToClient) => Phase::Answered,
            (Purpose::CallbackHandover | Purpose::SessionHandover, _) => self.phase,
            (_, Direction::ToServer) => self.handshake.client_sent(data)?,
            (_, Direction::ToClient) => self.handshake.server_sent(data)?,
        };
        if self.phase == Phase::Started && phase > Phase::Started {
            counted.admitted = self.purpose.admit_to_service(&self.proxy)?;
            self.await_confirmation();
        }
        if phase == Phase::Answered {
            self.confirm(counted)?;
        }
        Ok(())
    }

    fn poll_established(
        &mut self,
        counted: &mut Counted,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), RefusalReason>> {
        if self
            .timer
            .take_if(|timer| timer.as_mut().poll(cx).is_ready())
            .is_some()
        {
            match (self.phase, self.has_server_closed) {
                (Phase::Started, _) => return Poll::Ready(Err(RefusalReason::SlowHandshake)),
                (Phase::Finished, true) => return Poll::Ready(Err(RefusalReason::HandshakeFailed)),
                (Phase::Finished, false) => return Poll::Ready(self.confirm(counted)),
                (Phase::Answered, false) => return Poll::Ready(Ok(())),
                // With lucky timing, a client makes the end of the server's handshake look like an
                // answer. It must not keep a permit.
                (Phase::Answered, true) => {
                    *counted = Counted::default();
                    self.enter(Step::Unconfirmed);
                }
            }
        }

        if is_evicted(&mut self.slot, cx) {
            Poll::Ready(Err(RefusalReason::TooManyHandshakes))
        } else {
            Poll::Pending
        }
    }

    fn await_client(&mut self) {
        self.enter(self.purpose.handshake_step());
        self.start_timer(self.proxy.limits.handshake_seconds);
    }

    fn await_confirmation(&mut self) {
        self.phase = Phase::Finished;
        self.enter(Step::Unconfirmed);

        let limits = &self.proxy.limits;
        let server_seconds =
            limits.hello_seconds + limits.handshake_seconds.max(SERVER_HANDSHAKE_SECONDS);
        self.start_timer(server_seconds + CLOSE_SECONDS);
    }

    fn confirm(&mut self, counted: &mut Counted) -> Result<(), RefusalReason> {
        if let Purpose::Relay(cluster) = &self.purpose {
            counted.admitted = Some(
                self.proxy
                    .admission
                    .admit_relayed(self.client.into(), cluster)?,
            );
        }

        counted.permit = Some(self.purpose.acquire(&self.proxy, self.client)?);
        self.phase = Phase::Answered;
        self.slot = None;
        Ok(())
    }

    fn enter(&mut self, step: Step) {
        // First, so that the move evicts no other connection.
        self.slot = None;
        self.slot = Some(self.proxy.unverified.admit(step, self.client.into()));
    }

    fn start_timer(&mut self, seconds: u64) {
        self.timer = Some(Box::pin(sleep(Duration::from_secs(seconds))));
    }

    fn count_refusal(&self, reason: RefusalReason) {
        self.proxy.metrics.connection_refused(reason);
        tracing::debug!(peer = %self.client, reason = reason.label(), "forwarded connection refused");
    }
}

#[cfg(test)]
mod tests;
