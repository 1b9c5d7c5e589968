//! A connection whose TLS the gateway does not terminate.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use futures::future::Either;

use crate::forwarded::ForwardGuard;
use crate::metrics::{Bytes, Direction, Mode};
use crate::proxy_state::ProxyState;
use crate::relay::{self, Close, RelayOutcome};
use crate::reverse::copy::{Side, copy_tls};
use crate::tracker::TrackedConnection;

/// The connection of a client, and the one that leads to the server of its TLS.
pub(crate) struct Relayed {
    /// The client, and the server.
    sides: [Side; 2],
    tracked: TrackedConnection,
    mode: Mode,
    /// Replaces the counters of ingress connections.
    bytes: Option<Bytes>,
    guard: Arc<ForwardGuard>,
}

impl Relayed {
    /// To an endpoint of this cluster.
    pub(super) fn to_endpoint(
        [client, server]: [Side; 2],
        tracked: TrackedConnection,
        guard: ForwardGuard,
    ) -> Box<Self> {
        let guard = Arc::new(guard);
        let sides = [
            client.guarded(&guard, relay::Direction::ToServer),
            server.guarded(&guard, relay::Direction::ToClient),
        ];

        Box::new(Self {
            sides,
            tracked,
            mode: Mode::Relay,
            bytes: None,
            guard,
        })
    }

    /// To another cluster or replica. Without `bytes`, the replica counts them.
    pub(crate) fn forwarded(
        sides: [Side; 2],
        tracked: TrackedConnection,
        guard: ForwardGuard,
        bytes: Option<Bytes>,
    ) -> Box<Self> {
        let mut relayed = Self::to_endpoint(sides, tracked, guard);
        relayed.mode = Mode::Forward;
        relayed.bytes = Some(bytes.unwrap_or_default());
        relayed
    }

    /// Forwards data until the connection ends.
    #[allow(
        clippy::manual_async_fn,
        reason = "an `async` function holds its arguments twice"
    )]
    pub(crate) fn run(&mut self, proxy: &ProxyState) -> impl Future<Output = ()> {
        async move {
            self.set_close(Close::Reset);
            let Self {
                sides: [client, server],
                tracked,
                mode,
                bytes,
                guard,
            } = self;
            let _open = proxy.metrics.connection_opened(Direction::Ingress, *mode);
            let bytes = bytes.get_or_insert_with(|| proxy.metrics.bytes(Direction::Ingress));
            let outcome = {
                let mut copying = pin!(if *mode == Mode::Forward || client.is_proxied() {
                    // Boxed, so that other connections do not pay for its size.
                    Either::Left(Box::pin(copy_tls(proxy, [client, server], bytes, tracked)))
                } else {
                    Either::Right(relay::relay(
                        client,
                        server,
                        bytes,
                        &proxy.relay_limits,
                        tracked,
                        |_, _, _| (),
                    ))
                });

                poll_fn(move |cx| match copying.as_mut().poll(cx) {
                    Poll::Pending => guard.poll_refused(cx).map(|_counted| RelayOutcome::Idle),
                    ended => ended,
                })
                .await
            };

            if matches!(outcome, RelayOutcome::Finished) {
                self.set_close(Close::Orderly);
            }
            proxy.record_close(&self.tracked.log, &outcome);
        }
    }

    fn set_close(&self, close: Close) {
        for side in &self.sides {
            close.set(&side.stream);
        }
    }
}
