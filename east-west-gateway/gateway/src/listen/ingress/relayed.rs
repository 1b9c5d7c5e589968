//! A connection whose TLS the gateway does not terminate.

use crate::admission::Admitted;
use crate::metrics::{Bytes, Direction, Mode};
use crate::permits::Permit;
use crate::proxy_state::ProxyState;
use crate::relay;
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
    _admitted: Option<Admitted>,
    permit: Option<Permit>,
}

impl Relayed {
    /// To an endpoint of this cluster.
    pub(super) fn to_endpoint(
        sides: [Side; 2],
        tracked: TrackedConnection,
        admitted: Admitted,
    ) -> Box<Self> {
        Box::new(Self {
            sides,
            tracked,
            mode: Mode::Relay,
            bytes: None,
            _admitted: Some(admitted),
            permit: None,
        })
    }

    /// To another cluster or replica. Without `bytes`, the replica counts them.
    pub(crate) fn forwarded(
        sides: [Side; 2],
        tracked: TrackedConnection,
        _admitted: Option<Admitted>,
        bytes: Option<Bytes>,
    ) -> Box<Self> {
        let bytes = Some(bytes.unwrap_or_default());
        Box::new(Self {
            sides,
            tracked,
            mode: Mode::Forward,
            bytes,
            _admitted,
            permit: None,
        })
    }

    /// Adds its part of the connection limit.
    pub(crate) fn with_permit(mut self: Box<Self>, permit: Permit) -> Box<Self> {
        self.permit = Some(permit);
        self
    }

    /// Forwards data until the connection ends. A reference, because a future contains its arguments twice.
    pub(crate) async fn run(&mut self, proxy: &ProxyState) {
        let Self {
            sides: [client, server],
            tracked,
            mode,
            bytes,
            ..
        } = self;
        let _open = proxy.metrics.connection_opened(Direction::Ingress, *mode);
        let bytes = bytes.get_or_insert_with(|| proxy.metrics.bytes(Direction::Ingress));
        let outcome = if *mode == Mode::Forward || client.is_proxied() {
            // Boxed, so that other connections do not pay for its size.
            Box::pin(copy_tls(proxy, [client, server], bytes, tracked)).await
        } else {
            let (client, server) = (&mut client.stream, &mut server.stream);
            relay::relay(
                client,
                server,
                bytes,
                &proxy.relay_limits,
                tracked,
                relay::reset_both,
            )
            .await
        };
        proxy.metrics.connection_closed(outcome.label());
    }
}
