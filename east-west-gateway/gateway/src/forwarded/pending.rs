//! The stages of a forwarded connection until the gateway takes its client for accepted.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use east_west_gateway_route::RefusalReason;
use east_west_gateway_route::forwarded_handshake::{ForwardedHandshake, Phase};
use tokio::time::{Sleep, sleep};

use super::{Counted, Purpose};
use crate::proxy_state::ProxyState;
use crate::relay::Direction;
use crate::unverified::{Slot, Step, is_evicted};

/// The handshake timeout of Envoys and node proxies, in seconds.
pub(super) const SERVER_HANDSHAKE_SECONDS: u64 = 10;
/// The time for the close of a server to arrive over a link with loss, in seconds.
const CLOSE_SECONDS: u64 = 5;

/// ```text
/// Handshake ──────────▶ Unconfirmed ──────▶ Answered ────────────▶ established
///     │ server closes     │ server closes     │ server closes
///     ▼                   ▼                   ▼
/// ClosedInHandshake     Rejected            ClosedAfterAnswer ───▶ Unproven
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The client has not sent its certificate.
    Handshake,
    /// The handshake cannot end anymore.
    ClosedInHandshake,
    /// The client seems to have sent its certificate. A server that rejects it closes before its
    /// own handshake timeout, so a connection that outlasts that timeout is established.
    Unconfirmed,
    /// A rejection looks like a half-close without data. So the client can go on while it sends: a
    /// server that has rejected it responds with a reset.
    Rejected,
    /// The server has sent data, and the connection holds a permit.
    Answered,
    /// With lucky timing, a client makes the end of the server's handshake look like an answer.
    ClosedAfterAnswer,
    /// Such a client must not keep a permit. The connection continues, but can be evicted.
    Unproven,
}

pub(super) struct Pending {
    proxy: Arc<ProxyState>,
    purpose: Purpose,
    client: SocketAddr,
    handshake: ForwardedHandshake,
    /// Only [`Self::enter`] changes it, together with `slot` and `timer`.
    stage: Stage,
    /// The place among the connections that newer ones can evict.
    slot: Option<Slot>,
    /// The end of the stage.
    timer: Option<Pin<Box<Sleep>>>,
}

impl Pending {
    pub(super) fn new(proxy: &Arc<ProxyState>, purpose: Purpose, client: SocketAddr) -> Self {
        let stage = match purpose {
            // The other replica limits the handshake of a handover.
            Purpose::SessionHandover | Purpose::CallbackHandover => Stage::Unconfirmed,
            Purpose::Passthrough(_) | Purpose::Relay(_) | Purpose::Outbound => Stage::Handshake,
        };

        let mut pending = Self {
            proxy: Arc::clone(proxy),
            purpose,
            client,
            handshake: ForwardedHandshake::default(),
            stage,
            slot: None,
            timer: None,
        };
        pending.enter(stage);
        pending
    }

    /// Empty `data` is the end of the direction.
    pub(super) fn observe(
        &mut self,
        counted: &mut Counted,
        direction: Direction,
        data: &[u8],
    ) -> Result<(), RefusalReason> {
        let server_closes = direction == Direction::ToClient && data.is_empty();

        match self.stage {
            Stage::Handshake if server_closes => self.enter(Stage::ClosedInHandshake),
            Stage::Unconfirmed if server_closes => {
                counted.admitted = None;
                self.enter(Stage::Rejected);
            }
            Stage::Answered if server_closes => self.enter(Stage::ClosedAfterAnswer),
            Stage::Handshake | Stage::Unconfirmed => {
                self.follow_handshake(counted, direction, data)?
            }
            // Starts the timer again.
            Stage::Rejected => self.enter(Stage::Rejected),
            Stage::ClosedInHandshake
            | Stage::Answered
            | Stage::ClosedAfterAnswer
            | Stage::Unproven => {}
        }
        Ok(())
    }

    fn follow_handshake(
        &mut self,
        counted: &mut Counted,
        direction: Direction,
        data: &[u8],
    ) -> Result<(), RefusalReason> {
        let phase = match (&self.purpose, direction) {
            // A replica sends nothing for an invalid ticket.
            (Purpose::CallbackHandover, Direction::ToClient) => Phase::Answered,
            (Purpose::CallbackHandover | Purpose::SessionHandover, _) => return Ok(()),
            (_, Direction::ToServer) => self.handshake.client_sent(data)?,
            (_, Direction::ToClient) => self.handshake.server_sent(data)?,
        };

        if self.stage == Stage::Handshake && phase > Phase::Started {
            counted.admitted = self.purpose.admit_to_service(&self.proxy)?;
            self.enter(Stage::Unconfirmed);
        }
        if phase == Phase::Answered {
            self.confirm(counted)?;
        }
        Ok(())
    }

    /// Ready when the connection is established, or must end.
    pub(super) fn poll_established(
        &mut self,
        counted: &mut Counted,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), RefusalReason>> {
        let expired = self.timer.take_if(|it| it.as_mut().poll(cx).is_ready());
        if expired.is_some() {
            match self.stage {
                Stage::Handshake | Stage::ClosedInHandshake => {
                    return Poll::Ready(Err(RefusalReason::SlowHandshake));
                }
                Stage::Rejected => return Poll::Ready(Err(RefusalReason::HandshakeFailed)),
                Stage::Unconfirmed => return Poll::Ready(self.confirm(counted)),
                Stage::Answered => return Poll::Ready(Ok(())),
                Stage::ClosedAfterAnswer | Stage::Unproven => {
                    *counted = Counted::default();
                    self.enter(Stage::Unproven);
                }
            }
        }

        if is_evicted(&mut self.slot, cx) {
            Poll::Ready(Err(RefusalReason::TooManyHandshakes))
        } else {
            Poll::Pending
        }
    }

    /// Moves the connection to the limits for accepted clients.
    fn confirm(&mut self, counted: &mut Counted) -> Result<(), RefusalReason> {
        if let Purpose::Relay(cluster) = &self.purpose {
            let admission = &self.proxy.admission;
            counted.admitted = Some(admission.admit_relayed(self.client.into(), cluster)?);
        }

        counted.permit = Some(self.purpose.acquire(&self.proxy, self.client)?);
        self.enter(Stage::Answered);
        Ok(())
    }

    fn enter(&mut self, stage: Stage) {
        let limits = &self.proxy.limits;
        let handshake_seconds = limits.handshake_seconds;
        let server_seconds = limits.hello_seconds + handshake_seconds.max(SERVER_HANDSHAKE_SECONDS);

        self.stage = stage;
        match stage {
            Stage::Handshake | Stage::Rejected => {
                self.take_slot(self.purpose.handshake_step());
                self.start_timer(handshake_seconds);
            }
            Stage::Unconfirmed => {
                self.take_slot(Step::Unconfirmed);
                self.start_timer(server_seconds + CLOSE_SECONDS);
            }
            Stage::Unproven => self.take_slot(Step::Unconfirmed),
            // In these stages, the timer of the previous stage continues.
            Stage::Answered => self.slot = None,
            Stage::ClosedInHandshake | Stage::ClosedAfterAnswer => {}
        }
    }

    fn take_slot(&mut self, step: Step) {
        // First, so that the move evicts no other connection.
        self.slot = None;
        self.slot = Some(self.proxy.unverified.admit(step, self.client.into()));
    }

    fn start_timer(&mut self, seconds: u64) {
        self.timer = Some(Box::pin(sleep(Duration::from_secs(seconds))));
    }

    pub(super) fn count_refusal(&self, reason: RefusalReason) {
        self.proxy.metrics.connection_refused(reason);
        tracing::debug!(peer = %self.client, reason = reason.label(), "forwarded connection refused");
    }
}
