//! Limits connections whose TLS the gateway does not terminate. See `docs/internals/gateway.md`.
//!
//! The gateway cannot see whether the server has verified the client. A connection is evictable
//! until the server answers the handshake with data, or keeps the connection open beyond its own
//! handshake timeout.

mod pending;
mod purpose;

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use east_west_gateway_route::RefusalReason;

use self::pending::Pending;
pub(crate) use self::purpose::Purpose;
use crate::admission::Admitted;
use crate::permits::Permit;
use crate::proxy_state::ProxyState;
use crate::relay::Direction;
use crate::unverified::Reservation;

/// Counts one forwarded connection. Both directions share it, in one task.
pub(crate) struct ForwardGuard(Mutex<State>);

struct State {
    /// Freed when the connection is established.
    pending: Option<Box<Pending>>,
    counted: Counted,
}

/// The places of the connection in the limits for accepted clients.
#[derive(Default)]
struct Counted {
    permit: Option<Permit>,
    admitted: Option<Admitted>,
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
        let pending = Box::new(Pending::new(proxy, purpose, client));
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

#[cfg(test)]
mod tests;
