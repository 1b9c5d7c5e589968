//! The limits for connections whose client is not verified yet. They are separate from the
//! [`permits`](crate::permits).
//!
//! A new connection always gets a slot. At the limit, it evicts the oldest connection of the source
//! and step with the most. So holding connections blocks no client, even if all clients have one
//! address.

use std::fmt;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use east_west_gateway_route::RefusalReason;
use federation_kit::connection_limit::ConnectionLimit;
use futures::FutureExt;
use futures::future::BoxFuture;
use ipnet::IpNet;

use crate::config::Limits;
use crate::permits::Permit;

/// Maximum number of clients of imports that wait until the agent lists their address.
const MAX_UNLISTED: usize = 1_024;

/// An IPv4 address, or an IPv6 /64, because one host can use all its addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Source(IpNet);

impl From<SocketAddr> for Source {
    fn from(client: SocketAddr) -> Self {
        let address = client.ip().to_canonical();
        Self(IpNet::new(address, 64).map_or_else(|_ipv4| address.into(), |prefix| prefix.trunc()))
    }
}

/// What a connection waits for. A flood in one step evicts its own connections first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    /// The PROXY header, the prefixes and the ClientHello.
    FirstBytes,
    /// The handshake with this gateway.
    Terminated,
    /// The handshake with a local endpoint or the agent.
    Passthrough,
    /// The handshake with another cluster or replica.
    Relayed,
    /// Any part of the handshake of a client at the internal listener.
    Internal,
    /// Evidence that the server of forwarded TLS has accepted the client.
    Unconfirmed,
    /// The address of a client of an import, in the list of the agent.
    Unlisted,
}

#[derive(Debug)]
pub(crate) struct Unverified {
    handshakes: ConnectionLimit<(Step, Source)>,
    internal: ConnectionLimit<(Step, Source)>,
    /// Large, because the idle connections of sidecars begin here.
    unconfirmed: ConnectionLimit<(Step, Source)>,
    unlisted: ConnectionLimit<(Step, Source)>,
}

/// Counts a connection until it is dropped, and completes when another connection evicts it.
pub(crate) type Slot = BoxFuture<'static, ()>;

impl Unverified {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            handshakes: ConnectionLimit::new(limits.max_handshakes),
            internal: ConnectionLimit::new(limits.max_handshakes),
            unconfirmed: ConnectionLimit::new(limits.max_connections.max(limits.max_handshakes)),
            unlisted: ConnectionLimit::new(MAX_UNLISTED),
        }
    }

    pub(crate) fn admit(&self, step: Step, source: Source) -> Slot {
        let limit = match step {
            Step::FirstBytes | Step::Terminated | Step::Passthrough | Step::Relayed => {
                &self.handshakes
            }
            Step::Internal => &self.internal,
            Step::Unconfirmed => &self.unconfirmed,
            Step::Unlisted => &self.unlisted,
        };

        let slot = limit.admit((step, source));
        Box::pin(async move {
            if let Some(slot) = &slot {
                slot.evicted().await;
            }
        })
    }
}

/// What an inbound connection counts against. Clones share it, and must stay in the task of the
/// connection.
#[derive(Clone, Default)]
pub(crate) struct Reservation(Arc<Mutex<Held>>);

#[derive(Default)]
struct Held {
    slot: Option<Slot>,
    _permit: Option<Permit>,
}

impl Reservation {
    /// Moves to another step or source.
    pub(crate) fn enter(&self, limits: &Unverified, step: Step, client: SocketAddr) {
        // First, so that the move evicts no other connection.
        self.release();
        self.lock().slot = Some(limits.admit(step, client.into()));
    }

    /// The client is verified, so the connection is never evicted.
    pub(crate) fn confirm(&self, permit: Permit) {
        *self.lock() = Held {
            slot: None,
            _permit: Some(permit),
        };
    }

    /// For a connection that another limit counts from now on.
    pub(crate) fn release(&self) {
        *self.lock() = Held::default();
    }

    /// Runs `connection` until it ends or is evicted.
    pub(crate) async fn run<T>(
        &self,
        mut connection: impl Future<Output = Result<T, RefusalReason>> + Unpin,
    ) -> Result<T, RefusalReason> {
        // The slot is polled last, because the connection can replace it.
        poll_fn(|cx| match connection.poll_unpin(cx) {
            Poll::Pending if is_evicted(&mut self.lock().slot, cx) => {
                Poll::Ready(Err(RefusalReason::TooManyHandshakes))
            }
            other => other,
        })
        .await
    }

    fn lock(&self) -> MutexGuard<'_, Held> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reservation").finish_non_exhaustive()
    }
}

/// Removes the slot if it is evicted. Otherwise, its eviction wakes the task.
pub(crate) fn is_evicted(slot: &mut Option<Slot>, cx: &mut Context<'_>) -> bool {
    slot.take_if(|slot| slot.poll_unpin(cx).is_ready())
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_from_one_ipv6_prefix_evicts_only_its_own_step() {
        let limits = Unverified::new(&Limits {
            max_handshakes: 8,
            ..Limits::default()
        });
        let admit = |step, address: &str| {
            limits.admit(step, SocketAddr::new(address.parse().unwrap(), 1).into())
        };
        let others = [
            admit(Step::FirstBytes, "2001:db8:0:1::1"),
            admit(Step::FirstBytes, "::ffff:192.0.2.1"),
            admit(Step::Terminated, "2001:db8::1"),
            admit(Step::Internal, "2001:db8::1"),
        ];

        let flood: Vec<_> = (1..=20)
            .map(|host| admit(Step::FirstBytes, &format!("2001:db8::{host}")))
            .collect();
        assert_eq!(
            flood
                .into_iter()
                .filter_map(FutureExt::now_or_never)
                .count(),
            15
        );
        assert_eq!(
            others
                .into_iter()
                .filter_map(FutureExt::now_or_never)
                .count(),
            0
        );
    }
}
